"""Sends several services the same requests in turns, and compares their responses and CPU time."""

import asyncio
import re
import time
from contextlib import suppress
from functools import reduce
from itertools import chain
from operator import add
from pathlib import Path
from random import Random
from typing import NamedTuple

from request_costs import cpu_seconds, print_row

CLIENTS = 32
BATCH = 250
"""The services take turns after this many requests, so that noise affects all alike."""
ONE_CLIENT, POISSON, SATURATED = LOADS = "One client", "A third of capacity", "Saturated"


class Turn(NamedTuple):
    """What some requests have taken, in seconds: CPU time, elapsed time, and each one's latency."""

    node: float
    database: float
    seconds: float
    latencies: list[float]
    bodies: list[bytes]


async def _exchange(link, request):
    """Return the body and the seconds of a response. Raises OSError for an error status."""
    (reader, writer), began = link, time.monotonic()
    writer.write(request)
    head = (await reader.readuntil(b"\r\n\r\n")).lower()
    length = re.search(rb"content-length: (\d+)", head)
    body = await reader.readexactly(int(length[1])) if length else b""
    if b"transfer-encoding: chunked" in head:
        while size := int(await reader.readline(), 16):
            body += (await reader.readexactly(size + 2))[:size]
        await reader.readline()
    if int(head[9:12]) >= 300:
        raise OSError(f"{request[:60]}: {head[9:12]} {body}")
    return body, time.monotonic() - began


async def _send(ports, requests, clients):
    """Send requests in a closed loop: each client has one outstanding."""
    results, unsent = [None] * len(requests), enumerate(requests)

    async def client(port):
        link = await asyncio.open_connection("127.0.0.1", port)
        for number, request in unsent:
            results[number] = await _exchange(link, request)
        link[1].close()

    async with asyncio.timeout(300):
        await asyncio.gather(*(client(ports[n % len(ports)]) for n in range(clients)))
    return results


async def _send_at_rate(ports, requests, rate):
    """Send requests as a Poisson process, however many are outstanding."""
    idle, rng = {port: [] for port in ports}, Random(requests[0])

    async def send(port, request):
        link = idle[port].pop() if idle[port] else await asyncio.open_connection("127.0.0.1", port)
        result = await _exchange(link, request)
        idle[port].append(link)
        return result

    due, tasks = time.monotonic(), []
    async with asyncio.timeout(300):
        for request in requests:
            due += rng.expovariate(rate)
            await asyncio.sleep(due - time.monotonic())
            tasks.append(asyncio.create_task(send(rng.choice(ports), request)))
        results = await asyncio.gather(*tasks)
    for _, writer in chain(*idle.values()):
        writer.close()
    return results


def _with_children(pid):
    """Return a server's processes. gunicorn serves from a child."""
    return [pid, *map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]


class Service:
    """Nodes that share one database, or a single embedded node."""

    def __init__(self, rig, title, *nodes):
        self.title, self._admin, self._nodes = title, rig.admin, nodes

    def send(self, requests, clients=CLIENTS, rate=None):
        """Return the body and the seconds of each response. A `rate` replaces the clients."""
        ports = [node.server.port for node in self._nodes]
        if rate is not None:
            return asyncio.run(_send_at_rate(ports, requests, rate))
        return asyncio.run(_send(ports, requests, clients))

    def clocks(self):
        """Return the CPU clocks of the nodes and of their database sessions, for `used_since`."""
        name, backends = (self._nodes[0].url or "").rpartition("/")[2], {}
        sessions = "select pid from pg_stat_activity where datname = %s"
        for (pid,) in self._admin.execute(sessions, [name]):
            with suppress(OSError):  # the connection has just closed
                backends[pid] = cpu_seconds(pid)
        pids = (pid for node in self._nodes for pid in _with_children(node.server.pid))
        return sum(map(cpu_seconds, pids)), backends

    def used_since(self, clocks):
        """Return the CPU seconds that the nodes and their database have used since a reading."""
        nodes_before, before = clocks
        nodes, backends = self.clocks()
        database = sum(used - before.get(pid, 0) for pid, used in backends.items())
        return nodes - nodes_before, database

    def measure(self, requests, **load):
        """Return the `Turn` of some requests. `load` has the options of `send`."""
        before = self.clocks()
        began = time.monotonic()
        bodies, latencies = zip(*self.send(requests, **load), strict=True)
        seconds = time.monotonic() - began
        return Turn(*self.used_since(before), seconds, [*latencies], [*bodies])


