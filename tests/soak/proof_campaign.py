"""Check the prover against the runtime: `python -m tests.soak.proof_campaign COUNT [SEED]`.

On each generated program, the formulas must admit every step of a random run: its calls, buttons,
jobs, waits and restarts. Neither that run nor the explorer may break a rule that is proved.
"""

import gc
import sys
import time
import traceback

from somac.verify.prover.invariants import induction
from tests.compiler.prove.soundness_trial import Trial, run_page_trial, run_trial

WITH_PAGES = 13
"""One in so many programs has a page."""


def main(count: int, first: int = 0) -> int:
    """Run the trials, and return the number of disagreements."""
    gc.set_threshold(100_000)  # Terms are many, small and free of cycles.
    gc.freeze()
    induction.SEARCH_RESOURCES //= 8  # The long searches are mostly for rules that are false.
    begin, steps, proved, broken, wrong = time.process_time(), 0, 0, 0, 0
    for done, seed in enumerate(range(first, first + count), 1):
        try:
            trial = run_page_trial(seed) if seed % WITH_PAGES == 0 else run_trial(seed)
        except Exception:
            trial = Trial([f"seed {seed}: {traceback.format_exc()}"], 0, 0, 0)
        steps, proved, broken = steps + trial.steps, proved + trial.proved, broken + trial.broken
        wrong += len(trial.errors)
        for error in trial.errors:
            print(error, flush=True)
        if done % 100 == 0 or done == count:
            rules = f"{proved:,} rules proved, {broken:,} broken"
            seconds = time.process_time() - begin
            totals = f"seeds {first} to {seed}: {done:,} programs, {steps:,} steps, {rules}"
            print(f"{totals}, {wrong} disagreements, {seconds:.0f} CPU s", flush=True)
    return wrong


if __name__ == "__main__":
    sys.exit(bool(main(*map(int, sys.argv[1:]))))
