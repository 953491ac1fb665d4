"""DBOS Transact: `dbos_steps.py DATABASE_URL N CLIENTS` prints seconds, CPU time and waits as JSON.

The clients are threads in the same process, which is the fastest way to start DBOS workflows.
"""

from __future__ import annotations

import json
import logging
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from dbos import DBOS

waits: list[int] = []


@DBOS.workflow()
def step(at: int) -> None:
    """Record the delay between enqueuing and starting."""
    waits.append(int(time.time() * 1000) - at)


def store(_: int) -> Any:
    """Start a workflow, which is durable on return."""
    return DBOS.start_workflow(step, int(time.time() * 1000))


def main(url: str, times: int, clients: int) -> None:
    """Run one measurement."""
    logging.disable(logging.WARNING)
    DBOS(config={"name": "bench", "system_database_url": url, "run_admin_server": False})
    DBOS.launch()
    store(0).get_result()
    waits.clear()
    begin, computed = time.monotonic(), time.process_time()
    with ThreadPoolExecutor(clients) as threads:
        for handle in list(threads.map(store, range(times))):
            handle.get_result(polling_interval_sec=0.01)
    seconds = time.monotonic() - begin
    cpu = time.process_time() - computed
    sys.stdout.write(json.dumps({"seconds": seconds, "cpu": cpu, "waits": waits}) + "\n")
    DBOS.destroy()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
