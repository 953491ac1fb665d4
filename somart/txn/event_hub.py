"""The feed of emitted and published events. It is bounded and never blocks on a subscriber.

Events reach subscribers only after the transaction that emitted them is durable.
"""

from __future__ import annotations

import math
import secrets
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Protocol

from ..base import limits

if TYPE_CHECKING:
    import trio


@dataclass(frozen=True, slots=True)
class Event:
    """An emitted signal or, if `published`, an event that `publish` sent under a computed name.

    `number` is its sequence number, from 1, among the events delivered to this node's subscribers.
    """

    name: str
    args: tuple[Any, ...]
    published: bool = False
    number: int = 0

    @property
    def payload(self) -> Any:
        """The single argument, or the List of arguments when there are none or several."""
        return self.args[0] if len(self.args) == 1 else list(self.args)


class Subscription:
    """An async iterator of events. It ends when closed, or when `dropped` for being slow."""

    def __init__(self, names: frozenset[str] | None, queue: int) -> None:
        import trio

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
            events = [event for event in events if event.name in self.names]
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

    async def __aiter__(self) -> AsyncIterator[Event]:
        async for event in self._receive:
            yield event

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
        self._life = secrets.token_hex(4)
        self._count = 0
        self._recent: deque[Event] | None = None
        """Recent events for reconnecting clients, kept once a resumable subscription is made."""

    @property
    def last_number(self) -> int:
        """The number of the newest event."""
        return self._count

    @property
    def last_id(self) -> str:
        """The id of the newest event. Ids are only meaningful within this process."""
        return self.id_of(self._count)

    @property
    def has_subscribers(self) -> bool:
        """Whether `show` has any use for events."""
        return bool(self._subscribers) or self._recent is not None

    def id_of(self, number: int) -> str:
        """Return the id with which a client can resume after event `number`."""
        return f"{self._life}-{number}"

    def since(self, last_id: str, names: Iterable[str] | None) -> list[Event]:
        """Return the retained events after `last_id`, or none if another process issued it."""
        life, _, number = last_id.rpartition("-")
        if life != self._life or not number.isdecimal() or len(number) > 20:
            return []
        chosen = None if names is None else frozenset(names)
        return [
            event
            for event in self._recent or ()
            if event.number > int(number) and (chosen is None or event.name in chosen)
        ]

    @contextmanager
    def subscribe(
        self, names: Iterable[str] | None = None, resumes: bool = False
    ) -> Iterator[Subscription]:
        """Subscribe to the events with these names, or to all events.

        Set `resumes` if the client may reconnect and request the events that it missed.
        """
        chosen = None if names is None else frozenset(names)
        if resumes and self._recent is None:
            self._recent = deque(maxlen=limits.EVENT_HISTORY)
        subscription = Subscription(chosen, self._queue)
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
        self.show(events)

    def show(self, events: Iterable[Event]) -> None:
        """Deliver events to subscribers but not to listeners, as for events from other nodes."""
        if not self.has_subscribers:
            return
        numbered = [replace(e, number=n) for n, e in enumerate(events, self._count + 1)]
        self._count += len(numbered)
        if self._recent is not None:
            self._recent.extend(numbered)
        for subscription in list(self._subscribers):
            if not subscription.offer(numbered):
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
