"""The feed of emitted and published events. It is bounded and never blocks on a subscriber.

Events reach subscribers only after the transaction that emitted them is durable.
"""

from __future__ import annotations

import math
import re
import secrets
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from ..base import limits

if TYPE_CHECKING:
    import trio


@dataclass(frozen=True, slots=True)
class Event:
    """An emitted signal or, if `published`, an event that `publish` sent under a computed name.

    `number` is its sequence number, from 1, among the events delivered to this node's subscribers.
    `id` lets a client resume after it. `rows` encodes the protected rows that it carries.
    """

    name: str
    args: tuple[Any, ...]
    published: bool = False
    number: int = 0
    id: str = ""
    rows: str = ""

    @property
    def content(self) -> Any:
        """What other nodes need besides the name. Versions without policies only show a List."""
        return {"args": list(self.args), "rows": self.rows} if self.rows else list(self.args)

    @classmethod
    def of(cls, name: str, content: Any, published: bool) -> Event:
        """Return the event that another node has sent."""
        if type(content) is list:
            return cls(name, tuple(content), published)
        return cls(name, tuple(content["args"]), published, rows=content["rows"])

    @property
    def payload(self) -> Any:
        """The single argument, or the List of arguments when there are none or several."""
        return self.args[0] if len(self.args) == 1 else list(self.args)


EVERYONE, NOBODY = "[]", "too many"
"""Two values of `Event.rows`. Version 0.3 knows the second for an event with too many rows."""

GAP = Event("gap", ())
"""Stands for lost events in a subscription with `gaps`. Compare it by identity."""

_POSITION = re.compile(r"([0-9a-f]{8})-([0-9]{1,30})")


class Replay(NamedTuple):
    """The `events` that a client has missed. `has_gap` means that there may have been others."""

    events: list[Event]
    has_gap: bool


class EventHistory:
    """Recent events, for clients that reconnect.

    Each event has a position in a source, which is this process or a database. An id lists the
    positions reached in all sources, so it is valid on every node that follows the same ones.
    """

    def __init__(self) -> None:
        self._positions: dict[str, int] = {}
        self._floors: dict[str, int] = {}
        """By source, the position after which all events are retained."""
        self._events: deque[tuple[str, int, Event]] = deque()

    @property
    def last_id(self) -> str:
        return "_".join([f"{source}-{at}" for source, at in self._positions.items()])

    def advance(self, source: str, position: int) -> None:
        """Record that a source has been read up to a position. The first one is its start."""
        self._floors.setdefault(source, position)
        self._positions[source] = position

    def remove(self, source: str) -> None:
        """Forget a source and its events."""
        self._floors.pop(source, None)
        self._positions.pop(source, None)
        self._events = deque(one for one in self._events if one[0] != source)

    def append(self, source: str, position: int, event: Event, number: int) -> Event:
        """Retain an event, and return it with its number and id."""
        self.advance(source, position)
        event = replace(event, number=number, id=self.last_id)
        self._events.append((source, position, event))
        if len(self._events) > limits.EVENT_HISTORY:
            oldest, self._floors[oldest], _ = self._events.popleft()
        return event

    def since(self, last_id: str, names: Iterable[str] | None) -> Replay:
        """Return the retained events after an id, which comes from a client."""
        parts = map(_POSITION.fullmatch, last_id.split("_"))
        seen = {part[1]: int(part[2]) for part in parts if part}
        is_complete = seen.keys() == self._positions.keys() and all(
            self._floors[source] <= at <= self._positions[source] for source, at in seen.items()
        )
        chosen = None if names is None else frozenset(names)
        events = [
            event
            for source, at, event in self._events
            if at > seen.get(source, at) and (chosen is None or event.name in chosen)
        ]
        return Replay(events, not (seen and is_complete))


class Subscription:
    """An async iterator of events. It ends when closed, or when `dropped` for being slow."""

    def __init__(self, names: frozenset[str] | None, queue: int, gaps: bool = False) -> None:
        import trio

        self.gaps = gaps
        self.names = names
        self.dropped = False
        self.on_close: Callable[[], None] = lambda: None
        self._queue = queue
        self._behind_since: float | None = None
        self._send: trio.MemorySendChannel[Event]
        self._receive: trio.MemoryReceiveChannel[Event]
        self._send, self._receive = trio.open_memory_channel(math.inf)

    def offer(self, events: Sequence[Event]) -> bool:
        """Queue the events of one transaction; return False if the subscriber is to be dropped.

        Only the backlog of earlier transactions counts: the subscriber has had no chance to read
        these.
        """
        import trio

        if self.names is not None:
            events = [event for event in events if event.name in self.names or event is GAP]
        if events and self._is_too_slow():
            self.dropped = True
            return False
        try:
            for event in events:
                self._send.send_nowait(event)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            return False
        return True

    def _is_too_slow(self) -> bool:
        backlog, now = self._send.statistics().current_buffer_used, time.monotonic()
        if backlog <= limits.EVENT_BACKLOG:
            self._behind_since = None
        elif self._behind_since is None:
            self._behind_since = now
        elif now - self._behind_since > limits.EVENT_BACKLOG_SECONDS:
            return True
        return backlog >= self._queue

    def close(self) -> None:
        """End the feed after the events that are already queued."""
        self._send.close()
        self.on_close()

    def __aiter__(self) -> AsyncIterator[Event]:
        return aiter(self._receive)

    async def receive(self) -> Event:
        """Return the next event. Raises `trio.EndOfChannel` when the feed has ended."""
        return await self._receive.receive()


