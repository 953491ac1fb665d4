"""Tries every mutant of the policies, guards, bypassing code and their data in five products.

Each must fail `soma access --check`, unless that proves it to be no wider.
"""

import argparse
import sys
from collections import Counter, defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory

from somac.cli.base.process_setup import with_deep_stack
from tests.compiler.access.mutant_law import NAMES, UNSEEN, MutantTrial


def run(name, stride, region):
    """Print the counts of a program's outcomes by kind, and return the number of violations."""
    with TemporaryDirectory() as folder:
        trial, kinds = MutantTrial(name, Path(folder)), defaultdict(Counter)
        mutants = [mutant for mutant in trial.mutants if region in (None, mutant.region)]
        for mutant in mutants[::stride]:
            outcome = trial.outcome(mutant)
            kinds[mutant.kind][outcome] += 1
            if outcome == UNSEEN:
                print(f"{UNSEEN}: {mutant}", flush=True)
    total = sum(kinds.values(), Counter())
    print(f"{name}: {total.total()} of {len(mutants)} mutants: {listed(total)}")
    for kind, counts in kinds.items():
        print(f"    {kind}: {listed(counts)}", flush=True)
    return total[UNSEEN]


def listed(counts):
    return ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="*", default=NAMES, help=", ".join(NAMES))
    parser.add_argument("--stride", type=int, default=1, help="try only every n-th mutant")
    parser.add_argument("--region", choices=["policy", "guard", "bypass", "data"])
    options = parser.parse_args()
    return int(sum(run(name, options.stride, options.region) for name in options.programs) > 0)


if __name__ == "__main__":
    sys.exit(with_deep_stack(main))
