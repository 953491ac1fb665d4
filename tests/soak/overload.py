"""Offers a node ten times its capacity, in an open loop: `overload.py SECONDS [--postgres]`.

Every request has a new connection. Exits with 1 unless the node answers its probes, keeps its
memory bounded, stores exactly what it has acknowledged, and recovers afterwards.
"""

import asyncio
import re
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from time import monotonic

from somart.core.base.system import allow_open_files
from tests.support.nodes import ServedNode
from tests.support.postgres import PostgresServer

SOURCE = """cell App {
    memory { done: Map<String, Int> [persistent] }
    SCALE
    on work(id: String, steps: Int) {
        let sum = done.get(id) ?? 0
        for i in range(0, steps) { sum = (sum + i) % 1000 }
        done.set(id, sum)
    }
    on stored() { done.len }
}"""
SHORT, LONG = 50_000, 1_000_000
"""The steps of a handler that runs at once, and of one that runs in time slices."""
PROBE_SECONDS, GROWTH_MIB = 5, 100
"""The timeout of the probes in the deployment files, and the memory that the load may add."""


async def send(port, target):
    """Return the status, or 0 for a 503 without Retry-After, and the times of start and end."""
    method = "POST" if target.startswith("/work") else "GET"
    began = monotonic()
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    head = await reader.readuntil(b"\r\n\r\n")
    writer.close()
    status = int(head[9:12])
    if status == 503 and b"Retry-After" not in head:
        status = 0
    return status, began, monotonic()


async def offer(port, target, rate, seconds):
    began, tasks = monotonic(), []
    for number in range(int(rate * seconds)):
        if (early := began + number / rate - monotonic()) > 0:
            await asyncio.sleep(early)
        tasks.append(asyncio.create_task(send(port, target.format(number))))
    return await asyncio.gather(*tasks)


def metric(node, name):
    return float(re.search(rf"^{name} (\S+)", node.get("/__soma/metrics"), re.M)[1])


def peak_mib(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return max(map(int, re.findall(r"Vm(?:HWM|RSS):\s+(\d+)", status))) / 1024


def work_when_admitted(node, id, steps, patience):
    """Make one call, and repeat it after a 503, which a stalled machine can cause at any load."""
    deadline = monotonic() + patience
    while (status := node.request("POST", "/work", {"id": id, "steps": steps})[0]) == 503:
        assert monotonic() < deadline, "the node rejects calls without being overloaded"
    assert status == 200


def overload(node, steps, seconds, patience):
    """Return the problems of one run. Capacity is measured with eight clients.

    A probe may take `patience` seconds. On a machine of any speed, it must not wait for more calls
    than the node can run in `PROBE_SECONDS`.
    """

    async def load(port, rate):
        work = offer(port, f"/work/{steps}-{{}}/{steps}", rate, seconds)
        return await asyncio.gather(work, offer(port, "/__soma/health", 5, seconds))

    work_when_admitted(node, "warm", steps, patience)
    began, count = monotonic(), 8 if steps == LONG else 48
    with ThreadPoolExecutor(8) as pool:
        list(
            pool.map(lambda n: work_when_admitted(node, f"warm{n}", steps, patience), range(count))
        )
    capacity = count / (monotonic() - began)
    memory, stored, began = peak_mib(node), node.call("stored"), monotonic()
    calls, probes = asyncio.run(load(node.port, 10 * capacity))
    node.call("work", id="warm", steps=steps)
    statuses = Counter(status for status, _, _ in calls)
    slowest = max(end - start for _, start, end in probes)
    completions = [end for status, _, end in calls if status == 200]
    most_awaited = max(sum(start < at < end for at in completions) for _, start, end in probes)
    print(
        f"capacity {capacity:.0f}/s, offered {10 * capacity:.0f}/s: {dict(statuses)}; slowest probe"
        f" {slowest:.2f} s; {memory:.0f} to {peak_mib(node):.0f} MiB;"
        f" recovered after {monotonic() - began - seconds:.1f} s"
    )
    checks = {
        "statuses": set(statuses) == {200, 503},
        "probes": {status for status, _, _ in probes} == {200} and slowest < patience,
        "priority of probes": most_awaited < capacity * PROBE_SECONDS,
        "memory": peak_mib(node) - memory < GROWTH_MIB,
        "effects": node.call("stored") - stored == statuses[200],
        "recovery": metric(node, "soma_queued_calls") == metric(node, "soma_running_calls") == 0,
    }
    return [name for name, holds in checks.items() if not holds]


def problems(seconds, postgres=False, kinds=(SHORT, LONG), manifest="", patience=PROBE_SECONDS):
    allow_open_files(20_000)
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        url = stack.enter_context(PostgresServer()).create_database() if postgres else ""
        program = Path(name, "app.cell")
        program.write_text(SOURCE.replace("SCALE", "scale { replicas: 1 }" * postgres))
        Path(name, "soma.toml").write_text(f'[package]\nname = "app"\n{manifest}')
        node = ServedNode(Path(name), "node", url, program=program)
        stack.callback(node.kill)
        return [
            one for steps in kinds for one in overload(node.wait_ready(), steps, seconds, patience)
        ]


if __name__ == "__main__":
    found = problems(float(sys.argv[1]), "--postgres" in sys.argv)
    sys.exit(f"failed: {', '.join(found)}" if found else 0)
