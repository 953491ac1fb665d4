"""Fill the reference product with seeded data, through `soma import`.

    python bench/grown/loader.py TARGET [--scale 1] [--seed 1] [OPTION ...]

TARGET is the folder of a project that is not running, or the address of a node. Further options,
such as `--database URL` and `--secret-file FILE`, go to `soma import`.
"""

import argparse
import csv
import math
import subprocess
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from bench.grown.dataset import Dataset

TENANT_SLOTS = ("accounts", "orgs", "members")


def write_csv(folder, seed=1, scale=1):
    """Write a CSV file for each slot to tenants/ or content/, and return the numbers of rows."""
    writers = {}
    counts = Counter()
    with ExitStack() as stack:
        for slot, row in Dataset(seed, scale).rows():
            if slot not in writers:
                path = Path(folder, "tenants" if slot in TENANT_SLOTS else "content", f"{slot}.csv")
                path.parent.mkdir(parents=True, exist_ok=True)
                file = stack.enter_context(path.open("w", encoding="utf-8", newline=""))
                writers[slot] = csv.DictWriter(file, list(row))
                writers[slot].writeheader()
            writers[slot].writerow(row)
            counts[slot] += 1
    return counts


def load(target, options=(), seed=1, scale=1):
    """Import the data. Raise `CalledProcessError` if that fails or a row is rejected."""
    with tempfile.TemporaryDirectory() as folder:
        counts = write_csv(folder, seed, scale)
        print(", ".join(f"{count:,} {slot}" for slot, count in counts.items()), flush=True)
        command = [sys.executable, "-m", "somac", "import", target]
        # An organisation needs its owner as a member, and a member needs the organisation.
        subprocess.run([*command, Path(folder, "tenants"), "--defer-rules", *options], check=True)
        subprocess.run([*command, Path(folder, "content"), *options], check=True)


def positive_number(text):
    """Parse the value of `--scale`."""
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError("must be a number above 0")
    return float(text)


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("target")
    parser.add_argument("--scale", type=positive_number, default=1, help="a factor for all sizes")
    parser.add_argument("--seed", type=int, default=1)
    options, import_options = parser.parse_known_args()
    try:
        load(options.target, import_options, options.seed, options.scale)
    except subprocess.CalledProcessError as error:
        sys.exit(error.returncode)  # the command has printed the reason


if __name__ == "__main__":
    main()
