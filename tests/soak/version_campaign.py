"""Deploys generated pairs or histories of versions, and compares what happens with their plans."""

import argparse
import gc
import sys
import time
import traceback
from collections import Counter
from contextlib import nullcontext

from tests.runtime.migrations.deploy_law import check_deploy_law
from tests.runtime.migrations.deployments import SIZES
from tests.runtime.migrations.history_law import check_history_law
from tests.support.postgres import PostgresServer


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pairs", type=int, nargs="?", default=50)
    parser.add_argument("first", type=int, nargs="?", default=0)
    parser.add_argument("--backend", action="append", choices=SIZES)
    parser.add_argument("--histories", action="store_true", help="with merges, skips and kills")
    options = parser.parse_args()
    check_law = check_history_law if options.histories else check_deploy_law
    gc.set_threshold(50_000)  # collections would take a tenth of the time
    backends, events, failures = options.backend or [*SIZES], Counter(), []
    with PostgresServer() if "postgres" in backends else nullcontext() as server:
        for seed in range(options.first, options.first + options.pairs):
            for backend in backends:
                start, cpu = time.monotonic(), time.process_time()
                try:
                    events.update(check_law(seed, backend, server))
                except Exception:
                    traceback.print_exc(file=sys.stdout)
                    failures.append(f"{backend} {seed}")
                took = f"{time.monotonic() - start:.1f} s, {time.process_time() - cpu:.1f} s of CPU"
                print(f"{backend}, seed {seed}: {took}", flush=True)
    for event, number in sorted(events.items()):
        print(f"{number:8} {event}")
    print(f"failed: {', '.join(failures)}" if failures else "the law holds")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
