"""Check verdicts against runs: `python tests/soak/verdict_campaign.py COUNT [SEED]`.

No run of a generated program may contradict what is proved or bounded, and every violation must
replay. The runs have failing jobs, an advancing clock, imports, migrations and two processes.
Every second program has several users, policies with bypasses, and workflows.
"""

from __future__ import annotations

import gc
import sys
import time
import traceback
from collections import Counter
from pathlib import Path

sys.path.extend(str(Path(__file__).parents[1] / name) for name in ("verify", "simulation"))

from verdict_programs import generate
from verdict_trial import Trial
from verdict_user_programs import generate_with_users


def main(count: int, first: int = 0) -> int:
    """Run the trials, and return the number of programs with a contradiction."""
    gc.set_threshold(100_000)
    gc.freeze()
    begin, counts, wrong = time.process_time(), Counter[str](), 0
    for done, seed in enumerate(range(first, first + count), 1):
        try:
            trial = Trial(seed // 2, (generate, generate_with_users)[seed % 2])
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
