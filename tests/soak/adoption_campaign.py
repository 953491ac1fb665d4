"""Compares generated SQL schemas with the programs that are adopted from them.

python -m tests.soak.adoption_campaign COUNT [FIRST]
"""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.runtime.imports.sql_outcomes import compare
from tests.support.postgres import PostgresServer


def main(count, first=0):
    """Run each seed on SQLite and on PostgreSQL. Return 1 if any has an unlisted difference."""
    compared = failed = 0
    with PostgresServer() as server:
        for seed in range(first, first + count):
            with TemporaryDirectory() as work, server.database() as url:
                for system, source in (("sqlite", f"{work}/old.db"), ("postgres", url)):
                    comparison = compare(seed, source, Path(work, system))
                    compared += comparison.compared
                    failed += bool(comparison.differences)
                    for difference in dict.fromkeys(comparison.differences):
                        print(f"seed {seed}, {system}: {difference}", flush=True)
    print(f"{2 * count} schemas, {compared} writes and lookups, {failed} schemas with differences")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
