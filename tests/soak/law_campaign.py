"""Runs generated services plainly and under laws, and compares the runs.

Prints the laws of each trial and the pairs that were covered. Exits with 1 after a mismatch.
"""

import argparse
import gc
import os
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context

from tests.system.model.laws.coverage import PairCoverage
from tests.system.model.laws.transformations import LAWS
from tests.system.model.laws.trial import LawTrial


def trials_of(options: argparse.Namespace, seed: int) -> Iterator[LawTrial]:
    """Yield the trial of a seed once for each set of laws. They share its plain run."""
    trial = LawTrial(seed, options.laws)
    admitted = trial.admitted_laws()
    groups = [[name] for name in admitted] if options.each else [trial.laws]
    for laws in groups:
        if set(laws) <= set(admitted):
            trial.laws = laws
            yield trial


def run(options: argparse.Namespace, seed: int) -> int:
    """Run the trials of a seed, print their outcomes, and return the number of mismatches."""
    gc.set_threshold(50_000)
    mismatches = 0
    for trial in trials_of(options, seed):
        if mismatch := trial.mismatch():
            mismatches += 1
            print(trial.minimize(mismatch) if options.brief else trial.report(mismatch))
        outcome = "FAILED" if mismatch else "passed"
        print(f"seed {seed} {outcome}: {' '.join(trial.laws)}", flush=True)
    return mismatches


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=int, help="the number of programs")
    parser.add_argument("first", type=int, nargs="?", default=0, help="the first seed")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--laws", nargs="*", choices=list(LAWS), help="apply these laws together")
    choice.add_argument("--each", action="store_true", help="apply every law, one at a time")
    parser.add_argument("--brief", action="store_true", help="do not print programs and calls")
    parser.add_argument("--jobs", type=int, help="the number of processes; by default one per core")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.programs)
    coverage, admitted = PairCoverage(), set()
    for seed in seeds:
        for trial in trials_of(options, seed):
            coverage.add(trial)
            admitted.add(seed)
    if not admitted:
        parser.error("none of these programs can run under these laws here")
    with ProcessPoolExecutor(options.jobs, get_context("spawn")) as pool:
        mismatches = sum(pool.map(partial(run, options), seeds))
    if len(admitted) > 1:
        print(coverage.report())
    print(f"{len(admitted)} programs, {mismatches} mismatches, {sum(os.times()[:4]):.0f} s of CPU")
    return 1 if mismatches else 0


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="soma-laws-") as folder:
        os.environ["XDG_STATE_HOME"] = os.environ["SOMA_CACHE_DIR"] = folder
        sys.exit(main())
