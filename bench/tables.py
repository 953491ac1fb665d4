"""What a slot costs by its size: calls of a job queue (`jobs.cell`) beside SQLite used by hand,
and as a service beside FastAPI over PostgreSQL.

Prints the CPU time of a call in microseconds, the median of rounds in which all sides take turns,
and that of a start. Without the folder of PostgreSQL's programs there is no web service. The data
take 1.2 GB for each million rows: in the current folder meanwhile, or for later runs in `--data`.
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
from somart.collecting import rare_collections

SIZES = (10_000, 100_000, 1_000_000, 10_000_000)
ROUNDS = 15
CALLS = 64
CLIENTS = 16
TOGETHER = ("set", "claim")
Calls = list[dict[str, Any]]
Side = tuple[Callable[[str, Calls], list[Any]], Callable[[], int]]
"""What makes calls and gives their answers, and its CPU time in nanoseconds."""
Times = dict[str, list[float]]
"""By question: ours and theirs."""


def main(sizes: list[int], postgres: Path | None, kept: Path | None) -> None:
    """A table for each number of rows."""
    jobs.as_installed()
    for rows in sizes:
        with jobs.place(kept, rows) as folder:
            fill(folder, postgres, rows)
            command = [sys.executable, __file__, "--measure", str(folder), str(rows)]
            alone = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
            served = {} if postgres is None else serve(folder, postgres, rows)
        print(f"\n{f'{rows:,} rows':18}{'here':>9}{'by hand':>9}{'':8}{'served':>9}{'FastAPI':>9}")
        for question in {**alone, **served}:
            print(f"{question:18}{pair(alone.get(question))}{pair(served.get(question))}")


def pair(times: list[float] | None) -> str:
    """Ours, theirs, and how many times as quick ours is."""
    if times is None:
        return " " * 26
    return f"{times[0]:9.0f}{times[1]:9.0f}{times[1] / times[0]:7.2f}x"


def fill(folder: Path, postgres: Path | None, rows: int) -> None:
    """Makes the stores that are not there."""
    if not (folder / "data").exists():
        jobs.fill_ours(folder / "data", rows)
    if not (folder / "by-hand.db").exists():
        jobs.ByHand(folder).fill(rows)
    if postgres is not None and not (folder / "postgres").exists():
        jobs.fill_postgres(folder, postgres, rows)


def measure(folder: Path, rows: int) -> Times:
    """Calls in this process, beside SQLite in this process. A start ends with the first answer."""
    program, clock, used = jobs.program(), time.process_time_ns, folder / "used"
    fresh, begin = not used.exists(), clock()
    with App(program, StandaloneEngine(folder / "data")) as app:
        trio.run(app.engine.load)
        app.call("Jobs", "get", ["000000000"])
        middle = clock()
        by_hand = jobs.ByHand(folder)
        by_hand.get("000000000")
        start = [(middle - begin) / 1000, (clock() - middle) / 1000]
        while app.engine.index_some():  # what a node does beside its first requests
            pass

        def here(name: str, calls: Calls) -> list[Any]:
            return [app.call("Jobs", name, list(data.values())) for data in calls]

        def there(name: str, calls: Calls) -> list[Any]:
            return [getattr(by_hand, name)(**data) for data in calls]

        used.touch()
        with rare_collections():  # as in a node, for both
            sides = [(here, clock), (there, clock)]
            found = {q: take_turns(q, sides, rows, same=fresh) for q in jobs.QUESTIONS}
        by_hand.sql.close()
    return {"start": start, **found}


def serve(folder: Path, postgres: Path, rows: int) -> Times:
    """The same over HTTP: the CPU time of all processes of a service."""
    with ExitStack() as stack:
        node = stack.enter_context(jobs.node(folder))
        start = jobs.busy(node.pid)
        database = stack.enter_context(jobs.postgres(folder, postgres))
        port = free_port()
        words = [str(HERE / "peers" / "postgres_service.py"), str(port), str(database.port)]
        command = [sys.executable, *words]
        peer = stack.enter_context(server("fastapi", command, port, folder, jobs.LIMIT))
        found = {"start": [start / 1000, (jobs.busy(peer.pid) + jobs.busy(database.pid)) / 1000]}
        alone = [service(1, node), service(1, peer, database)]
        for question in jobs.QUESTIONS:
            found[question] = take_turns(question, alone, rows, same=question == "page")
        many = [service(CLIENTS, node), service(CLIENTS, peer, database)]
        for question in TOGETHER:
            found[f"{question}, {CLIENTS} clients"] = take_turns(question, many, rows, same=False)
        return found


def service(clients: int, *processes: Server) -> Side:
    """So many clients ask the first of these processes at a time, each on its own connection."""
    lines: list[jobs.Line] = []

    def ask(name: str, calls: Calls) -> list[Any]:
        if not lines:  # not before: a server closes connections that are silent
            lines.extend(jobs.Line(processes[0].port) for _ in range(clients))
        answers = []
        for first in range(0, len(calls), clients):
            for line, data in zip(lines, calls[first : first + clients], strict=True):
                line.send(name, data)
            answers += [json.loads(line.receive()) for line in lines]
        return answers

    return ask, lambda: sum(jobs.busy(process.pid) for process in processes)


def take_turns(question: str, sides: list[Side], rows: int, same: bool) -> list[float]:
    """The median CPU time of a call on each side, in microseconds. `same`: they have the same data,
    and must give the same answers."""
    chance = random.Random()  # a later run must not write what is there already
    times: list[list[float]] = [[] for _ in sides]
    for _ in range(ROUNDS + 1):
        calls = [jobs.arguments(question, chance, rows) for _ in range(CALLS)]
        answers = []
        for (ask, clock), taken in zip(sides, times, strict=True):
            begin = clock()
            answers.append(ask(question, calls))
            taken.append((clock() - begin) / 1000 / len(calls))
        assert question != "claim" or all(map(all, answers)), "no job is left: make new data"
        if same and question != "set":
            assert answers[0] == answers[1], f"{question}: {answers}"[:2_000]
    return [statistics.median(taken[1:]) for taken in times]


if __name__ == "__main__":
    if sys.argv[1:2] == ["--measure"]:  # a process of its own, so that its memory is its own
        print(json.dumps(measure(Path(sys.argv[2]), int(sys.argv[3]))))
    else:
        parser = argparse.ArgumentParser(description=__doc__)
        parser.add_argument("--postgres", type=Path)
        parser.add_argument("--data", type=Path)
        parser.add_argument("rows", type=int, nargs="*", default=SIZES)
        asked = parser.parse_args()
        main(asked.rows, asked.postgres, asked.data)
