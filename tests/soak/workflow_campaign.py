"""Compares random workflows with their sequential reading, under faults and operator actions.

Each seed also checks that inserting steps changes no value.
"""

import argparse
import gc
import sys
import time
import traceback
from collections import Counter

from tests.runtime.workflows.step_law import check_step_law
from tests.runtime.workflows.workflow_law import LAW_BACKENDS, check_law


def failing_seeds(backend, options):
    events, failures, start = Counter(), [], time.process_time()
    for seed in range(options.first, options.first + options.seeds):
        print(f"{backend}, seed {seed}", flush=True)
        try:
            events.update(check_law(seed, backend, options.seeds_per_program))
            if not options.no_step_law:
                check_step_law(seed, "sqlite" if backend == "standalone" else backend)
        except Exception:
            traceback.print_exc()
            failures.append(f"{backend} {seed}")
    print(f"{backend}: {(time.process_time() - start) / options.seeds:.1f} s of CPU per seed")
    for event, number in sorted(events.items()):
        print(f"{number:8} {event}")
    return failures


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", type=int, nargs="?", default=50)
    parser.add_argument("first", type=int, nargs="?", default=0)
    parser.add_argument("--backend", action="append", choices=LAW_BACKENDS)
    parser.add_argument("--no-step-law", action="store_true")
    parser.add_argument("--seeds-per-program", type=int, default=1, help="saves compilations")
    options = parser.parse_args()
    gc.set_threshold(50_000)  # collections would take a tenth of the time
    backends = options.backend or ("sqlite", "raft-3", "postgres-3")
    if failures := [seed for backend in backends for seed in failing_seeds(backend, options)]:
        sys.exit(f"the laws fail for: {', '.join(failures)}")
    print("the laws hold")


if __name__ == "__main__":
    main()
