"""How often a strong write moves from one file of the runtime to another: what its reader follows.

`python bench/moves.py [FOLDER] [--show]`: FOLDER is a worktree of another version, measured in
place of this one. Three real nodes serve `strong.cell`. One that does not lead notes each call of
a function of `somart`, and is sent one write after the other. A *move* is a call in another file
than the call before it, between a request and its answer. `--show` prints the way of one write.
"""

from __future__ import annotations

import http.client
import json
import os
import statistics
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from itertools import groupby
from pathlib import Path
from types import FrameType

from figures import Figure, print_table
from processes import HERE, LIMIT_SECONDS, Server, _node, complete, leader_of, server, wait_for

WRITES = 101
GOAL = 197
"""Half of the 395 that one write of version 0566303 was found to take."""
PAUSE_SECONDS = 0.02
"""Between two writes, so that what follows upon one is not counted for the next."""

Call = tuple[int, str, str]
"""When it was, by the monotonic clock in ns; the file; the function."""


def serve_noting(notes: Path, words: list[str]) -> None:
    """Runs the command `soma`, and writes its calls into a file when they are wanted."""
    from somac.cli import main

    calls: list[Call] = []

    def note(frame: FrameType, event: str, _: object) -> None:
        if event == "call":
            _, found, file = frame.f_code.co_filename.rpartition("/somart/")
            if found:
                calls.append((time.monotonic_ns(), file, frame.f_code.co_name))

    def write() -> None:
        wait_for(notes.with_suffix(".wanted").exists, "the writes", LIMIT_SECONDS)
        notes.with_suffix(".part").write_text(json.dumps(calls[:]))
        notes.with_suffix(".part").rename(notes)

    threading.Thread(target=write, daemon=True).start()
    sys.argv = ["soma", *words]
    sys.setprofile(note)
    threading.setprofile(note)
    main()


def write_often(port: int) -> list[tuple[int, int]]:
    """When each write was sent, and when its answer had come."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    times = []
    for number in range(WRITES):
        body = json.dumps({"k": f"key {number}", "v": "value"})
        sent = time.monotonic_ns()
        connection.request("POST", "/put", body)
        answer = connection.getresponse()
        times.append((sent, time.monotonic_ns()))
        assert (answer.status, answer.read()) == (200, b'{"result": true}')
        time.sleep(PAUSE_SECONDS)
    connection.close()
    return times


def ways(folder: Path) -> list[list[Call]]:
    """The calls of each write, on the node that was asked."""
    cell, notes = HERE / "strong.cell", folder / "calls.json"
    with ExitStack() as stack:
        first = stack.enter_context(server(*_node("node1", cell, folder, None), folder))
        second = stack.enter_context(server(*_node("node2", cell, folder, first.port), folder))
        name, command, port = _node("node3", cell, folder, first.port)
        command[1:3] = [__file__, "--noting", str(notes)]
        asked = Server(name, command, port, folder / f"{name}.log")
        stack.callback(asked.stop)
        nodes = [first, second, asked]
        wait_for(lambda: all(complete(one, 3) for one in nodes), "the cluster to be complete", 90)
        assert leader_of(nodes) is not asked
        times = write_often(port)
        notes.with_suffix(".wanted").touch()
        wait_for(notes.exists, "the calls to be written")
    calls = json.loads(notes.read_text())
    return [served([call for call in calls if sent <= call[0] <= came]) for sent, came in times]


def served(calls: list[Call]) -> list[Call]:
    """From reading the request to writing the answer."""
    first = min(n for n, call in enumerate(calls) if call[1].startswith("serve/"))
    last = max(n for n, call in enumerate(calls) if call[1] == "http/socket_streams.py")
    return calls[first : last + 1]


def stays(way: list[Call]) -> list[tuple[str, list[str]]]:
    """The files of a way in their order, each with the functions that were called there."""
    return [(file, [call[2] for call in there]) for file, there in groupby(way, lambda c: c[1])]


def figures(show: bool = False) -> list[Figure]:
    """The moves of the write that has the median of them."""
    with tempfile.TemporaryDirectory() as folder:
        found = sorted(map(stays, ways(Path(folder))), key=len)
    middle = found[len(found) // 2]
    if show:
        print("\n".join(f"{file:28} {' '.join(names)}" for file, names in middle))
    counts = [len(way) - 1 for way in found]
    files, moves = len({file for file, _ in middle}), statistics.median(counts)
    print(f"{files} files; {counts[0]} to {counts[-1]} moves, {moves:g} at the median")
    return [Figure("moves of a strong write", moves, GOAL, unit="")]


if __name__ == "__main__":
    if sys.argv[1:2] == ["--noting"]:
        serve_noting(Path(sys.argv[2]), sys.argv[3:])
    else:
        for other in (word for word in sys.argv[1:] if word != "--show"):
            os.chdir(other)
            os.environ["PYTHONPATH"] = os.getcwd()
        print_table(figures("--show" in sys.argv))
