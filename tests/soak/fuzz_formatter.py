"""Fuzz the formatter with programs derived from the grammar: `fuzz_formatter.py [COUNT] [SEED]`.

Formatting must preserve the program and its comments, and be idempotent. The first program that
fails is printed, and the assertion is raised.
"""

import random
import sys
import time

from tests.compiler.formatter.formatting_laws import assert_formats
from tests.compiler.formatter.grammar_programs import program

COMMENTS = (0.0, 0.03, 0.3)


def run(count: int, seed: int) -> int:
    """Try inputs until enough of them were valid programs. Return the number tried."""
    tried = programs = 0
    while programs < count:
        text = program(random.Random(f"{seed} {tried}"), COMMENTS[tried % len(COMMENTS)])
        try:
            programs += assert_formats(text) is not None
        except BaseException:
            print(f"seed {seed}, text {tried}:\n{text}", file=sys.stderr)
            raise
        tried += 1
    return tried


if __name__ == "__main__":
    wanted = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
    chosen = int(sys.argv[2]) if len(sys.argv) > 2 else int(time.time())
    run(wanted, chosen)
    print(f"fuzz_formatter: seed {chosen}, {wanted} programs, same trees and comments, stable")
