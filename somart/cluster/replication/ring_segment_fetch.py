"""Fetches the segments that this node owns but does not have yet (design/replicas.md).

This happens when it joins and whenever a ring change gives it new segments.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from ...core.protocols.conflict_resolution import Vector
from .anti_entropy import Begin, Confirmed
from .batch_inbox import BatchInbox
from .causal_catchup import CausalCoverage, PeerCoverage, Segments
from .causal_delivery import Causality
from .causal_retention import RetainedWrites
from .context import ReplicationContext
from .version_vector import VersionVector


class FetchListener(Protocol):
    """Receives the outcome of a fetch."""

    def fetched(self, seen: Vector) -> None:
        """Called when the fetch is complete. Under `causal`, `seen` now counts as seen."""

    def on_segment_unavailable(self, table: str, segment: int) -> None:
        """Called for a missing segment that no other member can have."""


class SegmentFetcher:
    """Tracks and fetches the data that this node needs before it can serve its segments.

    `whole` is set while the fully replicated tables are missing, which any ready member can supply.
    `parts` holds the missing segments of sharded tables. Under `causal`, the node fetches from
    `everyone`, because only all vectors together determine what counts as seen. Each of the `parts`
    must still come from a member that holds it.
    """

    def __init__(
        self,
        context: ReplicationContext,
        begin: Begin,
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
        self.whole = False
        self.parts: dict[str, dict[int, list[str]]] = {}
        """Per table, the missing segments, each with the peers known to lack it too."""
        self.everyone: dict[str, int] | None = None
        """The members fetched from in this round, each with its ring fingerprint, or None if no
        causal round is running.
        """
        self._owned: dict[str, frozenset[int]] = {}
        self._held: dict[str, frozenset[int]] = {}
        """Under `causal`, the segments that are complete up to the version vector."""
        self._evidence = CausalCoverage(PeerCoverage({}, {}), {})
        self._pause = self._twice = False
        self._again: dict[str, int] = {}
        """Per member whose response was not final, the monotonic time of the next attempt."""
        self._busy: dict[str, bool] = {}
        self._in_progress = False

    @property
    def complete(self) -> bool:
        return not self.whole and not self.parts and self.everyone is None

    def serves(self, table: str, segment: int) -> bool:
        """Return whether this node owns a segment and has all of it."""
        return self.everyone is None and self.held_predicate(table)(segment)

    def held_predicate(self, table: str) -> Callable[[int], bool]:
        """Return a predicate for the segments that are owned and complete, served yet or not."""
        context = self._context
        copies = context.replica.copies(table)
        if copies is None:
            whole = not self.whole
            return lambda _: whole
        mine = context.segments_of(context.me, copies)
        if context.causal:
            held = self._held.get(table, frozenset())
            return lambda segment: segment in held and segment in mine
        owned, parts = self._owned.get(table, frozenset()), self.parts.get(table, {})
        return lambda segment: segment in owned and segment not in parts and segment in mine

    def served_segments(self, table: str) -> frozenset[int]:
        """Return the segments of a sharded table that this node has in full."""
        if self.everyone is not None:
            return frozenset()
        if self._context.causal:
            return self._held.get(table, frozenset())
        owned = self._owned.get(table, frozenset())
        parts = self.parts.get(table)
        return owned - parts.keys() if parts else owned

    def has_whole_table(self, table: str) -> bool:
        """Return whether nothing of `table` remains to be fetched."""
        if self.everyone is not None:
            return False
        if self._context.replica.copies(table) is None:
            return not self.whole
        return table not in self.parts

    # --- missing data -----------------------------------------------------------------------------

    def sharded(self) -> list[tuple[str, int]]:
        """Return each sharded table with its replication factor."""
        replica = self._context.replica
        return [(t, copies) for t in replica.tables if (copies := replica.copies(t)) is not None]

    def refetch_all(self) -> None:
        """Mark all owned segments as missing, because no local data can be trusted."""
        self.whole = any(
            self._context.replica.copies(t) is None for t in self._context.replica.tables
        )
        if self._context.causal:
            self._start_round({})
            return
        self._owned = {}
        self.parts = {}
        self._in_progress = True
        self.ring_changed()

    def again(self) -> None:
        """Fetch entries that no batch will deliver, keeping the local data valid (`causal`)."""
        self._start_round(self._held)

    def _start_round(self, held: Segments, twice: bool = False) -> None:
        """Start a round of fetching from every member (`causal`).

        The segments in `held` are already present. `twice` marks the immediate repeat of a round
        that reached every member.
        """
        self.whole = False
        self.everyone = {}
        self._in_progress = True
        self._pause = False
        self._twice = twice
        self._again = {}
        self.assume_all()
        self._held = {t: owned & held.get(t, frozenset()) for t, owned in self._owned.items()}
        lacking = {table: owned - self._held[table] for table, owned in self._owned.items()}
        self.parts = {
            table: {segment: [] for segment in sorted(missing)}
            for table, missing in lacking.items()
            if missing
        }
        mine = PeerCoverage(self._seen.vector(), self._retained_writes.released)
        self._evidence = CausalCoverage(mine, self._held)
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
                self.parts[table] = {segment: [] for segment in sorted(owned - held[table])}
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
            parts = self.parts.setdefault(table, {})
            for segment in sorted(owned - before):
                parts.setdefault(segment, [])
                self._in_progress = True
            for segment in [s for s in parts if s not in owned]:
                del parts[segment]
            if not parts:
                del self.parts[table]

    def _ring_changed_causally(self) -> None:
        more = False
        for table, copies in self.sharded():
            owned = self._context.segments_of(self._context.me, copies)
            more = more or not owned <= self._owned.get(table, frozenset())
            self._owned[table] = owned
            held = self._held.get(table, frozenset())
            if not held <= owned:
                self._held[table] = held & owned
            parts = self.parts.get(table, {})
            for segment in [segment for segment in parts if segment not in owned]:
                del parts[segment]
        if more:
            self._start_round(self._held)

    # --- fetching --------------------------------------------------------------------------------

    def step(self) -> None:
        """Start sync sessions with the available sources. Call repeatedly until `complete`."""
        if not self._in_progress:
            return
        if self.everyone is not None:
            self._fetch_from_all(self.everyone)
            return
        if self.whole:
            self._fetch_whole()
        for table in list(self.parts):
            self._fetch_shards(table)
        self._check()

    def _check(self, seen: Vector | None = None) -> None:
        for table in [table for table, parts in self.parts.items() if not parts]:
            del self.parts[table]
        if self.complete and self._in_progress:
            self._in_progress = False
            self._listener.fetched(seen or {})

    def _fetch_from_all(self, fetched: dict[str, int]) -> None:
        """Fetch from all reachable members, at least one of which must be ready (`causal`).

        A member with a different ring fingerprint is retried later, because a member unknown to
        this node may have the data.
        """
        context = self._context
        peers = [m for m in context.others() if m in context.linked and m in context.present]
        mine = context.fingerprint()
        for peer in [peer for peer, ring in fetched.items() if ring != mine]:
            del fetched[peer]
        todo = [peer for peer in peers if peer not in fetched]
        if not todo and any(peer in context.ready_ring.ids for peer in fetched):
            for table in list(self.parts):
                self._sources(table)  # drops the segments that no member can have
            if not any(self.parts.values()):
                self._finish_round(fetched)
                return
        now = context.clock.monotonic()
        for peer in todo:
            if self._again.get(peer, 0) <= now:
                self._fetch_all_of(peer, fetched)

    def _finish_round(self, fetched: dict[str, int]) -> None:
        """End a causal round after fetching everything that is available.

        If data appears to be lost, query every member a second time, since it may have moved to one
        that was already queried. If the coverage is still below what this node has seen, retry
        later: the holders of those segments are behind or unreachable.
        """
        everybody = all(peer in fetched for peer in self._context.others())
        shown, unsent = self._causality.target, self._inbox.unsent
        seen = self._evidence.seen(self._owned, shown, False, unsent)
        if everybody and self._evidence.has_loss(seen or {}, shown, unsent):
            if not self._twice:
                self._start_round(self._held, twice=True)
                self.step()
                return
            seen = self._evidence.seen(self._owned, shown, True, unsent)
        if seen is None:
            if not self._pause:
                self._pause = True
                self._context.later(self._context.config.sync_interval_ms, self._repeat)
            return
        self._held = dict(self._owned)
        self.everyone = None
        self._check(seen)

    def _repeat(self) -> None:
        if self._pause and self.everyone is not None:
            self._start_round(self._held)

    def _fetch_all_of(self, peer: str, fetched: dict[str, int]) -> None:
        comparison = self._begin(peer, False, True)
        if comparison is None:
            return
        holds: dict[str, list[int]] = {}

        def end(ok: bool) -> None:
            if self.everyone is not fetched:
                return
            if comparison.first_has is not None:
                account = PeerCoverage(comparison.first_has, comparison.released, ok)
                self._evidence.add_peer_coverage(account, holds)
            context = self._context
            if ok and not comparison.undecided and comparison.ring == context.fingerprint():
                fetched[peer] = comparison.ring
                self.step()
            else:
                self._again[peer] = context.clock.monotonic() + context.config.resend_ms

        def through(name: str, page: Confirmed, lacking: list[int]) -> None:
            if self.everyone is fetched:
                absent = frozenset(lacking)
                holds.setdefault(name, []).extend(s for s in page if s not in absent)
                self._on_fetched(peer, name, page, lacking)

        def awaits(table: str, segment: int) -> bool:
            return segment in self.parts.get(table, ())

        whole = [t for t in self._context.replica.tables if self._is_whole(t)]
        parts = [(table, sorted(owned)) for table, owned in self._owned.items()]
        comparison.compare_all(whole, parts, awaits, through, end)

    def _is_whole(self, table: str) -> bool:
        return self._context.replica.copies(table) is None

    def _fetch_whole(self) -> None:
        context = self._context
        ready = [m for m in context.ready_ring.ids if m in context.linked and m != context.me]
        if not ready or self._busy.get(""):
            return
        comparison = self._begin(context.rng.choice(ready), True, True)
        if comparison is None:
            return
        self._busy[""] = True
        comparison.needs_serving = True

        def end(ok: bool) -> None:
            self._busy[""] = False
            if ok:
                self.whole = False
                self._check()

        replica = context.replica
        comparison.compare([t for t in replica.tables if replica.copies(t) is None], end, None)

    def _fetch_shards(self, table: str) -> None:
        if not self._context.linked and self._context.others():
            return
        for peer, segments in self._sources(table).items():
            self._fetch_from(peer, table, segments)

    def _sources(self, table: str) -> dict[str, list[int]]:
        """Group the missing segments by the peer to fetch from, dropping unavailable ones."""
        context = self._context
        chosen: dict[str, list[int]] = {}
        known: dict[tuple[tuple[str, ...], ...], str | None] = {}
        copies = context.replica.copies(table) or 0
        before, after = context.ready_ring.table(copies), context.ring.table(copies)
        for segment, without in list(self.parts[table].items()):
            placement = before[segment], after[segment], tuple(without)
            if placement not in known:  # thousands of segments share a few owner sets
                known[placement] = self._source(*placement)
            source = known[placement]
            if source == "":  # never written, or lost
                del self.parts[table][segment]
                self._evidence.on_segment_unavailable(table, segment)
                self._listener.on_segment_unavailable(table, segment)
            elif source is not None:
                chosen.setdefault(source, []).append(segment)
        return chosen

    def _source(
        self, ready: tuple[str, ...], owners: tuple[str, ...], without: tuple[str, ...]
    ) -> str | None:
        """Return the peer to fetch from, "" if no member can have the segment, or None to wait."""
        context = self._context
        members = dict.fromkeys((*ready, *owners))
        members.pop(context.me, None)
        open_ones = [m for m in members if m not in without]
        if not open_ones:  # a new node without peers must wait
            return "" if members or context.me in context.ready_ring.ids else None
        return next((m for m in open_ones if m in context.linked), None)

    def _fetch_from(self, peer: str, table: str, segments: list[int]) -> None:
        comparison = self._begin(peer, True, True)
        if comparison is None:
            return

        def through(name: str, page: Confirmed, lacking: list[int]) -> None:
            self._on_fetched(peer, name, page, lacking)

        comparison.compare_segments(table, segments, through, lambda ok: self._check())

    def _on_fetched(self, peer: str, table: str, page: Confirmed, lacking: list[int]) -> None:
        """Record the segments fetched from `peer`. Those in `lacking` are incomplete there."""
        parts = self.parts.get(table, {})
        absent = frozenset(lacking)
        for segment in page:
            if segment not in absent:
                parts.pop(segment, None)
            elif segment in parts:
                parts[segment].append(peer)
