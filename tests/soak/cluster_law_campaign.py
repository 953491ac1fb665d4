"""Runs generated services on one node and on three, and exits with 1 after a mismatch."""

import argparse
import os
import sys
import tempfile

from tests.system.model.laws.cluster_trial import ClusterTrial


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=int, help="the number of programs")
    parser.add_argument("first", type=int, nargs="?", default=0, help="the first seed")
    options, mismatches = parser.parse_args(), 0
    for seed in range(options.first, options.first + options.programs):
        trial = ClusterTrial(seed)
        if mismatch := trial.mismatch():
            mismatches += 1
            print(trial.report(mismatch))
        print(f"seed {seed} {'FAILED' if mismatch else 'passed'}: {trial.form}", flush=True)
    print(
        f"{options.programs} programs, {mismatches} mismatches, {sum(os.times()[:4]):.0f} s of CPU"
    )
    return 1 if mismatches else 0


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="soma-laws-") as folder:
        os.environ["XDG_STATE_HOME"] = os.environ["SOMA_CACHE_DIR"] = folder
        sys.exit(main())
