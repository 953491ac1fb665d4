"""The feed of emitted and published events. It is bounded and never blocks on a subscriber.

Events reach subscribers only after the transaction that emitted them is durable.
"""

import math
import re
import secrets
import time
from collections import Counter, defaultdict, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, Protocol

lazy import trio

from ..base import limits
from ..base.byte_budget import ByteBudget
from ..errors import invalid_value, type_error
from ..values.memory_size import memory_size
from ..values.string_format import excerpt

EVERYONE, NOBODY = "[]", "too many"
"""Two values of `Event.rows`. The second is also for an event with too many rows."""

Channels = frozenset[str] | None
"""Some channels, or None: for an event its name, and for a listener all channels."""

FORMAT_2 = "format 2"
"""The key under which an event with channels travels between nodes (design/serving.md)."""


@dataclass(frozen=True, slots=True)
class Event:
    """An emitted signal or, if `published`, an event that `publish` sent under a computed name.

    `number` is its sequence number, from 1, among the events delivered to this node's subscribers.
    `id` lets a client resume after it. `rows` encodes the protected rows that it carries.
    `to` has the channels that its sender has named. After the monotonic time `late_at`, a
    listener's rights say too little about those that it had when the event was published.
    `size` is the memory that it takes, and is set with `number`.
    """

    name: str
    args: tuple[Any, ...]
    published: bool = False
    number: int = 0
    id: str = ""
    rows: str = ""
    to: Channels = None
    late_at: float = field(default=math.inf, compare=False)
    size: int = field(default=0, compare=False)

    @property
    def channels(self) -> frozenset[str]:
        """The channels whose listeners are offered the event."""
        return frozenset((self.name,)) if self.to is None else self.to

    def channels_among(self, chosen: Channels) -> frozenset[str]:
        """Return those of its channels that a listener has chosen."""
        return self.channels if chosen is None else self.channels & chosen

    @property
    def wire_form(self) -> tuple[str, Any, bool]:
        """The arguments of `of` on another node.

        Soma 0.9.0 accepts an event with channels only inside an empty `gap`.
        """
        args = list(self.args)
        if self.to is not None:
            event = [self.name, args, self.rows, sorted(self.to)]
            return GAP.name, {"args": [{}], "rows": NOBODY, FORMAT_2: event}, self.published
        return self.name, {"args": args, "rows": self.rows} if self.rows else args, self.published

    @classmethod
    def of(cls, name: str, content: Any, published: bool) -> Event:
        """Return the event that another node has sent."""
        if type(content) is list:
            return cls(name, tuple(content), published)
        if FORMAT_2 in content:
            name, args, rows, channels = content[FORMAT_2]
            return cls(name, tuple(args), published, rows=rows, to=frozenset(channels))
        return cls(name, tuple(content["args"]), published, rows=content["rows"])

    @property
    def payload(self) -> Any:
        """The single argument, or the List of arguments when there are none or several."""
        return self.args[0] if len(self.args) == 1 else list(self.args)


def channels_of(value: Any) -> frozenset[str]:
    """Return the channels that the value of `[to …]` names. Raises SomaError."""
    names = value if type(value) is list else [value]
    for name in names:
        if type(name) is not str:
            raise type_error(f"`to` takes a String or a List of Strings, not {excerpt(name)}")
    channels = frozenset(names)
    if len(channels) > limits.EVENT_CHANNELS:
        raise invalid_value(
            f"an event has at most {limits.EVENT_CHANNELS:,} channels, not {len(channels):,}:"
            " send it once for each part of the List, or to a channel that its listeners share"
        )
    return channels


GAP = Event("gap", ())
"""Stands for lost events in a subscription with `gaps`. Compare it by identity."""

_POSITION = re.compile(r"([0-9a-f]{8})-([0-9]{1,30})")


