"""Puts the rows of the databases' feeds in commit order, and passes their events to the hub.

A commit draws its id in `soma.feed` while it holds its locks, so the ids of one database are a
serial order. Rows do not become visible in that order, and a rollback leaves an id unused. A row
therefore waits until each smaller id has appeared or is known never to appear. No I/O.
"""

from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from ....core.backends.sqlite.encryption import Cipher
from ....core.storage.rows import Event as Emitted
from ....core.txn.event_hub import GAP, NOBODY, Event, EventHub
from ....core.values.json_codec import from_json, to_json

_ROW_BITS = 24
"""A row's last event has the row's id, shifted by this, as its position. The others precede it."""
_FORMAT_3 = "format 3"
"""The key of an encrypted event. A node that cannot read it sees an empty `gap` in its place."""
_CONTEXT = "#events"


class FeedRow(NamedTuple):
    """A row that was written `at` a server time.

    It became visible between the local ticks `after` and `received`. One that is not new is only
    for clients that resume.
    """

    id: int
    at: float
    events: bytes | None
    after: int
    received: int
    is_new: bool = True


class OrderedFeed:
    """The rows of one database after the id `horizon`. Those in `ready` are in their final order.

    `source` names it in event ids, and is "" until it is followed. `wake` asks for a poll.
    """

    def __init__(self, wake: Callable[[], None]) -> None:
        self.wake = wake
        self.is_down = False
        self.source = ""
        self.horizon = 0
        self.ready: deque[FeedRow] = deque()
        self.waiting: dict[int, FeedRow] = {}
        self.complete_until = 0
        """The tick before which every commit has reached `ready`."""
        self._suspects: tuple[int, set[str]] | None = None
        """An id, and the open transactions that may hold smaller ones."""

    def restart(self, source: str, horizon: int) -> None:
        self.source, self.horizon, self._suspects = source, horizon, None
        self.ready.clear()
        self.waiting.clear()

    def observe_writers(self, writers: Collection[str]) -> None:
        """Note the transactions that are writing the feed. Call this before the next poll."""
        highest, suspects = self._suspects or (max(self.waiting), set(writers))
        self._suspects = highest, suspects.intersection(writers)

    def receive(self, rows: Iterable[FeedRow], sent: int) -> None:
        """Take the result of the poll that was sent at a tick."""
        self.waiting.update((row.id, row) for row in rows if row.id > self.horizon)
        highest, suspects = self._suspects or (0, set())
        # The suspects ended before this poll, so it has seen all that they committed.
        final = 0 if suspects else highest
        for number in sorted(self.waiting):
            if number > max(self.horizon + 1, final):
                break
            self.ready.append(self.waiting.pop(number))
            self.horizon = number
        if self.horizon >= highest:
            self._suspects = None
        self.complete_until = min((row.after for row in self.waiting.values()), default=sent)


class EventOrder:
    """Merges `feeds` by their servers' times. They are read only once `is_wanted` is set."""

    def __init__(self) -> None:
        self.feeds: list[OrderedFeed] = []
        self.is_wanted = False
        self._tick = 0
        self._waiters: dict[Callable[[], None], int] = {}
        self.cipher: Cipher | None = None
        """Set if the node has the key of encrypted slots, whose values any event may carry."""
        self.has_keyless_nodes = False
        """Whether a node without the key runs, whose clients would miss encrypted events."""

    def encode(self, event: Emitted) -> str:
        """Return an event as the feed stores it."""
        plain = to_json(list(event.wire_form))
        if self.cipher is None or self.has_keyless_nodes:
            return plain
        sealed = self.cipher.seal_bytes(plain.encode("utf-8", "surrogatepass"), _CONTEXT)
        content = {"args": [{}], "rows": NOBODY, _FORMAT_3: b64encode(sealed).decode()}
        return to_json([GAP.name, content, event.wire_form[2]])

    def _decode(self, name: str, content: Any, published: bool) -> Event:
        if self.cipher is None or type(content) is list or _FORMAT_3 not in content:
            return Event.of(name, content, published)
        plain = self.cipher.open_bytes(b64decode(content[_FORMAT_3]), _CONTEXT)
        return Event.of(*from_json(plain.decode("utf-8", "surrogatepass")))

    def tick(self) -> int:
        """Return a tick that is later than all earlier ones."""
        self._tick += 1
        return self._tick

    def restart(self, hub: EventHub, feed: OrderedFeed, source: str, horizon: int) -> None:
        """Follow a feed from an id on. If it was followed before, events may have been lost."""
        if feed.source:
            hub.history.remove(feed.source)
            hub.report_gap()
        feed.restart(source, horizon)
        hub.history.advance(source, horizon << _ROW_BITS)

    def when_current(self, done: Callable[[], None]) -> Callable[[], object]:
        """Call `done` once all earlier commits are delivered. Return a function to cancel that."""
        self.is_wanted = True
        self._waiters[done] = self.tick()
        for feed in self.feeds:
            feed.wake()
        return lambda: self._waiters.pop(done, None)

    def deliver(self, hub: EventHub) -> None:
        """Pass on the rows that no unseen commit precedes."""
        while ready := [feed for feed in self.feeds if feed.ready]:
            first = min(ready, key=lambda feed: feed.ready[0].at)
            row = first.ready[0]
            lagging = [feed for feed in self._behind(row.received) if feed is not first]
            if row.events and lagging:
                for feed in lagging:
                    feed.wake()
                break
            self._show(hub, first.source, first.ready.popleft())
        held = min((row.after for feed in self.feeds for row in feed.ready), default=self._tick)
        for done, tick in self._waiters.items():
            if tick <= held and not self._behind(tick):
                done()

    def _behind(self, tick: int) -> list[OrderedFeed]:
        """Return the available feeds that may lack a commit from before a tick."""
        return [feed for feed in self.feeds if feed.complete_until < tick and not feed.is_down]

    def _show(self, hub: EventHub, source: str, row: FeedRow) -> None:
        end = row.id << _ROW_BITS
        if row.events:
            stored = from_json(row.events.decode("utf-8", "surrogatepass"))
            events = [self._decode(*event) for event in stored]
            hub.show_logged(source, enumerate(events, end - len(events) + 1), row.is_new)
        hub.history.advance(source, end)