def require_agreement(services, requests, comparable):
    """Send requests one at a time, and exit unless all services give the same responses."""
    expected, *others = ([comparable(body) for body, _ in s.send(requests, 1)] for s in services)
    for service, responses in zip(services[1:], others, strict=True):
        for request, right, response in zip(requests, expected, responses, strict=True):
            if response != right:
                raise SystemExit(f"{service.title}, {request[:60]}: {response} instead of {right}")


def _in_turns(requests, loads):
    """Send each service its requests under its load, and return the sum of its turns."""
    turns = {service: [] for service in requests}
    for start in range(0, max(map(len, requests.values())), BATCH):
        for service, own in requests.items():
            turns[service].append(service.measure(own[start : start + BATCH], **loads[service]))
    return {
        service: Turn(*(reduce(add, field) for field in zip(*own, strict=True)))
        for service, own in turns.items()
    }


def _percentiles(turn):
    """Return p50 and p99 in milliseconds."""
    latencies = sorted(turn.latencies)
    return [1000 * latencies[len(latencies) * percent // 100] for percent in (50, 99)]


def compare(title, services, requests):
    """Print the cost of a request to each saturated service, and its ratio to that of the first."""
    turns = _in_turns(dict.fromkeys(services, requests), {service: {} for service in services})
    print()
    print_row(title, "CPU ms, server + database", "Ratio", "p50, ms", "p99, ms", header=True)
    first = turns[services[0]]
    for service, turn in turns.items():
        print_row(
            service.title,
            f"{1000 * turn.node / len(requests):.2f} + {1000 * turn.database / len(requests):.2f}",
            f"{(turn.node + turn.database) / (first.node + first.database):.2f}",
            *map(round, _percentiles(turn)),
        )


def compare_loads(services, steps):
    """Print a table for each step, with CPU time relative to the first service under each load.

    A step returns a service's requests, given the load and the bodies of the service's responses
    to the earlier steps. A service's capacity is its own throughput in that step when saturated.
    """
    results = {title: {} for title in steps}
    for load in (SATURATED, ONE_CLIENT, POISSON):
        bodies = {service: {} for service in services}
        for title, step in steps.items():
            requests = {service: step(load, bodies[service]) for service in services}
            options = {service: _options(load, results[title], service) for service in services}
            results[title][load] = _in_turns(requests, options)
            for service, turn in results[title][load].items():
                bodies[service][title] = turn.bodies
    for title, by_load in results.items():
        print()
        headings = ((f"{load}: CPU", "p50 / p99, ms") for load in LOADS)
        print_row(title, *chain(*headings), header=True)
        for service in services:
            cells = (_cells(by_load[load][service], by_load[load][services[0]]) for load in LOADS)
            print_row(service.title, *chain(*cells))


def _options(load, by_load, service):
    if load != POISSON:
        return {"clients": 1 if load == ONE_CLIENT else CLIENTS}
    saturated = by_load[SATURATED][service]
    return {"rate": len(saturated.latencies) / saturated.seconds / 3}


def _cells(turn, first):
    """Return a turn's CPU time, per request for the `first` service, and its latencies."""
    cpu = turn.node + turn.database
    shown = f"{cpu / (first.node + first.database):.2f}×"
    if turn is first:
        shown = f"{1000 * cpu / len(turn.latencies):.2f} ms"
    return shown, " / ".join(f"{ms:.1f}" if ms < 10 else f"{ms:.0f}" for ms in _percentiles(turn))
