"""Slot performance by size, using the job queue in `jobs.cell`.

It is compared in-process with hand-written SQLite, and as a service with FastAPI on PostgreSQL.
Prints microseconds per call (the median of alternating rounds) and startup time, as wall-clock and
CPU time. All data files are in the page cache. The service comparison requires `--postgres`, the
directory of PostgreSQL's executables. The data takes 1.2 GB per million rows, and is stored
temporarily in the current directory, or in `--data` for reuse.

Usage: python bench/tables.py [--postgres FOLDER] [--data FOLDER] [ROWS …]
"""

from __future__ import annotations

import argparse
import json
import random
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import jobs
import trio
from processes import HERE, Server, server
from serving import free_port

from somart import App, StandaloneEngine
from somart.core.base.gc_tuning import tuned_gc

SIZES = (10_000, 100_000, 1_000_000, 10_000_000)
ROUNDS = 15
CALLS = 64
CLIENTS = 16
UNTIMED = {"get": 2_400, "set": 1_200}
"""Warm-up calls. Until SQLite's cache is full, every page read allocates memory; until the
write-ahead log reaches its full length, every sync also stores its size.
"""
Calls = list[dict[str, Any]]
Side = tuple[Callable[[str, Calls], list[Any]], Callable[[], int]]
"""One function that makes calls and returns their results, and one that returns CPU nanoseconds."""
Times = dict[str, list[float]]
"""For each query: Soma's and the peer's wall-clock times, then their CPU times."""


def main(sizes: list[int], postgres: Path | None, kept: Path | None) -> None:
    """Print a table for each row count."""
    jobs.as_installed()
    for rows in sizes:
        with jobs.place(kept, rows) as folder:
            fill(folder, postgres, rows)
            command = [sys.executable, __file__, "--measure", str(folder), str(rows)]
            alone = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
            served = {} if postgres is None else serve(folder, postgres, rows)
        for title, times in (("beside SQLite by hand", alone), ("beside FastAPI", served)):
            print(f"\n{f'{rows:,} rows, {title}':42}{'by the clock':>26}{'CPU time':>26}")
            for question, found in times.items():
                print(f"{question:42}{pair(*found[:2])}{pair(*found[2:])}", flush=True)


def pair(ours: float, theirs: float) -> str:
    """Format both times and Soma's speedup."""
    return f"{ours:9.0f}{theirs:9.0f}{theirs / ours:7.2f}x"


def fill(folder: Path, postgres: Path | None, rows: int) -> None:
    """Create any missing stores."""
    if not (folder / "data").exists():
        jobs.fill_ours(folder / "data", rows)
    if not (folder / "by-hand.db").exists():
        jobs.ByHand(folder).fill(rows)
    if postgres is not None and not (folder / "postgres").exists():
        jobs.fill_postgres(folder, postgres, rows)


def clocks() -> tuple[float, float]:
    """Return the wall-clock time and the CPU time in microseconds."""
    return time.perf_counter_ns() / 1000, time.process_time_ns() / 1000


def measure(folder: Path, rows: int) -> Times:
    """Compare in-process calls with in-process SQLite. Startup lasts until the first result."""
    program, clock, used = jobs.program(), time.process_time_ns, folder / "used"
    fresh, stores = not used.exists(), [folder / "data", folder / "by-hand.db"]
    begin = clocks()
    with App(program, StandaloneEngine(folder / "data")) as app:
        trio.run(app.engine.load)
        app.call("Jobs", "get", ["000000000"])
        middle = clocks()
        by_hand = jobs.ByHand(folder)
        by_hand.get("000000000")
        start = [t for a, b, c in zip(begin, middle, clocks(), strict=True) for t in (b - a, c - b)]
        while app.engine.index_some():  # a node does this in the background after startup
            pass

        def here(name: str, calls: Calls) -> list[Any]:
            return [app.call("Jobs", name, list(data.values())) for data in calls]

        def there(name: str, calls: Calls) -> list[Any]:
            return [getattr(by_hand, name)(**data) for data in calls]

        used.touch()
        with tuned_gc():  # as in a node, for both sides
            sides = [(here, clock), (there, clock)]
            found = {q: take_turns(q, sides, stores, rows, fresh) for q in jobs.QUESTIONS}
        by_hand.sql.close()
    return {"start": start, **found}


