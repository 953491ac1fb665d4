"""What the history of entities costs: calls that each move one, with and without it.

`python bench/histories.py [ROUNDS] [SECONDS]`: both servers store every transition before they
answer, and run at once; the rounds are interleaved. Every history is full, so each call writes the
most that it ever does. On a node of its own, and on one of a cluster with `eventual` or `strong`
memory; with 1,600 entities, and with any of 100,000.

`python bench/histories.py --count` has valgrind count the instructions of a call with 1,600
entities. A busy machine, which flatters the times, changes nothing in that; neither the work of the
kernel is in it, nor the 1,600 rows that are written after every 500,000 calls.
"""

from __future__ import annotations

import json
import re
import signal
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from http.client import HTTPConnection
from pathlib import Path

from figures import Figure, print_table
from peers.load import SPREAD, Client
from serving import CLIENTS, PEERS, Server, interleave, running, started, table

from somart.program.chronicle import KEEP

GOAL = 0.9
WHERE = {"": "one node", "eventual-": "eventual", "strong-": "strong"}
KEYS = {
    "put": [f"c{client}-{number}" for number in range(50) for client in range(CLIENTS)],
    "spread": [f"e{number}" for number in range(SPREAD)],
}
OPTIONS = ("-p", "PORT", "--quiet", "--data")
AT_ONCE = 2_000
COUNTED_ROUNDS = 50


def main(rounds: int = 25, seconds: float = 0.6) -> None:
    print_table([compare(kind, load, rounds, seconds) for load in KEYS for kind in WHERE])


def compare(kind: str, load: str, rounds: int, seconds: float) -> Figure:
    """Servers of a kind with and without histories."""
    what = f"{WHERE[kind]}, {len(KEYS[load]):,} entities"
    with tempfile.TemporaryDirectory() as folder:
        told, silent = Path(folder, "told"), Path(folder, "silent")
        with (
            running("with histories", "soma_app.py", f"{kind}moves", *OPTIONS, str(told)) as ours,
            running("without", "soma_app.py", f"{kind}forgets", *OPTIONS, str(silent)) as other,
        ):
            for server in (ours, other):
                fill(server, KEYS[load])
            interleave([ours, other], rounds, seconds, load)
            table(f"a transition in each call, {what}, {CLIENTS} clients", [ours, other])
            # Not the median: rounds differ, since the rows of histories are written now and then.
            cost = [statistics.harmonic_mean(server.per_cpu) for server in (ours, other)]
            return Figure(f"with over without, {what}", cost[0] / cost[1], GOAL, at_most=False)


def fill(server: Server, keys: Sequence[str]) -> None:
    """Gives each entity a full history."""
    connection = HTTPConnection("127.0.0.1", server.port)
    for _ in range(KEEP):
        for first in range(0, len(keys), AT_ONCE):
            connection.request("POST", "/put_all", json.dumps({"keys": keys[first:][:AT_ONCE]}))
            answer = connection.getresponse()
            assert (answer.status, answer.read()) == (200, b'{"ok": true}')
    connection.close()


# --- instructions --------------------------------------------------------------------------------


def count() -> None:
    figures = []
    for kind, where in WHERE.items():
        ours, other = instructions(f"{kind}moves"), instructions(f"{kind}forgets")
        detail = f"{ours:,.0f} against {other:,.0f} instructions"
        name = f"with over without, {where}"
        figures.append(Figure(name, other / ours, GOAL, at_most=False, detail=detail))
    print_table(figures)


def instructions(program: str) -> float:
    """Of one call."""
    with tempfile.TemporaryDirectory() as folder:
        valgrind = ["env", "COUNTED=1", "PYTHONHASHSEED=0", "valgrind", "--tool=callgrind"]
        valgrind += ["--instr-atstart=no", f"--callgrind-out-file={folder}/counted"]
        python = [sys.executable, str(PEERS / "soma_app.py"), program, *OPTIONS, f"{folder}/data"]
        with started(program, [*valgrind, *python], patience=300) as server:
            fill(server, KEYS["put"])
            clients = [Client(server.port, number, "put") for number in range(CLIENTS)]
            for order in ("--instr=on", "--dump"):  # the first rounds warm up
                for _ in range(COUNTED_ROUNDS):
                    call_together(server, clients)
                control = ["callgrind_control", order, str(server.process.pid)]
                subprocess.run(control, check=True, capture_output=True)
            server.process.kill()
        (total,) = re.findall(r"^totals: (\d+)", Path(folder, "counted.1").read_text(), re.M)
    return int(total) / COUNTED_ROUNDS / CLIENTS


def call_together(server: Server, clients: Sequence[Client]) -> None:
    """One call of each client. They arrive at once, so that groups of commits are always alike."""
    server.process.send_signal(signal.SIGSTOP)
    for client in clients:
        client.send(0)
    server.process.send_signal(signal.SIGCONT)
    for client in clients:
        while (answer := client.receive()) is None:
            continue
        assert answer.startswith(b"HTTP/1.1 200"), answer


if __name__ == "__main__":
    if sys.argv[1:] == ["--count"]:
        count()
    else:
        main(*(kind(word) for kind, word in zip((int, float), sys.argv[1:], strict=False)))
