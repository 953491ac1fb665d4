"""The cost of entity history: calls that make one transition, with and without history.

`python bench/histories.py [CALLS] [WHERE …]` runs two servers that store every transition before
responding. Each has 100,000 entities and receives a million calls for random entities, in short
alternating rounds. Their total CPU time is compared, so that periodic work counts in full. WHERE is
`alone`, or `eventual` or `strong` for a single-node cluster.

`python bench/histories.py --count` counts the instructions per call with valgrind. The count is
independent of machine load, but excludes the kernel and writes to the history store.
"""

import json
import re
import select
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from http.client import HTTPConnection
from pathlib import Path

from figures import Figure, print_table
from jobs import busy
from load import SPREAD, Client
from serving import CLIENTS, PEERS, Server, running, started

WHERE = {"alone": "", "eventual": "eventual-", "strong": "strong-"}
KEYS = [f"e{number}" for number in range(SPREAD)]
OPTIONS = ("-p", "PORT", "--quiet", "--data")
AT_ONCE = 2_000
ROUND = 2_000
COUNTED_ROUNDS = 50


def compare(where: str, calls: int) -> Figure:
    """Compare two servers of the same kind, with and without history."""
    with tempfile.TemporaryDirectory(dir=".") as folder:
        kind, told, silent = WHERE[where], f"{folder}/told", f"{folder}/silent"
        with (
            running("with histories", "soma_app.py", f"{kind}moves", *OPTIONS, told) as ours,
            running("without", "soma_app.py", f"{kind}forgets", *OPTIONS, silent) as other,
        ):
            servers = [ours, other]
            for server in servers:
                fill(server, KEYS)
            clients = [[Client(one.port, n, "spread") for n in range(CLIENTS)] for one in servers]
            before, rounds = [busy(server.process.pid) for server in servers], calls // ROUND
            for _ in range(rounds):
                for some in clients:
                    call(some, ROUND)
            used = [busy(one.process.pid) - at for one, at in zip(servers, before, strict=True)]
    detail = " against ".join(f"{ns / rounds / ROUND / 1000:.1f}" for ns in used) + " µs a call"
    name = f"with over without, {where}"
    return Figure(name, used[1] / used[0], detail=detail)


def fill(server: Server, keys: Sequence[str]) -> None:
    """Give each entity a state."""
    connection = HTTPConnection("127.0.0.1", server.port)
    for first in range(0, len(keys), AT_ONCE):
        connection.request("POST", "/put_all", json.dumps({"keys": keys[first:][:AT_ONCE]}))
        answer = connection.getresponse()
        assert (answer.status, answer.read()) == (200, b'{"ok": true}')
    connection.close()


def call(clients: Sequence[Client], number: int) -> None:
    """Make `number` calls; each client sends its next one as soon as it has a response."""
    known = {client.socket.fileno(): client for client in clients}
    with select.epoll() as poller:
        for descriptor, client in known.items():
            poller.register(descriptor, select.EPOLLIN)
            client.send(0)
        while number:
            for descriptor, _ in poller.poll():
                if (answer := known[descriptor].receive()) is not None:
                    assert answer.startswith(b"HTTP/1.1 200"), answer
                    number -= 1
                    if number >= len(clients):
                        known[descriptor].send(0)


# --- instructions --------------------------------------------------------------------------------


def count() -> None:
    figures = []
    for where, kind in WHERE.items():
        ours, other = instructions(f"{kind}moves"), instructions(f"{kind}forgets")
        detail = f"{ours:,.0f} against {other:,.0f} instructions"
        name = f"with over without, {where}"
        figures.append(Figure(name, other / ours, detail=detail))
    print_table(figures)


def instructions(program: str) -> float:
    """Return the number of instructions per call."""
    with tempfile.TemporaryDirectory() as folder:
        valgrind = ["env", "COUNTED=1", "PYTHONHASHSEED=0", "valgrind", "--tool=callgrind"]
        valgrind += ["--instr-atstart=no", f"--callgrind-out-file={folder}/counted"]
        python = [sys.executable, str(PEERS / "soma_app.py"), program, *OPTIONS, f"{folder}/data"]
        with started(program, [*valgrind, *python], patience=300) as server:
            fill(server, [f"c{client}-{n}" for n in range(50) for client in range(CLIENTS)])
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
    """Deliver one call from each client at once, so that commit groups are always the same size."""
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
        calls = int(sys.argv[1]) if sys.argv[1:] else 1_000_000
        print_table([compare(where, calls) for where in sys.argv[2:] or WHERE])
