"""Closed-loop HTTP clients without think times, and the statistics that they collect."""

import asyncio
import json
import re
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field

RETRY_SECONDS = 30
"""How long after the end of a run a rejected request is still retried."""

REQUEST = (
    b"POST /%s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
    b"Content-Length: %d\r\n\r\n%s"
)


@dataclass
class Results:
    """What the clients of one run observed."""

    latencies: dict = field(default_factory=lambda: defaultdict(list))
    """Seconds for each completed transaction, including retries, by kind."""
    runs: Counter = field(default_factory=Counter)
    """The sum of the `Runs` response headers, by kind. Only the opponent sends them."""
    rejected: Counter = field(default_factory=Counter)
    """Responses with 409 or 503, by status and kind."""
    errors: Counter = field(default_factory=Counter)
    by_port: Counter = field(default_factory=Counter)
    rolled_back: int = 0
    orders: int = 0
    paid: int = 0
    delivered: int = 0
    indefinite: int = 0


async def _send(connection, kind, body, end, results):
    """Send a request until it is not rejected, and return the status and the response body."""
    reader, writer = connection
    while True:
        writer.write(REQUEST % (kind.encode(), len(body), body))
        head = (await reader.readuntil(b"\r\n\r\n")).lower()
        response = await reader.readexactly(int(re.search(rb"content-length: (\d+)", head)[1]))
        status = int(head[9:12])
        if runs := re.search(rb"\nruns: (\d+)", head):
            results.runs[kind] += int(runs[1])
        if status not in (409, 503):
            return status, response
        results.rejected[status, kind] += 1
        if time.monotonic() > end + RETRY_SECONDS:
            return status, response
        await asyncio.sleep(0.05 if status == 503 else 0)


async def _client(terminal, port, mix, end, results):
    connection = await asyncio.open_connection("127.0.0.1", port)
    kinds, weights = list(mix), list(mix.values())
    while (began := time.monotonic()) < end:
        kind = terminal.rng.choices(kinds, weights)[0]
        arguments = getattr(terminal, kind)()
        body = json.dumps(arguments).encode()
        status, response = await _send(connection, kind, body, end, results)
        invalid = kind == "new_order" and arguments["lines"][-1]["item"] > terminal.options.items
        if status == 404 and invalid:
            results.rolled_back += 1
        elif status != 200:
            results.errors[f"{kind} {status} {response[:160].decode(errors='replace')}"] += 1
            results.indefinite += status == 504
            continue
        elif kind == "new_order":
            results.orders += 1
        elif kind == "payment":
            results.paid += arguments["amount"]
        elif kind == "delivery":
            delivered = len(json.loads(response)["delivered"])
            results.delivered += delivered
            if len(mix) == 1 and not delivered:  # no more orders will arrive
                break
        results.latencies[kind].append(time.monotonic() - began)
        results.by_port[port] += 1
    connection[1].close()


def _port_of(number, terminal, ports, route):
    if route == "spread":  # every node has clients of every warehouse
        return ports[(number // terminal.options.warehouses + terminal.w - 1) % len(ports)]
    return ports[(terminal.w - 1) % len(ports) if route == "home" else 0]


def drive(terminals, ports, route, mix, seconds):
    """Run one client for each terminal for `seconds`, and return their `Results`."""
    results, end = Results(), time.monotonic() + seconds

    async def run_all():
        await asyncio.gather(
            *(
                _client(terminal, _port_of(number, terminal, ports, route), mix, end, results)
                for number, terminal in enumerate(terminals)
            )
        )

    asyncio.run(run_all())
    return results
