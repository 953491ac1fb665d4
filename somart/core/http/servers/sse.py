"""Server-sent events: streams events, or a progress stream, as `text/event-stream`."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from ...base.byte_budget import Lease
from ...txn.event_hub import GAP, Event, Replay, Subscription
from ...values.json_codec import json_or_text
from ..messages.message import Response
from .application import ProgramSite
from .progress_follower import ProgressFollower
from .socket_streams import Disconnected, Duplex, send_within

_CONNECTED = b'event: connected\ndata: {"status":"connected"}\n\n'
_GAP = b"event: gap\ndata: {}\n\n"
_KEEPALIVE = b": keepalive\n\n"
_TOO_SLOW = b": dropped, the client reads too slowly\n\n"


def frame(event: Event, event_id: str) -> bytes:
    """Encode an event. A String payload is sent as it is, and any other as JSON.

    Line breaks in the payload start new data lines. In the name, they become spaces.
    """
    name = " ".join(event.name.splitlines())
    lines = json_or_text(event.payload).replace("\r\n", "\n").replace("\r", "\n").split("\n")
    data = "".join([f"data: {line}\n" for line in lines])
    return f"{_id_line(event_id)}event: {name}\n{data}\n".encode("utf-8", "replace")


def _id_line(event_id: str) -> str:
    return f"id: {event_id}\n" if event_id else ""


def chunk(data: bytes) -> bytes:
    """Encode one chunk of a chunked body."""
    return b"%x\r\n%b\r\n" % (len(data), data)


class EventStream:
    """Sends the events of the given channels, or all, until the client or the feed ends."""

    def __init__(
        self,
        site: ProgramSite,
        pipe: Duplex,
        response: Response,
        chunked: bool,
        seen: str = "",
        lease: Lease | None = None,
    ) -> None:
        self._site = site
        self._pipe = pipe
        self._lease = lease or Lease(site.budget, "")
        self._channels = response.stream or ()
        self._progress = response.progress
        self._is_authorized = response.is_authorized
        self._access = response.access
        self._admits = response.admits
        self._screen = response.screen
        self._chunked = chunked
        self._sent_at = 0.0
        self._seen = seen
        """The id of the last event that the client received before reconnecting."""

    async def run(self, head: bytes) -> None:
        """Send `head`, then the events. If the feed ends, as at shutdown, end the body cleanly."""
        if self._progress is None:
            await self._send_events(head)
        else:
            await self._send_progress(head, *self._progress)
        if self._chunked:
            await self._send_raw(b"0\r\n\r\n")

    @asynccontextmanager
    async def _connected(self, head: bytes) -> AsyncIterator[None]:
        """Send the head, and cancel the block if the client disconnects."""
        if self._access is not None:
            await self._access.begin()
        await self._send_raw(head)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch, nursery.cancel_scope)
            yield
            nursery.cancel_scope.cancel()

    async def _send_events(self, head: bytes) -> None:
        events, channels = self._site.app.events, self._channels or None
        await events.catch_up()
        with events.subscribe(channels, resumes=True) as subscription:
            history = events.history
            missed, has_gap = (
                history.since(self._seen, channels) if self._seen else Replay([], False)
            )
            # The client's id advances only once it has the notice and all that it has missed.
            position = b"" if missed else _id_line(history.last_id or "0").encode()
            async with self._connected(head):
                await self._send(_CONNECTED + position + _GAP if has_gap else position + _CONNECTED)
                while missed:  # the stream must not keep them
                    await trio.lowlevel.checkpoint()
                    await self._send_event(missed.pop(0))
                await self._pump(subscription)

    async def _send_progress(self, head: bytes, cell: str, name: str) -> None:
        app, seconds = self._site.app, self._site.limits.keepalive_seconds
        follower = ProgressFollower(app, cell, name, self._seen, self._screen)
        with app.events.subscribe(()) as until_shutdown, follower.following():
            until_shutdown.on_close = follower.end
            async with self._connected(head):
                await self._send(_CONNECTED)
                while (frames := await follower.next(seconds)) is not None:
                    if not await self._has_access(None):
                        return
                    await self._send(frames or _KEEPALIVE)

    async def _pump(self, subscription: Subscription) -> None:
        seconds = self._site.limits.keepalive_seconds
        while True:
            event = None
            try:
                with trio.move_on_at(self._sent_at + seconds):
                    event = await subscription.receive()
            except trio.EndOfChannel:
                if subscription.dropped:
                    await self._send(_TOO_SLOW)
                return
            number = None if event is None or event is GAP else event.number
            if not await self._has_access(number):
                return
            if event is None:
                await self._send(_KEEPALIVE)
            else:
                await self._send_event(event)

    async def _has_access(self, number: int | None) -> bool:
        if self._is_authorized is not None and not await self._is_authorized(number):
            return False
        return self._access is None or await self._access.holds()

    async def _send_event(self, event: Event) -> None:
        if event is GAP:
            await self._send(_GAP)
        elif self._admits is None or await self._admits(event):
            shown = event if self._screen is None else await self._screen(event)
            if shown is GAP:
                await self._send(_id_line(event.id).encode() + _GAP)
            elif shown is not None:
                await self._send(frame(event, event.id))

    async def _watch(self, scope: trio.CancelScope) -> None:
        """Cancel `scope` when the client disconnects. Anything it sends is discarded."""
        try:
            while await self._pipe.receive(4096):
                continue
        except Disconnected:
            scope.cancel()
            return
        scope.cancel()

    async def _send(self, data: bytes) -> None:
        self._sent_at = trio.current_time()
        await self._send_raw(chunk(data) if self._chunked else data)

    async def _send_raw(self, data: bytes) -> None:
        await send_within(self._pipe, data, self._lease, self._site.limits.send_seconds)
