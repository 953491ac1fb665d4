"""Anti-entropy: two nodes find out where they differ, and exchange just that (decision 012, 7).

One side asks, step by step, and keeps what it needs for that in a `SyncSession`; the other side
(`anti_entropy_responder.py`) answers each message from what it holds, and remembers nothing. So any
message may be lost or come twice: the asking side repeats its step, and merging is idempotent.
Roots are compared first, then groups of segments, segments, keys with versions; then entries go
both ways, in pages.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol

from ...protocols.conflict_resolution import join_vectors
from ...protocols.wire.messages import (
    Message,
    Settled,
    SyncDiffers,
    SyncDone,
    SyncEntries,
    SyncRequest,
    SyncSummary,
    VectorWire,
    VersionWire,
    Write,
    size_of,
)
from ...protocols.wire.ring_hash import segment_of
from ...protocols.wire.timer_queue import ScheduledAction
from .context import ReplicationContext
from .quarantine import Quarantine, outside_groups
from .segment_digests import GROUP, SegmentDigests, lacks

TABLES, GROUPS, SEGMENTS, KEYS = range(4)
"""Levels of `SyncRequest`."""

TRIES = 4
"""How often a step is sent before the comparison is given up."""

KEYS_MOST = 2_048
"""Keys in one message."""

Confirmed = dict[int, int]
"""By segment the digest of what this node held when the peer showed that it has all of it."""

OnSegments = Callable[[str, Confirmed, list[int]], None]
"""Called with each group of segments of a table that has been compared and exchanged, and with
those among them of which the peer does not have all."""

OnEnd = Callable[[bool], None]
"""Called with whether the whole comparison succeeded."""


class SyncHost(Protocol):
    """This node, as its comparisons see it (`anti_entropy_sessions.py`)."""

    def vector(self) -> VectorWire:
        """By origin the last batch whose effects the entries here may show."""

    def accept(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merges entries that came with the peer's vector, to be shown at once. False if they must
        not be applied (causal)."""

    def take(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merges entries that are not shown yet, whatever the peer had seen. False if they are
        refused."""

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        """The peer may have forgotten deletions that were made in these segments up to these
        times."""

    def closed(self, peer: str) -> None:
        """The comparison with a peer is over."""


def page(context: ReplicationContext, table: str, keys: list[str]) -> tuple[list[Write], int]:
    """The writes of as many of these keys as one message carries, and the number of those keys."""
    writes: list[Write] = []
    size = 0
    for count, key in enumerate(keys):
        for write in context.replica.writes_of(table, [key]):
            size += size_of(write)
            if writes and size > context.config.page_bytes:
                return writes, count
            writes.append(write)
    return writes, len(keys)


class SyncSession:
    """The asking side of one comparison with a peer.

    `push`: this node sends entries that the peer lacks; `pull`: it fetches those that it lacks
    itself. A comparison with an `aside` is about segments that this node does not serve yet: it
    takes all entries that come, and what lies aside counts as held and is taken back where the peer
    has the same. With `orphans` it only finds out which entries aside exist nowhere else: those
    that the peer has may be dropped. One of the `compare` methods begins it.
    """

    def __init__(
        self,
        context: ReplicationContext,
        peer: str,
        home: SyncHost,
        *,
        push: bool,
        pull: bool,
        aside: Quarantine | None,
        orphans: bool,
    ) -> None:
        self._context = context
        self._aside = aside
        self._held = context.replica.digests if aside is None else aside.digests
        self._digests = SegmentDigests(context, self._held)
        self._home = home
        self._accept = home.accept if aside is None else home.take
        self.peer = peer
        self.push = push
        self.pull = pull
        self._orphans = orphans
        self.needs_serving = False
        """The comparison ends in vain if the peer does not serve yet, since it may lack entries
        itself."""
        self.begun = context.clock.monotonic()
        self.first_has: VectorWire | None = None
        """What the peer had certainly seen when it gave its first answer."""
        self.ring = 0
        """The fingerprint of the members that the peer knows."""
        self.undecided = False
        """Whether the peer may still take back from aside some segments that it does not hold
        now."""
        self.released: VectorWire = {}
        """By origin a batch number: of later batches the peer still has all entries."""
        self.received = 0
        self.sent = 0
        self._on_segments: OnSegments | None = None
        self._on_end: OnEnd | None = None
        self._awaits: Callable[[str, int], bool] | None = None
        self._parts: list[tuple[str, list[int]]] = []
        self._over = False
        self._tables: list[str] = []
        self._table = ""
        self._segments: list[int] = []
        self._page: Confirmed = {}
        self._lacking: list[int] = []
        self._to_send: list[str] = []
        self._wanted: list[str] = []
        self._carried = 0
        self._request = 0
        self._message: Message | None = None
        self._tries = 0
        self._timer: ScheduledAction | None = None

    # --- beginning and end -----------------------------------------------------------------------

    def compare(self, tables: Iterable[str], on_end: OnEnd, settled: Settled | None) -> None:
        """Compares all segments of these tables that both nodes own. What this node has `settled`
        (`tombstone_gc.py`) is told with the first question."""
        self._on_end = on_end
        roots = [(table, self._digests.root(self.peer, table)) for table in tables]
        self._ask(SyncRequest(self._next_request_id(), TABLES, roots, settled=settled))

    def compare_all(
        self,
        tables: Iterable[str],
        parts: list[tuple[str, list[int]]],
        awaits: Callable[[str, int], bool],
        on_segments: OnSegments,
        on_end: OnEnd,
    ) -> None:
        """Compares tables, and then the segments of other tables in `parts`, whoever owns them.
        `awaits` says whether this node lacks a segment. For others it need not wait until the peer
        has decided: the peer may be waiting for this node."""
        self._parts, self._awaits, self._on_segments = parts, awaits, on_segments
        self.compare(tables, on_end, None)

    def compare_segments(
        self, table: str, segments: Iterable[int], on_segments: OnSegments, on_end: OnEnd | None
    ) -> None:
        """Compares these segments of one table, whoever owns them."""
        self._on_segments, self._on_end = on_segments, on_end
        self._table = table
        self._segments = sorted(segments)
        self._next_page()

    def end(self, ok: bool) -> None:
        """Ends the comparison: nothing more is sent for it, and answers are ignored."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._over:
            return
        self._over = True
        self._message = None
        self._request = 0
        self._home.closed(self.peer)
        if self._on_end is not None:
            self._on_end(ok)

    def _next_request_id(self) -> int:
        self._request = self._context.number()
        return self._request

    def _ask(self, message: Message) -> None:
        self._message = message
        self._tries = 0
        self._send()

    def _send(self) -> None:
        assert self._message is not None
        if self._timer is not None:
            self._timer.cancel()
        self._tries += 1
        if self._tries > TRIES or self.peer not in self._context.linked:
            self.end(False)
            return
        self._context.send(self.peer, self._message, self._on_store_failed)
        delay = self._context.config.resend_ms * 2**self._tries
        self._timer = self._context.later(delay, self._send)

    def _on_store_failed(self) -> None:
        """The entries that the message was to carry could not be stored here, so it was never
        sent."""
        self.end(False)

    # --- answers ---------------------------------------------------------------------------------

    def answer(self, message: SyncDiffers | SyncSummary | SyncDone) -> None:
        """Takes the peer's answer to the step that is under way. Answers to earlier steps are
        ignored."""
        if message.request != self._request or self._message is None:
            return
        self.released = join_vectors(self.released, message.released)
        if isinstance(message, SyncDiffers):
            if self.first_has is None:
                self.first_has = message.has
            self.ring = message.ring
            self._on_differs(message)
        elif isinstance(message, SyncSummary):
            self._on_summary(message)
        else:
            self._on_exchanged(message)

    def _on_differs(self, message: SyncDiffers) -> None:
        assert isinstance(self._message, SyncRequest)
        if (self.needs_serving and not message.serving) or not self._reinstate_equal(message):
            self.end(False)
        elif self._message.level == TABLES:
            known = self._context.replica.placements
            self._tables = [table for table in message.tables if table in known]
            self._next_table()
        elif self._message.level == GROUPS:
            digests = self._digests.within(self.peer, self._table, message.numbers)
            self._ask(self._request_for(SEGMENTS, message.numbers, digests))
        else:
            self._segments = list(message.numbers)
            self._next_page()

    def _next_table(self) -> None:
        if not self._tables:
            if self._parts:
                self._table, self._segments = self._parts.pop()
                self._next_page()
            else:
                self.end(True)
            return
        self._table = self._tables.pop()
        digests = self._digests.groups(self.peer, self._table)
        self._ask(self._request_for(GROUPS, [], digests))

    def _request_for(self, level: int, within: list[int], digests: dict[int, int]) -> SyncRequest:
        listed = list(digests.items())
        return SyncRequest(self._next_request_id(), level, [], self._table, within, listed)

    def _next_page(self) -> None:
        held = self._held(self._table)
        if not self.pull:  # what has gone meanwhile need not be shown, and would be sent back whole
            self._segments = [s for s in self._segments if s in held]
        if not self._segments:
            self._next_table()
            return
        digests = {s: held.get(s, 0) for s in self._segments}
        stated = {s: digest for s, digest in digests.items() if digest}
        self._page = digests
        self._ask(self._request_for(KEYS, self._segments, stated))

    def _on_summary(self, message: SyncSummary) -> None:
        done = self._segments[: message.through]
        if not done:
            self.end(False)
            return
        if message.writes and not self._accept_writes(message.writes, message.seen):
            return
        if self._aside is not None and not self._orphans:
            self._home.inherit_gc_horizon(message.table, message.collected)
        if not self._reinstate(message):
            self.end(False)
            return
        self._segments = self._segments[message.through :]
        self._page = {s: self._page[s] for s in done}
        self._lacking = message.lacking
        undecided = frozenset(message.undecided)
        if self._awaits is not None:
            undecided = frozenset(s for s in undecided if self._awaits(message.table, s))
        if undecided and self._aside is not None:  # who has something, too, need not wait
            undecided = undecided.difference(self._aside.segments(message.table))
        self.undecided = self.undecided or bool(undecided)
        self._page = {s: digest for s, digest in self._page.items() if s not in undecided}
        theirs = dict(message.keys)
        theirs.update((write.key, write.version) for write in message.writes)
        self._diff_entries(message.differing, theirs)
        self._exchange()

    def _reinstate_equal(self, message: SyncDiffers) -> bool:
        """Takes back what lies aside in tables, groups or segments that are the same there."""
        aside, asked = self._aside, self._message
        if aside is None or not aside:
            return True
        assert isinstance(asked, SyncRequest)
        if asked.level == TABLES:
            equal = {table for table, _ in asked.tables}.difference(message.tables)
            found = [w for table in sorted(equal) for w in aside.equal(table, lambda _: True)]
        elif asked.level == GROUPS:
            found = list(aside.equal(asked.table, outside_groups(message.numbers)))
        else:
            groups, numbers = frozenset(asked.within), frozenset(message.numbers)
            found = list(
                aside.equal(asked.table, lambda s: s // GROUP in groups and s not in numbers)
            )
        return self._accept_all(found, message.seen)

    def _reinstate(self, message: SyncSummary) -> bool:
        """Takes back what lies aside in segments that are the same there, and keys that the peer
        has under the same version."""
        aside = self._aside
        if aside is None or not aside:
            return True
        theirs = dict(message.keys)
        equal = frozenset(self._segments[: message.through]).difference(message.differing)
        found = list(aside.equal(message.table, equal.__contains__))
        found += aside.take_matching(message.table, theirs)
        if not self._orphans and not self._accept_all(found, message.seen):
            return False
        survivors: list[Write] = []
        if self._context.replica.copies(message.table) is not None:
            collected = dict(message.collected)
            for segment in frozenset(message.differing).difference(message.lacking):
                survivors += aside.take_surviving(message.table, segment, collected.get(segment, 0))
        return self._accept_all(survivors, join_vectors(message.seen, aside.seen))

    def _accept_all(self, writes: list[Write], seen: VectorWire) -> bool:
        """Accepts the writes in commits of bounded size."""
        pages = range(0, len(writes), KEYS_MOST)
        return all(self._accept(writes[first : first + KEYS_MOST], seen) for first in pages)

    def _diff_entries(self, segments: list[int], theirs: dict[str, VersionWire]) -> None:
        """Finds out which entries go which way."""
        replica = self._context.replica
        digests = replica.digests(self._table)
        mine: dict[str, VersionWire] = {}
        for segment in segments:
            if segment in self._page:
                self._page[segment] = digests.get(segment, 0)
                mine.update(replica.summary(self._table, segment))
        self._to_send = []
        if self.push:
            self._to_send = [key for key, v in mine.items() if lacks(theirs.get(key), v)]
        self._wanted = []
        if self.pull:
            self._wanted = [key for key, v in theirs.items() if lacks(mine.get(key), v)]

    def _exchange(self) -> None:
        if not self._to_send and not self._wanted:
            if self._on_segments is not None:
                self._on_segments(self._table, self._page, self._lacking)
            if not self._over:
                self._next_page()
            return
        keys = self._to_send[:KEYS_MOST]
        writes, self._carried = page(self._context, self._table, keys)
        wanted = self._wanted[:KEYS_MOST]
        self.sent += len(writes)
        self._ask(
            SyncEntries(self._next_request_id(), writes, self._table, wanted, self._home.vector())
        )

    def _on_exchanged(self, message: SyncDone) -> None:
        assert isinstance(self._message, SyncEntries)
        if message.writes and not self._accept_writes(message.writes, message.seen):
            return
        self._to_send = self._to_send[self._carried :]
        came = {write.key for write in message.writes}
        asked = len(self._message.wanted)
        if came:
            self._wanted = [key for key in self._wanted if key not in came]
        else:
            forgotten = self._wanted[:asked]  # there, in the meantime
            self._lacking = sorted({*self._lacking, *map(segment_of, forgotten)})
            self._wanted = self._wanted[asked:]
        self._exchange()

    def _accept_writes(self, writes: list[Write], seen: VectorWire) -> bool:
        self.received += len(writes)
        if self._accept(writes, seen):
            return True
        self.end(False)
        return False


Begin = Callable[[str, bool, bool], SyncSession | None]
"""A comparison with a peer (push, pull), or None when there is one under way."""