class EventListener(Protocol):
    """A synchronous receiver of events. It must not block, and must bound its own buffers."""

    def offer(self, event: Event) -> bool:
        """Receive one event. The result is ignored."""

    def close(self) -> None:
        """Signal that there will be no more events."""


class EventHub:
    """Delivers events to all subscribers. One that cannot keep up is notified and dropped."""

    def __init__(self, queue: int = limits.EVENT_QUEUE) -> None:
        self._queue = queue
        self._subscribers: dict[Subscription, None] = {}
        self._listeners: list[EventListener] = []
        self._carriers: list[EventListener] = []
        self.dropped = 0
        self.urgent = 0
        """The number of `urgently` blocks. A store that polls other nodes then does so faster."""
        self.on_urgent: Callable[[], None] = lambda: None
        self._process = secrets.token_hex(4)
        self._count = 0
        self._has_resumable_clients = False
        self._catch_up: Callable[[], Awaitable[None]] | None = None
        self.history = EventHistory()
        self.history.advance(self._process, 0)

    @property
    def last_number(self) -> int:
        """The number of the newest event."""
        return self._count

    @property
    def has_subscribers(self) -> bool:
        return bool(self._subscribers)

    def use_shared_log(self, catch_up: Callable[[], Awaitable[None]]) -> None:
        """Let a store pass all events to `show_logged`, including those of this node."""
        self._catch_up = catch_up
        self.history.remove(self._process)

    async def catch_up(self) -> None:
        """Wait for the events committed so far, so that a new subscriber starts after them."""
        if self._catch_up is not None:
            await self._catch_up()

    @contextmanager
    def subscribe(
        self, names: Iterable[str] | None = None, resumes: bool = False, gaps: bool = False
    ) -> Iterator[Subscription]:
        """Subscribe to the events with these names, or to all events.

        Set `resumes` if the client may reconnect and request the events that it missed. With that
        or with `gaps`, it receives `GAP` where events may have been lost.
        """
        chosen = None if names is None else frozenset(names)
        self._has_resumable_clients |= resumes
        subscription = Subscription(chosen, self._queue, resumes or gaps)
        self._subscribers[subscription] = None
        try:
            yield subscription
        finally:
            self._remove(subscription)

    @contextmanager
    def urgently(self) -> Iterator[None]:
        """Ask for the changes of other nodes with the least delay, during the block."""
        self.urgent += 1
        if self.urgent == 1:
            self.on_urgent()
        try:
            yield
        finally:
            self.urgent -= 1

    def attach(self, listener: EventListener, *, carries: bool = False) -> None:
        """Add a listener. Set `carries` if it forwards events to other nodes."""
        (self._carriers if carries else self._listeners).append(listener)

    def deliver(self, events: Iterable[Event], *, agreed: bool = False) -> None:
        """Deliver the events of a committed transaction, in order.

        If `agreed`, other nodes get them from the Raft log, so they are not forwarded.
        """
        listeners = self._listeners if agreed else self._listeners + self._carriers
        if listeners:
            events = list(events)
            for event in events:
                for listener in listeners:
                    listener.offer(event)
        if self._catch_up is None:
            self.show(events)

    def show(self, events: Iterable[Event]) -> None:
        """Deliver events to subscribers but not to listeners, as for events from other nodes."""
        if self._has_resumable_clients and self._catch_up is None:
            self.show_logged(self._process, enumerate(events, self._count + 1))
        elif self._subscribers:
            numbered = [replace(e, number=n) for n, e in enumerate(events, self._count + 1)]
            self._count += len(numbered)
            self._offer(numbered, self._subscribers)

    def show_logged(
        self, source: str, events: Iterable[tuple[int, Event]], is_new: bool = True
    ) -> None:
        """Retain events with their positions in a source, and deliver them if they are new."""
        numbered = [
            self.history.append(source, position, event, number)
            for number, (position, event) in enumerate(events, self._count + 1)
        ]
        self._count += len(numbered)
        if is_new:
            self._offer(numbered, self._subscribers)

    def report_gap(self) -> None:
        """Tell the subscribers with `gaps` that events may have been lost."""
        self._offer([GAP], [one for one in self._subscribers if one.gaps])

    def _offer(self, events: Sequence[Event], subscriptions: Iterable[Subscription]) -> None:
        for subscription in list(subscriptions):
            if not subscription.offer(events):
                self.dropped += subscription.dropped
                self._remove(subscription)

    def close(self) -> None:
        """Close all listeners and subscriptions."""
        for listener in self._listeners + self._carriers:
            listener.close()
        self._listeners.clear()
        self._carriers.clear()
        self.end_subscriptions()

    def end_subscriptions(self) -> None:
        """End the feeds of this node's clients. Events still reach the other nodes."""
        for subscription in list(self._subscribers):
            self._remove(subscription)

    def _remove(self, subscription: Subscription) -> None:
        self._subscribers.pop(subscription, None)
        subscription.close()
