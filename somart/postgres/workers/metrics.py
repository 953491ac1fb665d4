"""Combines the metrics of all workers in the one that is scraped.

Each worker has an inbox. A request is a socket sent to it, on which it writes its metrics. Every
series gets a `worker` label, because a sum would fall whenever one worker is replaced.
"""

import json
import socket
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import trio

from ...core.base.metrics import GAUGE, MetricFamily, MetricSample
from .channel import HTTP, next_streams, send_socket, socket_pair, stream_of

RESPONSE_SECONDS = 2.0
"""How long a scrape waits for a worker that is busy or being replaced."""

Source = Callable[[], Awaitable[list[MetricFamily]]]


class MetricsExchange:
    """`inbox` is this worker's own, and `peers` lead to those of all workers, in order."""

    def __init__(self, inbox: socket.socket, peers: Sequence[socket.socket]) -> None:
        self._inbox = inbox
        self._peers = peers

    async def serve(self, source: Source) -> None:
        """Respond to the requests for this worker's metrics."""

        async def respond(stream: trio.SocketStream) -> None:
            async with stream:
                with suppress(trio.BrokenResourceError), trio.move_on_after(RESPONSE_SECONDS):
                    families = [(*one[:3], list(one.samples)) for one in await source()]
                    await stream.send_all(json.dumps(families).encode())

        async with trio.open_nursery() as nursery:
            while received := await next_streams(self._inbox, 1):
                nursery.start_soon(respond, received[HTTP][0])

    async def combined(self) -> list[MetricFamily]:
        """Return the metrics of all workers that respond in time."""
        responses: dict[int, list[MetricFamily]] = {}

        async def fetch(number: int, peer: socket.socket) -> None:
            with suppress(OSError, ValueError, trio.BrokenResourceError):  # shown as not up
                responses[number] = await _request(peer)

        with trio.move_on_after(RESPONSE_SECONDS):
            async with trio.open_nursery() as nursery:
                for number, peer in enumerate(self._peers, 1):
                    nursery.start_soon(fetch, number, peer)
        merged: dict[tuple[str, str, str], list[MetricSample]] = {}
        for number in range(1, len(self._peers) + 1):
            text = "Whether the worker has contributed to these metrics."
            up = MetricFamily("soma_worker_up", GAUGE, text, [MetricSample(number in responses)])
            for family in (up, *responses.get(number, ())):
                merged.setdefault(family[:3], []).extend(
                    MetricSample(value, {**labels, "worker": str(number)}, ending)
                    for value, labels, ending in family.samples
                )
        return [MetricFamily(*head, samples) for head, samples in merged.items()]


async def _request(peer: socket.socket) -> list[MetricFamily]:
    ours, theirs = socket_pair()
    with theirs:
        send_socket(peer, HTTP, theirs)  # if this fails, the response is empty and so invalid
    async with stream_of(ours) as stream:
        response = b"".join([part async for part in stream])
    return [MetricFamily(*family) for family in json.loads(response)]
