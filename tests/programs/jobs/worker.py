"""Takes jobs and does them: `python worker.py NAME URL [URL …]`; any nodes will do."""

import itertools
import sys
import time
from typing import Any

import httpx

STEPS = 10
IDLE_SECONDS = 0.3

name, nodes = sys.argv[1], itertools.cycle(sys.argv[2:])
http = httpx.Client(timeout=10)


def call(path: str, **body: Any) -> httpx.Response:
    """The first certain answer of a node. All tries have one key, so that the call counts once."""
    key = {"Idempotency-Key": f"{name}-{time.time_ns()}"}
    while True:
        try:
            url = f"{next(nodes)}/{path}"
            answer = http.post(url, json={"worker": name, **body}, headers=key)
            if answer.status_code not in (503, 504):
                return answer
        except httpx.TransportError:
            pass
        time.sleep(IDLE_SECONDS)


def run(id: str, tries: int, args: dict[str, Any]) -> None:
    """Does a job, unless somebody wants it no more."""
    if tries < args.get("fail", 0):
        raise RuntimeError("boom")
    for step in range(1, STEPS + 1):
        time.sleep(args.get("sleep", 0) / STEPS)
        if call("progress", id=id, percent=100 * step // STEPS).json()["go"] == "stop":
            return
    call("done", id=id, result={"answer": args.get("n", 0) ** 2})


while True:
    taken = call("take")
    if taken.status_code != 200:
        time.sleep(IDLE_SECONDS)
        continue
    job = taken.json()
    try:
        run(job["id"], job["tries"], job["args"])
    except Exception as error:
        call("failed", id=job["id"], why=str(error))
