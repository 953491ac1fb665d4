"""Makes chains of random edits, and compares a kept program with a cold compilation after each."""

import argparse
import os
import tempfile
from contextlib import chdir
from pathlib import Path

from somac.cli.base.process_setup import with_deep_stack
from tests.compiler.edits.kept_and_cold import follow_chain, write_project

PROGRAMS = ("starter", "rentals", "helpdesk", "conduit", "appointments", "pages", "generated")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("chains", type=int, help="the number of chains on each program")
    parser.add_argument("first", type=int, nargs="?", default=0, help="the first seed")
    parser.add_argument("--edits", type=int, default=50, help="the length of a chain")
    parser.add_argument("--programs", nargs="+", default=PROGRAMS, help="these or other examples")
    options = parser.parse_args()
    for seed in range(options.first, options.first + options.chains):
        for name in options.programs:
            with tempfile.TemporaryDirectory(prefix="soma-edits-") as folder, chdir(folder):
                os.environ["SOMA_CACHE_DIR"] = str(Path(folder, "cache"))
                print(f"{name}, seed {seed}:", end=" ", flush=True)
                print(follow_chain(write_project(name, seed), seed, options.edits), flush=True)
    return 0


if __name__ == "__main__":
    raise SystemExit(with_deep_stack(main))
