"""Three real nodes on PostgreSQL under random faults: `postgres_campaign.py MINUTES [SEED]`.

The faults are those of `tests/backends/postgres/database_faults.py`. After every few, all data is
read on every node and the histories are checked. At the end, the checks must find each planted bug.
After a failure, the histories and the nodes' logs remain in a directory, and the exit code is 1.

Each node also compares indexed queries with scans: after every round, and after a restore.

With `--sharded`, there are three or four servers, and the faults of `sharded_faults.py`.
"""

import io
import shutil
import sys
import tempfile
import time
from collections import Counter
from contextlib import redirect_stdout
from pathlib import Path

from tests.backends.postgres.database_faults import (
    FAULTS,
    PLANTED_BUGS,
    build_histories,
    deployment,
    forwarded,
    mismatches_after_restore,
    violations,
)
from tests.backends.postgres.sharded_faults import SHARDED_FAULTS, sharded_deployment

FAULTS_OF_A_ROUND = 4


def main() -> int:
    words, sharded = [word for word in sys.argv if word != "--sharded"], "--sharded" in sys.argv
    deploy, choices = (sharded_deployment, SHARDED_FAULTS) if sharded else (deployment, FAULTS)
    minutes = float(words[1]) if len(words) > 1 else 4
    seed = int(words[2]) if len(words) > 2 else time.time_ns() % 10**6
    folder, out = Path(tempfile.mkdtemp(prefix="soma-histories-")), sys.stdout
    print(f"seed {seed}, logs in {folder}", flush=True)
    began, calls, injected, wrong = time.monotonic(), Counter[str](), Counter[str](), list[str]()
    package = build_histories(folder / "built", sharded)
    with redirect_stdout(io.StringIO()), deploy(package, folder, seed) as deployed:
        while not wrong and time.monotonic() < began + 60 * minutes:
            faults = deployed.rng.choices(choices, k=FAULTS_OF_A_ROUND)
            load = deployed.record(faults)
            wrong = violations(load, folder)
            calls += load.outcomes()
            injected.update(fault.__name__ for fault in faults)
            seconds = time.monotonic() - began
            print(f"{seconds:.0f} s: {dict(calls)}, faults {dict(injected)}", file=out, flush=True)
        print(f"forwarded since the last restarts: {dict(forwarded(deployed.nodes))}", file=out)
        wrong = wrong or mismatches_after_restore(package, folder, deployed.all_urls)
        if not (wrong or sharded):
            for name, bug in PLANTED_BUGS.items():
                found = bug.find(deployed)
                print(
                    f"planted, {name}: {found[0][:100] if found else None!r}", file=out, flush=True
                )
                wrong += [] if found else [f"the planted bug was not found: {name}"]
    print("\n".join(wrong) or "no anomaly")
    if not wrong:
        shutil.rmtree(folder)
    return int(bool(wrong))


if __name__ == "__main__":
    sys.exit(main())