def _arrived(event: Event, number: int, event_id: str) -> Event:
    """Return an event as this node's subscribers get it."""
    late_at = time.monotonic() + limits.EVENT_LATE_SECONDS
    size = memory_size((event.name, event.args, event.rows, *(event.to or ())))
    return replace(event, number=number, id=event_id, late_at=late_at, size=size)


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
        self._bytes = 0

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
        self._bytes = sum(event.size for _, _, event in self._events)

    def append(self, source: str, position: int, event: Event, number: int) -> Event:
        """Retain an event that has just arrived, and return it with its number and id."""
        self.advance(source, position)
        event = _arrived(event, number, self.last_id)
        self._events.append((source, position, event))
        self._bytes += event.size
        while len(self._events) > limits.EVENT_HISTORY or self._bytes > limits.EVENT_HISTORY_BYTES:
            oldest, self._floors[oldest], forgotten = self._events.popleft()
            self._bytes -= forgotten.size
        return event

    def since(self, last_id: str, channels: Iterable[str] | None) -> Replay:
        """Return the retained events after an id, which comes from a client. They are all late."""
        parts = map(_POSITION.fullmatch, last_id.split("_"))
        seen = {part[1]: int(part[2]) for part in parts if part}
        is_complete = seen.keys() == self._positions.keys() and all(
            self._floors[source] <= at <= self._positions[source] for source, at in seen.items()
        )
        chosen = None if channels is None else frozenset(channels)
        events = [
            replace(event, late_at=-math.inf)
            for source, at, event in self._events
            if at > seen.get(source, at) and event.channels_among(chosen)
        ]
        return Replay(events, not (seen and is_complete))


class QueuedEvents:
    """Counts the events in all queues against a budget, once each, as if for one client."""

    _CLIENT = "events"

    def __init__(self, budget: ByteBudget) -> None:
        self._budget = budget
        self._queues = Counter[int]()
        """By the number of an event, how many queues have it."""

    @property
    def has_room(self) -> bool:
        return self._budget.has_room(self._CLIENT)

    def add(self, event: Event) -> None:
        if not self._queues[event.number]:
            self._budget.add(self._CLIENT, event.size)
        self._queues[event.number] += 1

    def remove(self, event: Event) -> None:
        self._queues[event.number] -= 1
        if not self._queues[event.number]:
            del self._queues[event.number]
            self._budget.add(self._CLIENT, -event.size)


class Subscription:
    """An async iterator of events. It ends when closed, or when `dropped` for being slow."""

    def __init__(self, queue: int, queued: QueuedEvents, gaps: bool = False) -> None:
        self.gaps = gaps
        self.channels: Channels = frozenset()
        """Only `EventHub.choose` changes them."""
        self.dropped = False
        self.on_close: Callable[[], None] = lambda: None
        self.backlog_bytes = 0
        self._queue = queue
        self._queued = queued
        self._behind_since: float | None = None
        self._send: trio.MemorySendChannel[Event]
        self._receive: trio.MemoryReceiveChannel[Event]
        self._send, self._receive = trio.open_memory_channel(math.inf)

    def offer(self, events: Sequence[Event]) -> bool:
        """Queue the events of one transaction; return False if the subscriber is to be dropped.

        Only the backlog of earlier transactions counts: the subscriber has had no chance to read
        these.
        """
        if self._is_too_slow():
            self.dropped = True
            return False
        try:
            for event in events:
                self._send.send_nowait(event)
                self._queued.add(event)
                self.backlog_bytes += event.size
        except trio.BrokenResourceError, trio.ClosedResourceError:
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

    def discard(self) -> None:
        """Forget the queued events."""
        for _ in range(self._send.statistics().current_buffer_used):
            self._taken(self._receive.receive_nowait())

    def __aiter__(self) -> AsyncIterator[Event]:
        return self

    async def __anext__(self) -> Event:
        return self._taken(await anext(self._receive))

    async def receive(self) -> Event:
        """Return the next event. Raises `trio.EndOfChannel` when the feed has ended."""
        return self._taken(await self._receive.receive())

    def _taken(self, event: Event) -> Event:
        self._queued.remove(event)
        self.backlog_bytes -= event.size
        return event


