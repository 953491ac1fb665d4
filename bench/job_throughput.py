"""Job throughput and start latency, compared with DBOS and Restate.

`python bench/job_throughput.py PYTHON POSTGRES RESTATE [CALLS]`: PYTHON is an interpreter with the
packages `dbos`, `restate_sdk` and `hypercorn`, POSTGRES is the directory of `initdb` and
`postgres`, and RESTATE is the `restate-server` executable. All three systems store each job on disk
before responding. CPU time is summed over a system's processes, including its database but not
external clients, and is barely affected by other load on the machine.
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
ALONE = 100  # sequential jobs from one client, to measure start latency
START_SECONDS = 60


class Measured(NamedTuple):
    """One system's jobs per second by round, CPU time per job in µs, and start latencies in ms."""

    rates: list[float]
    cpu: float
    waits: list[float]


def asked(url: str, body: object = None) -> Any:
    """Send a request and return the decoded JSON response."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=30) as answer:
        return json.loads(answer.read() or "null")


def until(ready: Callable[[], bool]) -> None:
    """Poll until a server is ready or all jobs have run."""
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
    """Return the CPU seconds used so far by the given processes and their descendants."""
    parents: dict[int, int] = {}
    spent: dict[int, int] = {}
    for entry in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):  # it has just exited
            fields = entry.read_text().rpartition(")")[2].split()
            parents[int(entry.parent.name)] = int(fields[1])
            spent[int(entry.parent.name)] = sum(map(int, fields[11:15]))
    family = {*roots}
    while more := {pid for pid, parent in parents.items() if parent in family} - family:
        family |= more
    return sum(spent.get(pid, 0) for pid in family) / os.sysconf("SC_CLK_TCK")


@contextmanager
def started(command: list[str], **options: Any) -> Iterator[int]:
    """Run a server for the duration of the block, then stop it by process id."""
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    process = subprocess.Popen(command, **quiet, **options)
    try:
        yield process.pid
    finally:
        process.terminate()
        process.wait(timeout=30)


def by_http(port: int, path: str, url: str, calls: int, *servers: int) -> Measured:
    """Measure a system that accepts jobs over HTTP: first many clients, then a single one.

    `servers` are its process ids. `url` reports how many jobs have run and how long each waited.
    """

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
    """Measure `later` in a handler."""
    port = free_port()
    command = [sys.executable, "-m", "somac", "serve", str(PROGRAM), "-p", str(port), "--quiet"]
    url = f"http://127.0.0.1:{port}"
    with started([*command, "--data", str(folder / "soma")]) as server:
        until(lambda: asked(f"{url}/__soma/ready") is not None)
        return by_http(port, "/send", url, calls, server)


def restate(folder: Path, python: str, server: str, calls: int) -> Measured:
    """Measure one-way handler calls, which Restate stores in its log."""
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
    """Measure DBOS Transact workflows, started by threads in the same process."""
    port, data = free_port(), folder / "postgres"
    data.mkdir()
    user: dict[str, Any] = {}
    if os.geteuid() == 0:  # PostgreSQL cannot run as root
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
    """Measure the three systems one at a time."""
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
