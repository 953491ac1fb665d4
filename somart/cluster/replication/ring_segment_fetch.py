"""Fetches the segments that this node owns but does not have yet (design/replicas.md).

This happens when it joins and whenever a ring change gives it new segments.

Invariant: a segment is served only after it has been synced with a member that holds all of it, or
after every other owner has reported that it lacks the segment too.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Protocol

from ...core.protocols.conflict_resolution import Vector
from .anti_entropy import Confirmed, SessionFactory
from .batch_inbox import BatchInbox
from .causal_catchup import CausalCoverage, PeerCoverage, Segments
from .causal_delivery import Causality
from .causal_retention import RetainedWrites
from .context import ReplicationContext
from .version_vector import VersionVector


class _NoSource(Enum):
    """Why there is no peer to fetch a segment from."""

    WAIT = auto()
    """A member that may have it is not connected."""
    NOWHERE = auto()
    """No member can have it: it was never written, or is lost."""


class FetchListener(Protocol):
    """Receives the outcome of a fetch."""

    def fetched(self, seen: Vector) -> None:
        """Called when the fetch is complete. Under `causal`, `seen` now counts as seen."""

    def on_segment_unavailable(self, table: str, segment: int) -> None:
        """Called for a missing segment that no other member can have."""


class SegmentFetcher:
    """Tracks and fetches the data that this node needs before it can serve its segments.

    `lacks_full_tables` is set while the fully replicated tables are missing, which any ready member
    can supply. `missing_segments` holds those of sharded tables. Under `causal`, the node fetches
    from every member in a *round*, because only all vectors together determine what counts as seen.
    Each missing segment must still come from a member that holds it.
    """

    def __init__(
        self,
        context: ReplicationContext,
        begin: SessionFactory,
        seen: VersionVector,
        inbox: BatchInbox,
        causality: Causality,
        retained_writes: RetainedWrites,
        listener: FetchListener,
    ) -> None:
        self._context = context
        self._begin = begin
        self._seen = seen
        self._inbox = inbox
        self._causality = causality
        self._retained_writes = retained_writes
        self._listener = listener
        self.lacks_full_tables = False
        self.missing_segments: dict[str, dict[int, list[str]]] = {}
        """Per table, the missing segments, each with the peers known to lack it too."""
        self.round_peers: dict[str, int] | None = None
        """The members fetched from in this round, each with its ring fingerprint, or None if no
        causal round is running.
        """
        self._owned: dict[str, frozenset[int]] = {}
        self._held: dict[str, frozenset[int]] = {}
        """Under `causal`, the segments that are complete up to the version vector."""
        self._coverage = CausalCoverage(PeerCoverage({}, {}), {})
        self._retry_scheduled = self._is_second_pass = False
        self._retry_at: dict[str, int] = {}
        """Per member whose response was not final, the monotonic time of the next attempt."""
        self._fetching_full_tables = False
        self._in_progress = False

    @property
    def complete(self) -> bool:
        """Whether this node has all the data that it owns."""
        return not self.lacks_full_tables and not self.missing_segments and self.round_peers is None

    def serves(self, table: str, segment: int) -> bool:
        """Return whether this node owns a segment and has all of it."""
        return self.round_peers is None and self.held_predicate(table)(segment)

    def held_predicate(self, table: str) -> Callable[[int], bool]:
        """Return a predicate for the segments that are owned and complete, served yet or not."""
        context = self._context
        copies = context.replica.copies(table)
        if copies is None:
            whole = not self.lacks_full_tables
            return lambda _: whole
        mine = context.segments_of(context.me, copies)
        if context.causal:
            held = self._held.get(table, frozenset())
            return lambda segment: segment in held and segment in mine
        owned = self._owned.get(table, frozenset())
        parts = self.missing_segments.get(table, {})
        return lambda segment: segment in owned and segment not in parts and segment in mine

    def served_segments(self, table: str) -> frozenset[int]:
        """Return the segments of a sharded table that this node has in full."""
        if self.round_peers is not None:
            return frozenset()
        if self._context.causal:
            return self._held.get(table, frozenset())
        owned = self._owned.get(table, frozenset())
        parts = self.missing_segments.get(table)
        return owned - parts.keys() if parts else owned

    def has_whole_table(self, table: str) -> bool:
        """Return whether nothing of `table` remains to be fetched."""
        if self.round_peers is not None:
            return False
        if self._context.replica.copies(table) is None:
            return not self.lacks_full_tables
        return table not in self.missing_segments

    # --- missing data -----------------------------------------------------------------------------

    def sharded(self) -> list[tuple[str, int]]:
        """Return each sharded table with its replication factor."""
        replica = self._context.replica
        return [
            (table, copies)
            for table in replica.tables
            if (copies := replica.copies(table)) is not None
        ]

    def refetch_all(self) -> None:
        """Mark all owned segments as missing, because no local data can be trusted."""
        self.lacks_full_tables = any(
            self._context.replica.copies(table) is None for table in self._context.replica.tables
        )
        if self._context.causal:
            self._start_round({})
            return
        self._owned = {}
        self.missing_segments = {}
        self._in_progress = True
        self.ring_changed()

    def refetch(self) -> None:
        """Fetch entries that no batch will deliver, keeping the local data valid (`causal`)."""
        self._start_round(self._held)

    def _start_round(self, held: Segments, is_second_pass: bool = False) -> None:
        """Start a round of fetching from every member (`causal`).

        The segments in `held` are already present. `is_second_pass` marks the immediate repeat of a
        round that reached every member.
        """
        self.lacks_full_tables = False
        self.round_peers = {}
        self._in_progress = True
        self._retry_scheduled = False
        self._is_second_pass = is_second_pass
        self._retry_at = {}
        self.assume_all()
        self._held = {
            table: owned & held.get(table, frozenset()) for table, owned in self._owned.items()
        }
        lacking = {table: owned - self._held[table] for table, owned in self._owned.items()}
        self.missing_segments = {
            table: {segment: [] for segment in sorted(missing)}
            for table, missing in lacking.items()
            if missing
        }
        mine = PeerCoverage(self._seen.vector(), self._retained_writes.released)
        self._coverage = CausalCoverage(mine, self._held)
        self._causality.begin(lacking)

    def assume_all(self) -> None:
        """Treat all owned segments as complete, as after a short absence or for a founder."""
        for table, copies in self.sharded():
            self._owned[table] = self._context.segments_of(self._context.me, copies)
        self._held = dict(self._owned)

    def resume(self, lacking: Segments | None) -> None:
        """Determine what to fetch when the node restarts with its data.

        It has the segments that the ring assigns to it, except those that its previous run was
        still fetching (`lacking`). Segments that it holds only on behalf of joining members are
        fetched too, since it may have acquired them while it was down.
        """
        self.assume_all()
        held: dict[str, frozenset[int]] = {}
        for table, copies in self.sharded():
            settled = self._context.ring.segments_of(self._context.me, copies)
            held[table] = self._owned[table] & settled
            if lacking is not None:
                held[table] -= lacking.get(table, frozenset())
        if self._context.causal:
            if held != self._owned or lacking is not None:
                self._start_round(held)
            return
        for table, owned in self._owned.items():
            if owned != held[table]:
                self.missing_segments[table] = {
                    segment: [] for segment in sorted(owned - held[table])
                }
                self._in_progress = True

    def ring_changed(self) -> None:
        """Mark the segments gained in a ring change as missing."""
        if self._context.causal:
            self._ring_changed_causally()
            return
        for table, copies in self.sharded():
            owned = self._context.segments_of(self._context.me, copies)
            before = self._owned.get(table, frozenset())
            if owned == before:
                continue
            self._owned[table] = owned
            parts = self.missing_segments.setdefault(table, {})
            for segment in sorted(owned - before):
                parts.setdefault(segment, [])
                self._in_progress = True
            for segment in [segment for segment in parts if segment not in owned]:
                del parts[segment]
            if not parts:
                del self.missing_segments[table]

    def _ring_changed_causally(self) -> None:
        """After a ring change, forget the lost segments, and start a round if any were gained."""
        has_gained = False
        for table, copies in self.sharded():
            owned = self._context.segments_of(self._context.me, copies)
            if not owned <= self._owned.get(table, frozenset()):
                has_gained = True
            self._owned[table] = owned
            held = self._held.get(table, frozenset())
            if not held <= owned:
                self._held[table] = held & owned
            parts = self.missing_segments.get(table, {})
            for segment in [segment for segment in parts if segment not in owned]:
                del parts[segment]
        if has_gained:
            self._start_round(self._held)

    # --- fetching --------------------------------------------------------------------------------

    def step(self) -> None:
        """Start sync sessions with the available sources. Call repeatedly until `complete`."""
        if not self._in_progress:
            return
        if self.round_peers is not None:
            self._fetch_from_all(self.round_peers)
            return
        if self.lacks_full_tables:
            self._fetch_full_tables()
        for table in list(self.missing_segments):
            self._fetch_shards(table)
        self._finish_if_complete()

    def _finish_if_complete(self, seen: Vector | None = None) -> None:
        """Tell the listener once nothing is missing. `seen` is the result of a causal round."""
        for table in [table for table, parts in self.missing_segments.items() if not parts]:
            del self.missing_segments[table]
        if self.complete and self._in_progress:
            self._in_progress = False
            self._listener.fetched(seen or {})

    def _fetch_from_all(self, fetched: dict[str, int]) -> None:
        """Fetch from all reachable members, at least one of which must be ready (`causal`).

        A member with a different ring fingerprint is retried later, because a member unknown to
        this node may have the data.
        """
        context = self._context
        peers = [
            member
            for member in context.others()
            if member in context.linked and member in context.present
        ]
        mine = context.fingerprint()
        for peer in [peer for peer, ring in fetched.items() if ring != mine]:
            del fetched[peer]
        todo = [peer for peer in peers if peer not in fetched]
        if not todo and any(peer in context.ready_ring.ids for peer in fetched):
            for table in list(self.missing_segments):
                self._sources(table)  # drops the segments that no member can have
            if not any(self.missing_segments.values()):
                self._finish_round(fetched)
                return
        now = context.clock.monotonic()
        for peer in todo:
            if self._retry_at.get(peer, 0) <= now:
                self._fetch_all_of(peer, fetched)

    def _finish_round(self, fetched: dict[str, int]) -> None:
        """End a causal round after fetching everything that is available.

        If data appears to be lost, query every member a second time, since it may have moved to one
        that was already queried. If the coverage is still below what this node has seen, retry
        later: the holders of those segments are behind or unreachable.
        """
        all_reported = all(peer in fetched for peer in self._context.others())
        shown, unsent = self._causality.target, self._inbox.unavailable_through
        seen = self._coverage.seen(self._owned, shown, False, unsent)
        if all_reported and self._coverage.has_loss(seen or {}, shown, unsent):
            if not self._is_second_pass:
                self._start_round(self._held, is_second_pass=True)
                self.step()
                return
            seen = self._coverage.seen(self._owned, shown, True, unsent)
        if seen is None:
            if not self._retry_scheduled:
                self._retry_scheduled = True
                self._context.later(self._context.config.sync_interval_ms, self._retry_round)
            return
        self._held = dict(self._owned)
        self.round_peers = None
        self._finish_if_complete(seen)

    def _retry_round(self) -> None:
        if self._retry_scheduled and self.round_peers is not None:
            self._start_round(self._held)

    def _fetch_all_of(self, peer: str, fetched: dict[str, int]) -> None:
        """Pull all owned data from `peer`, and add it to the round's `fetched` if that is final."""
        session = self._begin(peer, push=False, pull=True)
        if session is None:
            return
        holds: dict[str, list[int]] = {}

        def end(ok: bool) -> None:
            if self.round_peers is not fetched:
                return  # a new round has started
            if session.peer_vector is not None:
                coverage = PeerCoverage(session.peer_vector, session.released, ok)
                self._coverage.add_peer_coverage(coverage, holds)
            context = self._context
            if ok and not session.undecided and session.ring == context.fingerprint():
                fetched[peer] = session.ring
                self.step()
            else:
                self._retry_at[peer] = context.clock.monotonic() + context.config.resend_ms

        def on_segments(name: str, page: Confirmed, lacking: list[int]) -> None:
            if self.round_peers is fetched:
                absent = frozenset(lacking)
                holds.setdefault(name, []).extend(
                    segment for segment in page if segment not in absent
                )
                self._on_fetched(peer, name, page, lacking)

        def awaits(table: str, segment: int) -> bool:
            return segment in self.missing_segments.get(table, ())

        whole = [
            table for table in self._context.replica.tables if self._is_fully_replicated(table)
        ]
        parts = [(table, sorted(owned)) for table, owned in self._owned.items()]
        session.compare_all(whole, parts, awaits, on_segments, end)

    def _is_fully_replicated(self, table: str) -> bool:
        return self._context.replica.copies(table) is None

    def _fetch_full_tables(self) -> None:
        """Sync the fully replicated tables with one random ready member."""
        context = self._context
        ready = [
            member
            for member in context.ready_ring.ids
            if member in context.linked and member != context.me
        ]
        if not ready or self._fetching_full_tables:
            return
        session = self._begin(context.rng.choice(ready), push=True, pull=True)
        if session is None:
            return
        self._fetching_full_tables = True
        session.needs_serving = True

        def end(ok: bool) -> None:
            self._fetching_full_tables = False
            if ok:
                self.lacks_full_tables = False
                self._finish_if_complete()

        replica = context.replica
        session.compare(
            [table for table in replica.tables if replica.copies(table) is None], end, None
        )

    def _fetch_shards(self, table: str) -> None:
        if not self._context.linked and self._context.others():
            return
        for peer, segments in self._sources(table).items():
            self._fetch_from(peer, table, segments)

    def _sources(self, table: str) -> dict[str, list[int]]:
        """Group the missing segments by the peer to fetch from, dropping unavailable ones."""
        context = self._context
        chosen: dict[str, list[int]] = {}
        known: dict[tuple[tuple[str, ...], ...], str | _NoSource] = {}
        copies = context.replica.copies(table) or 0
        before, after = context.ready_ring.table(copies), context.ring.table(copies)
        for segment, known_to_lack in list(self.missing_segments[table].items()):
            placement = before[segment], after[segment], tuple(known_to_lack)
            if placement not in known:  # thousands of segments share a few owner sets
                known[placement] = self._source(*placement)
            source = known[placement]
            if source is _NoSource.NOWHERE:
                del self.missing_segments[table][segment]
                self._coverage.on_segment_unavailable(table, segment)
                self._listener.on_segment_unavailable(table, segment)
            elif source is not _NoSource.WAIT:
                chosen.setdefault(source, []).append(segment)
        return chosen

    def _source(
        self, ready: tuple[str, ...], owners: tuple[str, ...], known_to_lack: tuple[str, ...]
    ) -> str | _NoSource:
        """Return a connected owner that is not known to lack a segment, or why there is none."""
        context = self._context
        members = dict.fromkeys((*ready, *owners))
        members.pop(context.me, None)
        candidates = [member for member in members if member not in known_to_lack]
        if candidates:
            return next(
                (member for member in candidates if member in context.linked), _NoSource.WAIT
            )
        if not members and context.me not in context.ready_ring.ids:
            return _NoSource.WAIT  # a new node that knows no peers yet
        return _NoSource.NOWHERE

    def _fetch_from(self, peer: str, table: str, segments: list[int]) -> None:
        """Sync `segments` with `peer` in both directions, unless it is busy or disconnected."""
        session = self._begin(peer, push=True, pull=True)
        if session is None:
            return

        def on_segments(name: str, page: Confirmed, lacking: list[int]) -> None:
            self._on_fetched(peer, name, page, lacking)

        session.compare_segments(
            table, segments, on_segments, lambda ok: self._finish_if_complete()
        )

    def _on_fetched(self, peer: str, table: str, page: Confirmed, lacking: list[int]) -> None:
        """Record the segments fetched from `peer`. Those in `lacking` are incomplete there."""
        parts = self.missing_segments.get(table, {})
        absent = frozenset(lacking)
        for segment in page:
            if segment not in absent:
                parts.pop(segment, None)
            elif segment in parts:
                parts[segment].append(peer)
