"""Check verdicts against runs: `python -m tests.soak.verdict_campaign COUNT [SEED]`.

No run of a generated program may contradict what is proved or bounded, and every violation must
replay. The runs have failing jobs, an advancing clock, imports, migrations and two processes.
Of seven programs, two have several users, policies with bypasses, and workflows. One waits for
requests that carry an id in their path, headers or cookies, one has private rows behind a job, a
wait or imported data, and one has a page whose buttons compute their arguments.
"""

import gc
import sys
import time
import traceback
from collections import Counter
from functools import partial

from tests.compiler.verify.verdict_hidden_programs import generate_with_hidden_rows
from tests.compiler.verify.verdict_pages import PageTrial
from tests.compiler.verify.verdict_requests import RequestTrial
from tests.compiler.verify.verdict_trial import Trial
from tests.compiler.verify.verdict_user_programs import generate_with_users

TRIALS = (Trial, partial(Trial, generator=generate_with_users))


def trial_of(seed: int) -> Trial:
    """Run a trial. Each generator gets consecutive seeds."""
    group, position = divmod(seed, 7)
    if position == 6:
        return PageTrial(group)
    if position == 5:
        return Trial(group, generate_with_hidden_rows)
    if position == 4:
        return RequestTrial(group)
    return TRIALS[position % 2](2 * group + position // 2)


def main(count: int, first: int = 0) -> int:
    """Run the trials, and return the number of programs with a contradiction."""
    gc.set_threshold(100_000)
    gc.freeze()
    begin, counts, wrong = time.process_time(), Counter[str](), 0
    for done, seed in enumerate(range(first, first + count), 1):
        try:
            trial = trial_of(seed)
            counts += trial.counts
            problems = [f"{text}\n{trial.sample.text()}" for text in trial.contradictions[:1]]
        except Exception:
            problems = [traceback.format_exc()]
        wrong += len(problems)
        for problem in problems:
            print(f"seed {seed}: {problem}", flush=True)
        if done % 100 == 0 or done == count:
            totals = ", ".join(f"{number:,} {what}" for what, number in sorted(counts.items()))
            seconds = time.process_time() - begin
            print(f"{done:,} programs: {totals}; {wrong} wrong, {seconds:.0f} CPU s", flush=True)
    return wrong


if __name__ == "__main__":
    sys.exit(bool(main(*map(int, sys.argv[1:]))))
