"""Stored calls per second, and how long one waits for its start, beside DBOS and Restate.

`python bench/stored_calls.py PYTHON POSTGRES RESTATE [CALLS]`: PYTHON is an interpreter that has
the packages `dbos`, `restate_sdk` and `hypercorn`; POSTGRES the folder of `initdb` and `postgres`;
RESTATE the program `restate-server`. All store each call on disk before the client has its answer.

CPU time is that of all processes of a system together, its database included and clients that are
no part of it left out: other programs on the machine hardly change it.
"""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from figures import Figure, print_table
from serving import PEERS, free_port, over

PROGRAM = Path(__file__).with_name("steps.cell")
CLIENTS = 32
ROUNDS = 3
ALONE = 100  # calls of one client, one after the other, to see how long each waits
START_SECONDS = 60


class Measured(NamedTuple):
    """One system: calls per second, each round; the CPU time of a call, in µs; and the
    milliseconds that calls have waited."""

    rates: list[float]
    cpu: float
    waits: list[float]


def asked(url: str, body: object = None) -> Any:
    """The JSON that a server answers."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=30) as answer:
        return json.loads(answer.read() or "null")


def until(ready: Callable[[], bool]) -> None:
    """Waits for a server, or for all calls to have been carried out."""
    deadline = time.monotonic() + START_SECONDS
    while True:
        try:
            if ready():
                return
        except OSError:
            pass
        if time.monotonic() > deadline:
            raise RuntimeError("this takes too long")
        time.sleep(0.01)


def cpu_seconds(*roots: int) -> float:
    """What processes and all that they have started have computed so far."""
    parents: dict[int, int] = {}
    spent: dict[int, int] = {}
    for entry in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):  # it has just ended
            fields = entry.read_text().rpartition(")")[2].split()
            parents[int(entry.parent.name)] = int(fields[1])
            spent[int(entry.parent.name)] = sum(map(int, fields[11:15]))
    family = {*roots}
    while more := {pid for pid, parent in parents.items() if parent in family} - family:
        family |= more
    return sum(spent.get(pid, 0) for pid in family) / os.sysconf("SC_CLK_TCK")


@contextmanager
def started(command: list[str], **options: Any) -> Iterator[int]:
    """A server for the time of the measurement; it is ended by its own process id."""
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    process = subprocess.Popen(command, **quiet, **options)
    try:
        yield process.pid
    finally:
        process.terminate()
        process.wait(timeout=30)


def by_http(port: int, path: str, url: str, calls: int, *servers: int) -> Measured:
    """Rounds of many clients, then one client alone, at `servers` (process ids) that take calls by
    HTTP. `url` says how many were carried out, and how long each had waited."""

    def done() -> int:
        return int(asked(f"{url}/done")["result"])

    def send(times: int, clients: int) -> float:
        before, begin = done(), time.monotonic()
        words = [str(port), path, str(times), str(clients)]
        subprocess.run([sys.executable, str(PEERS / "send.py"), *words], check=True)
        until(lambda: done() >= before + times)
        return time.monotonic() - begin

    send(CLIENTS, CLIENTS)
    before = cpu_seconds(*servers)
    rates = [calls / send(calls, CLIENTS) for _ in range(ROUNDS)]
    cpu = 1e6 * (cpu_seconds(*servers) - before) / (calls * ROUNDS)
    send(ALONE, 1)
    return Measured(rates, cpu, [float(wait) for wait in asked(f"{url}/waited")[-ALONE:]])


def soma(folder: Path, calls: int) -> Measured:
    """`later` in a handler."""
    port = free_port()
    command = [sys.executable, "-m", "somac", "serve", str(PROGRAM), "-p", str(port), "--quiet"]
    url = f"http://127.0.0.1:{port}"
    with started([*command, "--data", str(folder / "soma")]) as server:
        until(lambda: asked(f"{url}/__soma/ready") is not None)
        return by_http(port, "/send", url, calls, server)


def restate(folder: Path, python: str, server: str, calls: int) -> Measured:
    """A one-way call of a handler, which Restate keeps in its log."""
    service, ingress, admin, bus = (free_port() for _ in range(4))
    settings = {
        "RESTATE_INGRESS__BIND_ADDRESS": f"127.0.0.1:{ingress}",
        "RESTATE_ADMIN__BIND_ADDRESS": f"127.0.0.1:{admin}",
        "RESTATE_DISABLE_TELEMETRY": "true",
    }
    command = [server, "--bind-ip", "127.0.0.1", "--bind-port", str(bus), "--listen-mode", "tcp"]
    url = f"http://127.0.0.1:{service}"
    with (
        started([python, str(PEERS / "restate_steps.py"), str(service)]) as steps,
        started(
            [*command, "--base-dir", str(folder / "restate")], env={**os.environ, **settings}
        ) as log,
    ):
        until(lambda: asked(f"{url}/waited") == [])
        until(lambda: asked(f"http://127.0.0.1:{admin}/deployments") is not None)
        asked(f"http://127.0.0.1:{admin}/deployments", {"uri": url})
        return by_http(ingress, "/Steps/step/send", url, calls, steps, log)


def dbos(folder: Path, python: str, postgres: Path, calls: int) -> Measured:
    """A workflow of DBOS Transact, whose clients are threads of its own process."""
    port, data = free_port(), folder / "postgres"
    data.mkdir()
    user: dict[str, Any] = {}
    if os.geteuid() == 0:  # it refuses to run as root
        user = {"user": "nobody"}
        folder.chmod(0o755)
        data.chmod(0o777)
    home = data / "data"
    init = [str(postgres / "initdb"), "-D", str(home), "-U", "bench", "--auth", "trust"]
    subprocess.run(init, check=True, capture_output=True, cwd=data, **user)
    listen = ["-c", "listen_addresses=127.0.0.1", "-p", str(port), "-k", str(data)]
    url = f"postgresql://bench@127.0.0.1:{port}/postgres"

    def measure(times: int, clients: int) -> dict[str, Any]:
        script = [python, str(PEERS / "dbos_steps.py"), url, str(times), str(clients)]
        done = subprocess.run(script, check=True, capture_output=True, text=True, timeout=600)
        found: dict[str, Any] = json.loads(done.stdout.splitlines()[-1])
        return found

    with started([str(postgres / "postgres"), "-D", str(home), *listen], cwd=data, **user) as log:
        ready = [str(postgres / "pg_isready"), "-h", "127.0.0.1", "-p", str(port)]
        until(lambda: subprocess.run(ready, capture_output=True, check=False).returncode == 0)
        measure(CLIENTS, CLIENTS)
        before = cpu_seconds(log)
        rounds = [measure(calls, CLIENTS) for _ in range(ROUNDS)]
        cpu = cpu_seconds(log) - before + sum(one["cpu"] for one in rounds)
        rates = [calls / one["seconds"] for one in rounds]
        return Measured(rates, 1e6 * cpu / (calls * ROUNDS), measure(ALONE, 1)["waits"])


def figures(python: str, postgres: str, server: str, calls: int = 3200) -> list[Figure]:
    """All three, one after the other, each alone on the machine."""
    found: dict[str, Measured] = {}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        found["Soma"] = soma(folder, calls)
        found["DBOS with Postgres"] = dbos(folder, python, Path(postgres), calls)
        found["Restate"] = restate(folder, python, server, calls)
    for name, measured in found.items():
        rate, wait = statistics.median(measured.rates), statistics.median(measured.waits)
        spread = f"({min(measured.rates):.0f}-{max(measured.rates):.0f})"
        cpu = f"{measured.cpu:6.0f} µs of CPU"
        sys.stdout.write(f"{name:20}{rate:8.0f}/s {spread:14}{cpu}, starts after {wait:5.1f} ms\n")
    ours, theirs, others = (statistics.median(one.rates) for one in found.values())
    mine, first, second = (one.cpu for one in found.values())
    return [
        over("jobs per second over DBOS", ours, theirs),
        over("jobs per second over Restate", ours, others),
        over("CPU time of DBOS for a job over ours", first, mine),
        over("CPU time of Restate for a job over ours", second, mine),
    ]


if __name__ == "__main__":
    print_table(figures(*sys.argv[1:4], *map(int, sys.argv[4:5])))