def _index_keys(subscription: Subscription) -> Iterable[str | None]:
    return [None] if subscription.channels is None else subscription.channels


class EventListener(Protocol):
    """A synchronous receiver of events. It must not block, and must bound its own buffers."""

    def offer(self, event: Event) -> bool:
        """Receive one event. The result is ignored."""

    def close(self) -> None:
        """Signal that there will be no more events."""


class EventHub:
    """Delivers events to the subscribers of their channels, and drops those that are too slow."""

    def __init__(self, queue: int = limits.EVENT_QUEUE) -> None:
        self._queue = queue
        self._queued = QueuedEvents(ByteBudget(limits.BUFFERED_BYTES))
        self._subscribers: dict[Subscription, None] = {}
        self._by_channel: dict[str | None, dict[Subscription, None]] = {}
        """The subscribers of each channel, and under None those of all channels."""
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

    def use_budget(self, budget: ByteBudget) -> None:
        """Count the queues of later subscribers against the budget of a server."""
        self._queued = QueuedEvents(budget)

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
        self, channels: Iterable[str] | None = None, resumes: bool = False, gaps: bool = False
    ) -> Iterator[Subscription]:
        """Subscribe to the events of these channels, or to all events.

        Set `resumes` if the client may reconnect and request the events that it missed. With that
        or with `gaps`, it receives `GAP` where events may have been lost.
        """
        self._has_resumable_clients |= resumes
        subscription = Subscription(self._queue, self._queued, resumes or gaps)
        self._subscribers[subscription] = None
        self.choose(subscription, channels)
        try:
            yield subscription
        finally:
            self._remove(subscription)
            subscription.discard()

    def choose(self, subscription: Subscription, channels: Iterable[str] | None) -> None:
        """Replace the channels of a subscription, unless it has ended. None stands for all."""
        if subscription not in self._subscribers:
            return
        for channel in _index_keys(subscription):
            del self._by_channel[channel][subscription]
            if not self._by_channel[channel]:
                del self._by_channel[channel]
        subscription.channels = None if channels is None else frozenset(channels)
        for channel in _index_keys(subscription):
            self._by_channel.setdefault(channel, {})[subscription] = None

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
            numbered = [
                _arrived(event, number, event.id)
                for number, event in enumerate(events, self._count + 1)
            ]
            self._count += len(numbered)
            self._route(numbered)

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
            self._route(numbered)

    def report_gap(self) -> None:
        """Tell the subscribers with `gaps` that events may have been lost."""
        self._offer(
            {subscription: [GAP] for subscription in self._subscribers if subscription.gaps}
        )

    def _route(self, events: Sequence[Event]) -> None:
        """Offer each event once to the subscribers of its channels, and touch no others."""
        queues: defaultdict[Subscription, list[Event]] = defaultdict(list)
        for event in (event for event in events if event.channels):
            subscribers: dict[Subscription, None] = {}
            for channel in (None, *event.channels):
                subscribers.update(self._by_channel.get(channel, {}))
            for subscription in subscribers:
                queues[subscription].append(event)
        self._offer(queues)

    def _offer(self, queues: dict[Subscription, list[Event]]) -> None:
        self._make_room()
        for subscription, events in queues.items():
            if subscription in self._subscribers and not subscription.offer(events):
                self.dropped += subscription.dropped
                self._remove(subscription)

    def _make_room(self) -> None:
        """Drop the subscribers that are furthest behind, while the budget is used up."""
        if self._queued.has_room:
            return
        behind = [x for x in self._subscribers if x.backlog_bytes > limits.LIGHT_BYTES]
        behind.sort(key=lambda subscription: subscription.backlog_bytes)
        while behind and not self._queued.has_room:
            slowest = behind.pop()
            slowest.dropped = True
            self.dropped += 1
            self._remove(slowest)
            slowest.discard()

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
        self.choose(subscription, ())
        self._subscribers.pop(subscription, None)
        subscription.close()
