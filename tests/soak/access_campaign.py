"""Tries every mutant of the policies, guards and bypassing code of four products.

Each must fail `soma access --check`, unless the solver has proved that it is no wider.
"""

import argparse
import sys
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from somac.cli.base.process_setup import with_deep_stack
from tests.compiler.access.mutant_law import NAMES, UNSEEN, MutantTrial


def run(name, stride):
    """Print the counts of a program's outcomes, and return the number of violations."""
    with TemporaryDirectory() as folder:
        trial, counts = MutantTrial(name, Path(folder)), Counter()
        for mutant in trial.mutants[::stride]:
            outcome = trial.outcome(mutant)
            counts[outcome] += 1
            if outcome == UNSEEN:
                print(f"{UNSEEN}: {mutant}", flush=True)
    listed = ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common())
    print(f"{name}: {counts.total()} of {len(trial.mutants)} mutants: {listed}", flush=True)
    return counts[UNSEEN]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="*", default=NAMES, help=", ".join(NAMES))
    parser.add_argument("--stride", type=int, default=1, help="try only every n-th mutant")
    options = parser.parse_args()
    return int(sum(run(name, options.stride) for name in options.programs) > 0)


if __name__ == "__main__":
    sys.exit(with_deep_stack(main))
