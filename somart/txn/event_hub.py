"""The feed of emitted and published events: bounded, and never slowed down by a reader.

Events reach subscribers after the transaction that emitted them is durable (spec 3 §8.4).
"""

from __future__ import annotations

import math
import secrets
import time
from collections import deque
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Protocol

from ..base import limits

if TYPE_CHECKING:
    import trio


@dataclass(frozen=True, slots=True)
class Event:
    """An emitted signal, or one that `publish` pushed under a computed name (`published`).

    `number` counts the events that subscribers of this node were shown, from 1 on.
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
    """An async iterator of events; ends when closed or, `dropped`, when it was too slow."""

    def __init__(self, names: frozenset[str] | None, queue: int) -> None:
        import trio

        self.names = names
        self.dropped = False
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
        """Ends the feed after the events that already wait."""
        self._send.close()

    async def __aiter__(self) -> AsyncIterator[Event]:
        async for event in self._receive:
            yield event

    async def receive(self) -> Event:
        """The next event. Raises `trio.EndOfChannel` when the feed has ended."""
        return await self._receive.receive()


class EventListener(Protocol):
    """Takes events where they are delivered, without waiting; keeps its own bounds."""

    def offer(self, event: Event) -> bool:
        """One event; the answer does not matter."""

    def close(self) -> None:
        """There are no more events."""


class EventHub:
    """Hands every event to every subscriber; one that cannot keep up is dropped with a notice."""

    def __init__(self, queue: int = limits.EVENT_QUEUE) -> None:
        self._queue = queue
        self._subscribers: dict[Subscription, None] = {}
        self._listeners: list[EventListener] = []
        self._carriers: list[EventListener] = []
        self.dropped = 0
        self._life = secrets.token_hex(4)
        self._count = 0
        self._recent: deque[Event] | None = None
        """What was shown last, for those who come back; kept once somebody may."""

    @property
    def last_id(self) -> str:
        """That of the newest event. Ids of another process mean nothing here, and are ignored."""
        return self.id_of(self._count)

    def id_of(self, number: int) -> str:
        """What a client gives back to hear of what came after an event."""
        return f"{self._life}-{number}"

    def since(self, last_id: str, names: Iterable[str] | None) -> list[Event]:
        """The events after one that a client has seen, as far as they are kept."""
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
        """A feed of the events with these names, or of all of them. `resumes`: who has it may
        come back and ask for what it has missed."""
        chosen = None if names is None else frozenset(names)
        if resumes and self._recent is None:
            self._recent = deque(maxlen=limits.EVENT_HISTORY)
        subscription = Subscription(chosen, self._queue)
        self._subscribers[subscription] = None
        try:
            yield subscription
        finally:
            self._remove(subscription)

    def attach(self, listener: EventListener, *, carries: bool = False) -> None:
        """Events go to the listener, too, from now on. `carries`: it takes them to other nodes."""
        (self._carriers if carries else self._listeners).append(listener)

    def deliver(self, events: Iterable[Event], *, agreed: bool = False) -> None:
        """Called with the events of a committed transaction, in their order. `agreed`: the other
        nodes have them, too, from the log."""
        listeners = self._listeners if agreed else self._listeners + self._carriers
        if listeners:
            events = list(events)
            for event in events:
                for listener in listeners:
                    listener.offer(event)
        self.show(events)

    def show(self, events: Iterable[Event]) -> None:
        """Events for subscribers only, such as those of other nodes."""
        if not self._subscribers and self._recent is None:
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
        """Ends all feeds."""
        for listener in self._listeners + self._carriers:
            listener.close()
        self._listeners.clear()
        self._carriers.clear()
        for subscription in list(self._subscribers):
            self._remove(subscription)

    def _remove(self, subscription: Subscription) -> None:
        self._subscribers.pop(subscription, None)
        subscription.close()