def serve(folder: Path, postgres: Path, rows: int) -> Times:
    """Compare the services over HTTP, counting the CPU time of all their processes."""
    with ExitStack() as stack:
        begin = time.perf_counter()
        node = stack.enter_context(jobs.node(folder))
        middle, start = time.perf_counter(), jobs.busy(node.pid)
        database = stack.enter_context(jobs.postgres(folder, postgres))
        port = free_port()
        words = [str(HERE / "peers" / "postgres_service.py"), str(port), str(database.port)]
        command = [sys.executable, *words]
        peer = stack.enter_context(server("fastapi", command, port, folder, jobs.LIMIT))
        taken = [(middle - begin) * 1e6, (time.perf_counter() - middle) * 1e6]
        theirs = jobs.busy(peer.pid) + jobs.busy(database.pid)
        found = {"start": [*taken, start / 1000, theirs / 1000]}
        stores = [folder / "data", folder / "postgres" / "base"]
        for question in jobs.QUESTIONS:
            for clients in (1, CLIENTS):
                sides = [service(clients, node), service(clients, peer, database)]
                name = question if clients == 1 else f"{question}, {clients} clients"
                cached = stores if clients == 1 else []
                found[name] = take_turns(question, sides, cached, rows, question == "page")
        return found


def service(clients: int, *processes: Server) -> Side:
    """Return a side whose `clients` call the first process concurrently, on separate connections.

    Responses are not parsed, because that would be counted as the service's time.
    """
    lines: list[jobs.Line] = []

    def ask(name: str, calls: Calls) -> list[Any]:
        if not lines:  # connect lazily: servers close idle connections
            lines.extend(jobs.Line(processes[0].port) for _ in range(clients))
        answers = []
        for first in range(0, len(calls), clients):
            for line, data in zip(lines, calls[first : first + clients], strict=True):
                line.send(name, data)
            answers += [line.receive() for line in lines]
        return answers

    return ask, lambda: sum(jobs.busy(process.pid) for process in processes)


def take_turns(
    question: str, sides: list[Side], stores: list[Path], rows: int, same: bool
) -> list[float]:
    """Return each side's median times per call; see `Times`.

    With `same`, the sides hold the same data and must return the same results.
    """
    chance = random.Random()  # unseeded, so that a later run writes different values
    for store in stores:
        jobs.recache(store)
    first = [jobs.arguments(question, chance, rows) for _ in range(UNTIMED.get(question, 0))]
    for ask, _ in sides:
        ask(question, first)
    times: list[list[list[float]]] = [[] for _ in sides]
    for _ in range(ROUNDS + 1):
        calls = [jobs.arguments(question, chance, rows) for _ in range(CALLS)]
        answers = []
        for (ask, cpu), taken in zip(sides, times, strict=True):
            computed, begin = cpu(), time.perf_counter_ns()
            given = ask(question, calls)
            spent = time.perf_counter_ns() - begin, cpu() - computed
            taken.append([ns / 1000 / len(calls) for ns in spent])
            answers.append([json.loads(one) if type(one) is bytes else one for one in given])
        assert question != "claim" or all(map(all, answers)), "no job is left: make new data"
        if same and question != "set":
            assert answers[0] == answers[1], f"{question}: {answers}"[:2_000]
    return [statistics.median(one[by] for one in taken[1:]) for by in (0, 1) for taken in times]


if __name__ == "__main__":
    if sys.argv[1:2] == ["--measure"]:  # a separate process, to isolate its memory use
        print(json.dumps(measure(Path(sys.argv[2]), int(sys.argv[3]))))
    else:
        parser = argparse.ArgumentParser(description=__doc__)
        parser.add_argument("--postgres", type=Path)
        parser.add_argument("--data", type=Path)
        parser.add_argument("rows", type=int, nargs="*", default=SIZES)
        asked = parser.parse_args()
        main(asked.rows, asked.postgres, asked.data)
