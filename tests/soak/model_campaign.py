"""Runs generated programs on the backends, and compares each run with the reference model.

Exits with 1 after a mismatch, and prints the program and a minimized history for the first one.
With `reverted`, it instead looks for each of the bugs in `tests/system/model/reverted_fixes.py`.
"""

import argparse
import sys
import time

from tests.support.postgres import PROGRAMS
from tests.system.model.features import RULE_FEATURES
from tests.system.model.model_backends import BACKENDS, SLOW_BACKENDS
from tests.system.model.model_trial import BURSTS, Trial
from tests.system.model.reverted_fixes import BUGS

MAX_MISMATCHES = 10
"""For each backend."""
KINDS = {kind.__name__: kind for kind in RULE_FEATURES}


def compare(backend, seeds: range, options: argparse.Namespace) -> bool:
    """Run programs on one backend, and return whether the model explains all of them."""
    kinds = [KINDS[name] for name in options.feature]
    if not all(map(backend.supports, kinds)):
        print(f"{backend.name}: does not support these features")
        return True
    began, programs, calls, mismatches = time.process_time(), 0, 0, 0
    for seed in seeds:
        trial = Trial(backend, seed, options.bursts, options.crowd, kinds)
        mismatch = trial.mismatch()
        programs, calls = programs + 1, calls + len(trial.history.calls)
        if mismatch:
            line = f"{backend.name}, seed {seed}: {mismatch[:300]}"
            print(line if options.brief or mismatches else trial.report(mismatch), flush=True)
            mismatches += 1
            if mismatches == MAX_MISMATCHES:
                break
    print(
        f"{backend.name}: {programs} programs, {calls} calls, {mismatches} mismatches,"
        f" {time.process_time() - began:.1f} s of CPU",
        flush=True,
    )
    return not mismatches


def find(name: str, seeds: range) -> bool:
    """Revert one fix, and return whether a program exposes the bug."""
    found = BUGS[name].find(seeds)
    outcome = "NOT FOUND" if found is None else f"seed {found[0]}: {found[1][:200]}"
    print(f"{name}: {outcome}", flush=True)
    return found is not None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("backend", choices=["all", "reverted", *BACKENDS, *SLOW_BACKENDS])
    parser.add_argument("seeds", type=int, help="the number of programs for each backend")
    parser.add_argument("first", type=int, nargs="?", default=0, help="the first seed")
    parser.add_argument("--bursts", type=int, default=BURSTS, help="the length of each run")
    parser.add_argument("--crowd", type=int, default=1, help="multiplies the number of clients")
    parser.add_argument(
        "--feature", action="append", default=[], choices=KINDS, help="use it instead of drawn ones"
    )
    parser.add_argument("--brief", action="store_true", help="only list the mismatches")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.seeds)
    if options.backend == "reverted":
        passed = [find(name, seeds) for name in BUGS]
    elif options.backend == "all":
        servers = {"postgres": PROGRAMS}
        available = [BACKENDS[name] for name in BACKENDS if servers.get(name.split("-")[0], True)]
        passed = [compare(backend, seeds, options) for backend in available]
    else:
        passed = [compare((BACKENDS | SLOW_BACKENDS)[options.backend], seeds, options)]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
