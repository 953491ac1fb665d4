"""Anti-entropy: two replicas find their differences and exchange only those (design/replicas.md).

The initiator keeps its state in a `SyncSession` and sends one request at a time. The responder
(`anti_entropy_responder.py`) is stateless. Any message may be lost or duplicated, since the
initiator retries and merging is idempotent.

The comparison descends a hash tree: table roots, segment groups, segments, and keys with their
versions. The differing entries are then exchanged in pages.

For example, if two nodes differ in one key of segment 130, they find the table, then group 2
(segments 128-191), then segment 130, list the keys of that segment alone, and transfer one entry.
"""

from collections.abc import Callable, Iterable
from typing import Protocol

from ...core.protocols.conflict_resolution import join_vectors
from ...core.protocols.ring_hash import segment_of
from ...core.protocols.wire.messages import (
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
from ..timer_queue import ScheduledAction
from .context import ReplicationContext
from .quarantine import Quarantine, outside_groups
from .segment_digests import GROUP, SegmentDigests, lacks

TABLES, GROUPS, SEGMENTS, KEYS = range(4)
"""The levels of a `SyncRequest`."""

MAX_ATTEMPTS = 4
"""The number of attempts per request before the session fails."""

MAX_KEYS_PER_MESSAGE = 2_048
"""The maximum number of keys per message."""

Confirmed = dict[int, int]
"""Per segment, the local digest at the time the peer confirmed having all its entries."""

OnSegments = Callable[[str, Confirmed, list[int]], None]
"""Called with each page of synced segments, and with those that the peer holds incompletely."""

OnEnd = Callable[[bool], None]
"""Called with whether the session succeeded."""


class SyncHost(Protocol):
    """The local operations that a `SyncSession` needs (see `anti_entropy_sessions.py`)."""

    def vector(self) -> VectorWire:
        """Return, per origin, the last batch whose effects the local entries may reflect."""

    def accept(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merge entries and make them visible. Return False if causality forbids it.

        `seen` is the sender's version vector.
        """

    def take(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merge entries that are not served yet, whatever `seen` is. Return False if rejected."""

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        """Record that the peer may have purged tombstones in these segments up to these times."""

    def closed(self, peer: str) -> None:
        """Handle the end of the session with `peer`."""


def page(context: ReplicationContext, table: str, keys: list[str]) -> tuple[list[Write], int]:
    """Return the writes for as many leading `keys` as fit in one message, and that key count."""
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
    """The initiating side of an anti-entropy session. Start it with a `compare` method.

    With `push` it sends the entries that the peer lacks, and with `pull` it fetches those that this
    node lacks.

    A session with a quarantine (`quarantine`) covers segments that this node does not serve yet. It
    merges every entry it receives, counts quarantined entries as held, and reinstates those that
    the peer also has. With `orphans`, it only determines which quarantined entries exist nowhere
    else, and the others may be dropped.
    """

    def __init__(
        self,
        context: ReplicationContext,
        peer: str,
        host: SyncHost,
        *,
        push: bool,
        pull: bool,
        quarantine: Quarantine | None,
        orphans: bool,
    ) -> None:
        self._context = context
        self._quarantine = quarantine
        self._local_digests = context.replica.digests if quarantine is None else quarantine.digests
        self._digests = SegmentDigests(context, self._local_digests)
        self._host = host
        self._accept = host.accept if quarantine is None else host.take
        self.peer = peer
        self.push = push
        self.pull = pull
        self._orphans = orphans
        self.needs_serving = False
        """Whether to fail if the peer is not serving yet, since it may lack entries itself."""
        self.started_at = context.clock.monotonic()
        self.peer_vector: VectorWire | None = None
        """The batches that the peer had fully received at its first response."""
        self.ring = 0
        """The peer's ring fingerprint."""
        self.undecided = False
        """Whether the peer may still reinstate quarantined segments that it does not hold now."""
        self.released: VectorWire = {}
        """Per origin, the batch number after which the peer still has all entries."""
        self.received = 0
        self.sent = 0
        self._on_segments: OnSegments | None = None
        self._on_end: OnEnd | None = None
        self._awaits: Callable[[str, int], bool] | None = None
        self._parts: list[tuple[str, list[int]]] = []
        """The (table, segments) pairs to sync after the tables."""
        self._ended = False
        self._tables: list[str] = []
        """The tables whose roots differ and that are still to be compared."""
        self._table = ""
        self._segments: list[int] = []
        """The segments of the current table that are still to be compared."""
        self._page: Confirmed = {}
        self._lacking: list[int] = []
        """The segments of the current page that the peer holds incompletely."""
        self._to_send: list[str] = []
        self._wanted: list[str] = []
        self._keys_in_flight = 0
        self._request = 0
        self._message: Message | None = None
        """The request that awaits a response, kept for resending."""
        self._attempts = 0
        self._timer: ScheduledAction | None = None

    # --- starting and ending ----------------------------------------------------------------------

    def compare(self, tables: Iterable[str], on_end: OnEnd, settled: Settled | None) -> None:
        """Sync the segments of `tables` that both nodes own.

        The first request carries this node's low watermark, `settled` (see `tombstone_gc.py`).
        """
        self._on_end = on_end
        roots = [(table, self._digests.root(self.peer, table)) for table in tables]
        self._send_request(SyncRequest(self._next_request_id(), TABLES, roots, settled=settled))

    def compare_all(
        self,
        tables: Iterable[str],
        parts: list[tuple[str, list[int]]],
        awaits: Callable[[str, int], bool],
        on_segments: OnSegments,
        on_end: OnEnd,
    ) -> None:
        """Sync `tables`, then the segments of other tables in `parts`, regardless of owner.

        `awaits` returns whether this node lacks a segment. For any other segment it does not wait
        for an undecided peer, which may itself be waiting for this node.
        """
        self._parts = parts
        self._awaits = awaits
        self._on_segments = on_segments
        self.compare(tables, on_end, None)

    def compare_segments(
        self, table: str, segments: Iterable[int], on_segments: OnSegments, on_end: OnEnd | None
    ) -> None:
        """Sync the given segments of one table, regardless of owner."""
        self._on_segments, self._on_end = on_segments, on_end
        self._table = table
        self._segments = sorted(segments)
        self._next_page()

    def end(self, ok: bool) -> None:
        """End the session. Nothing more is sent, and late responses are ignored."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._ended:
            return
        self._ended = True
        self._message = None
        self._request = 0
        self._host.closed(self.peer)
        if self._on_end is not None:
            self._on_end(ok)

    def _next_request_id(self) -> int:
        self._request = self._context.next_request_id()
        return self._request

    def _send_request(self, message: Message) -> None:
        self._message = message
        self._attempts = 0
        self._send()

    def _send(self) -> None:
        """Send or resend the current request with exponential backoff, or fail the session."""
        assert self._message is not None
        if self._timer is not None:
            self._timer.cancel()
        self._attempts += 1
        if self._attempts > MAX_ATTEMPTS or self.peer not in self._context.linked:
            self.end(False)
            return
        self._context.send(self.peer, self._message, self._on_store_failed)
        delay = self._context.config.resend_ms * 2**self._attempts
        self._timer = self._context.later(delay, self._send)

    def _on_store_failed(self) -> None:
        """Fail the session because the entries for a message could not be made durable."""
        self.end(False)

    # --- responses --------------------------------------------------------------------------------

    def on_response(self, message: SyncDiffers | SyncSummary | SyncDone) -> None:
        """Handle the response to the current request, ignoring stale ones."""
        if message.request != self._request or self._message is None:
            return
        self.released = join_vectors(self.released, message.released)
        if isinstance(message, SyncDiffers):
            if self.peer_vector is None:
                self.peer_vector = message.has
            self.ring = message.ring
            self._on_differs(message)
        elif isinstance(message, SyncSummary):
            self._on_summary(message)
        else:
            self._on_exchanged(message)

    def _on_differs(self, message: SyncDiffers) -> None:
        """Descend one level of the hash tree, into the parts that the peer reports as different."""
        assert isinstance(self._message, SyncRequest)
        if (self.needs_serving and not message.serving) or not self._reinstate_equal(message):
            self.end(False)
        elif self._message.level == TABLES:
            known = self._context.replica.placements
            self._tables = [table for table in message.tables if table in known]
            self._next_table()
        elif self._message.level == GROUPS:
            digests = self._digests.within(self.peer, self._table, message.numbers)
            self._send_request(self._request_for(SEGMENTS, message.numbers, digests))
        else:
            self._segments = list(message.numbers)
            self._next_page()

    def _next_table(self) -> None:
        """Continue with the next differing table, then with `_parts`, and then end the session."""
        if not self._tables:
            if self._parts:
                self._table, self._segments = self._parts.pop()
                self._next_page()
            else:
                self.end(True)
            return
        self._table = self._tables.pop()
        digests = self._digests.groups(self.peer, self._table)
        self._send_request(self._request_for(GROUPS, [], digests))

    def _request_for(self, level: int, within: list[int], digests: dict[int, int]) -> SyncRequest:
        listed = list(digests.items())
        return SyncRequest(self._next_request_id(), level, [], self._table, within, listed)

    def _next_page(self) -> None:
        """Request the keys of the remaining segments. The peer responds for as many as fit."""
        held = self._local_digests(self._table)
        if not self.pull:  # skip dropped segments, which the peer would send back whole
            self._segments = [segment for segment in self._segments if segment in held]
        if not self._segments:
            self._next_table()
            return
        digests = {segment: held.get(segment, 0) for segment in self._segments}
        nonzero_digests = {segment: digest for segment, digest in digests.items() if digest}
        self._page = digests
        self._send_request(self._request_for(KEYS, self._segments, nonzero_digests))

    def _on_summary(self, message: SyncSummary) -> None:
        """Handle the peer's key listing for a page of segments, and begin to exchange entries."""
        done = self._segments[: message.through]
        # A response that covers no segment would repeat forever.
        if not done:
            self.end(False)
            return
        if message.writes and not self._accept_writes(message.writes, message.seen):
            return
        if self._quarantine is not None and not self._orphans:
            self._host.inherit_gc_horizon(message.table, message.collected)
        if not self._reinstate(message):
            self.end(False)
            return
        self._segments = self._segments[message.through :]
        self._page = {segment: self._page[segment] for segment in done}
        self._lacking = message.lacking
        # An undecided segment is in the peer's quarantine. It does not count as synced yet.
        undecided = frozenset(message.undecided)
        if self._awaits is not None:
            undecided = frozenset(
                segment for segment in undecided if self._awaits(message.table, segment)
            )
        if undecided and self._quarantine is not None:  # no need to wait if we have a copy too
            undecided = undecided.difference(self._quarantine.segments(message.table))
        if undecided:
            self.undecided = True
        self._page = {
            segment: digest for segment, digest in self._page.items() if segment not in undecided
        }
        theirs = dict(message.keys)
        theirs.update((write.key, write.version) for write in message.writes)
        self._diff_entries(message.differing, theirs)
        self._exchange()

    def _reinstate_equal(self, message: SyncDiffers) -> bool:
        """Reinstate the quarantined entries of tables, groups or segments whose digests match.

        Returns False if merging them was rejected.
        """
        quarantine, requested = self._quarantine, self._message
        if quarantine is None or not quarantine:
            return True
        assert isinstance(requested, SyncRequest)
        if requested.level == TABLES:
            equal = {table for table, _ in requested.tables}.difference(message.tables)
            matching = [*quarantine.take_segments(table, lambda _: True) for table in sorted(equal)]
        elif requested.level == GROUPS:
            matching = list(
                quarantine.take_segments(requested.table, outside_groups(message.numbers))
            )
        else:
            groups = frozenset(requested.within)
            numbers = frozenset(message.numbers)
            matching = list(
                quarantine.take_segments(
                    requested.table,
                    lambda segment: segment // GROUP in groups and segment not in numbers,
                )
            )
        return self._accept_all(matching, message.seen)

    def _reinstate(self, message: SyncSummary) -> bool:
        """Reinstate the quarantined segments and keys that match the peer's.

        In a sharded table, also reinstate entries that are newer than any tombstone which the peer
        has purged, since they cannot have been deleted. Returns False if merging was rejected.
        """
        quarantine = self._quarantine
        if quarantine is None or not quarantine:
            return True
        theirs = dict(message.keys)
        equal = frozenset(self._segments[: message.through]).difference(message.differing)
        matching = list(quarantine.take_segments(message.table, equal.__contains__))
        matching += quarantine.take_matching(message.table, theirs)
        if not self._orphans and not self._accept_all(matching, message.seen):
            return False
        survivors: list[Write] = []
        if self._context.replica.copies(message.table) is not None:
            collected = dict(message.collected)
            for segment in frozenset(message.differing).difference(message.lacking):
                survivors += quarantine.take_surviving(
                    message.table, segment, collected.get(segment, 0)
                )
        return self._accept_all(survivors, join_vectors(message.seen, quarantine.seen))

    def _accept_all(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merge `writes` in commits of bounded size. Return False if one is rejected."""
        pages = range(0, len(writes), MAX_KEYS_PER_MESSAGE)
        return all(
            self._accept(writes[first : first + MAX_KEYS_PER_MESSAGE], seen) for first in pages
        )

    def _diff_entries(self, segments: list[int], theirs: dict[str, VersionWire]) -> None:
        """Determine which keys to push and which to pull."""
        replica = self._context.replica
        digests = replica.digests(self._table)
        mine: dict[str, VersionWire] = {}
        for segment in segments:
            if segment in self._page:
                self._page[segment] = digests.get(segment, 0)
                mine.update(replica.summary(self._table, segment))
        self._to_send = []
        if self.push:
            self._to_send = [
                key for key, version in mine.items() if lacks(theirs.get(key), version)
            ]
        self._wanted = []
        if self.pull:
            self._wanted = [key for key, version in theirs.items() if lacks(mine.get(key), version)]

    def _exchange(self) -> None:
        """Push and request the next page of entries, or finish this page of segments."""
        if not self._to_send and not self._wanted:
            if self._on_segments is not None:
                self._on_segments(self._table, self._page, self._lacking)
            if not self._ended:
                self._next_page()
            return
        keys = self._to_send[:MAX_KEYS_PER_MESSAGE]
        writes, self._keys_in_flight = page(self._context, self._table, keys)
        wanted = self._wanted[:MAX_KEYS_PER_MESSAGE]
        self.sent += len(writes)
        self._send_request(
            SyncEntries(self._next_request_id(), writes, self._table, wanted, self._host.vector())
        )

    def _on_exchanged(self, message: SyncDone) -> None:
        """Merge the entries that the peer has returned, and continue the exchange."""
        assert isinstance(self._message, SyncEntries)
        if message.writes and not self._accept_writes(message.writes, message.seen):
            return
        self._to_send = self._to_send[self._keys_in_flight :]
        received_keys = {write.key for write in message.writes}
        requested = len(self._message.wanted)
        if received_keys:
            self._wanted = [key for key in self._wanted if key not in received_keys]
        else:
            forgotten = self._wanted[:requested]  # the peer has dropped them since
            self._lacking = sorted({*self._lacking, *map(segment_of, forgotten)})
            self._wanted = self._wanted[requested:]
        self._exchange()

    def _accept_writes(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merge the peer's entries. If they are rejected, fail the session and return False."""
        self.received += len(writes)
        if self._accept(writes, seen):
            return True
        self.end(False)
        return False


class SessionFactory(Protocol):
    """Creates sessions (`anti_entropy_sessions.py`)."""

    def __call__(self, peer: str, *, push: bool, pull: bool) -> SyncSession | None:
        """Return a new session, or None if `peer` already has one or is not connected."""
