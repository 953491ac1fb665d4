"""Segments that this node is to hold and does not have yet (decision 012, 3 and 26).

A newcomer, and a member whose segments have changed, fetch them from members that have them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from ...protocols.conflict_resolution import Vector
from .anti_entropy import Begin, Confirmed
from .batch_inbox import BatchInbox
from .causal_catchup import CausalCoverage, PeerCoverage, Segments
from .causal_delivery import Causality
from .causal_retention import RetainedWrites
from .context import ReplicationContext
from .version_vector import VersionVector


class FetchListener(Protocol):
    """Hears how fetching ends."""

    def fetched(self, seen: Vector) -> None:
        """Nothing is missing any more. Under `causal`, `seen` counts as seen from now on."""

    def on_segment_unavailable(self, table: str, segment: int) -> None:
        """No other member can have this missing segment."""


class SegmentFetcher:
    """What is still to come from others before this node can speak for its segments.

    `whole` are the tables that lie on all members, to be had from any that is ready; `parts` are
    segments of sharded tables. Under `causal` everything is fetched from `everyone`, because only
    all vectors together say what counts as seen; each of the `parts` must still come from a member
    that holds it.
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
        """By table the missing segments, each with the peers that do not have it either."""
        self.everyone: dict[str, int] | None = None
        """The members from which this node has fetched, each with the fingerprint of the members
        that it knows; None when no such round is under way."""
        self._owned: dict[str, frozenset[int]] = {}
        self._held: dict[str, frozenset[int]] = {}
        """Causal: the segments that are here as far as the vector says."""
        self._evidence = CausalCoverage(PeerCoverage({}, {}), {})
        self._pause = self._twice = False
        self._again: dict[str, int] = {}
        """By member whose answer was not final: when it may be asked again (monotonic)."""
        self._busy: dict[str, bool] = {}
        self._under_way = False

    @property
    def complete(self) -> bool:
        return not self.whole and not self.parts and self.everyone is None

    def serves(self, table: str, segment: int) -> bool:
        """Whether this node has all of a segment that is its own."""
        return self.everyone is None and self.held_predicate(table)(segment)

    def held_predicate(self, table: str) -> Callable[[int], bool]:
        """Returns a test whether a segment is here as a whole and belongs here, be it served yet or
        not."""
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
        """The segments of a sharded table that this node has."""
        if self.everyone is not None:
            return frozenset()
        if self._context.causal:
            return self._held.get(table, frozenset())
        owned = self._owned.get(table, frozenset())
        parts = self.parts.get(table)
        return owned - parts.keys() if parts else owned

    def has_whole_table(self, table: str) -> bool:
        """Whether this node has all of a table."""
        if self.everyone is not None:
            return False
        if self._context.replica.copies(table) is None:
            return not self.whole
        return table not in self.parts

    # --- what is missing -------------------------------------------------------------------------

    def sharded(self) -> list[tuple[str, int]]:
        """The sharded tables, and how many copies they have."""
        replica = self._context.replica
        return [(t, copies) for t in replica.tables if (copies := replica.copies(t)) is not None]

    def refetch_all(self) -> None:
        """This node has nothing that counts: all its segments are to be fetched."""
        self.whole = any(
            self._context.replica.copies(t) is None for t in self._context.replica.tables
        )
        if self._context.causal:
            self._start_round({})
            return
        self._owned = {}
        self.parts = {}
        self._under_way = True
        self.ring_changed()

    def again(self) -> None:
        """Causal: other members have entries that no batch will bring. They are fetched; what is
        here stays valid."""
        self._start_round(self._held)

    def _start_round(self, held: Segments, twice: bool = False) -> None:
        """Causal: begins a new round of fetching from everyone, while the segments in `held` are
        here already. `twice`: this round follows at once on one in which everyone was asked."""
        self.whole = False
        self.everyone = {}
        self._under_way = True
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
        """Counts all that lies here as complete: the node was not away for long, or founds a
        cluster."""
        for table, copies in self.sharded():
            self._owned[table] = self._context.segments_of(self._context.me, copies)
        self._held = dict(self._owned)

    def resume(self, lacking: Segments | None) -> None:
        """The node starts with its data. It has the segments that the ring gives it, except for
        those that it was still fetching in its last life (`lacking`). Segments that it holds only
        in place of members that are still joining may have become its own in its absence: they are
        fetched, too."""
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
                self._under_way = True

    def ring_changed(self) -> None:
        """The members have changed, so this node may own other segments now: fetches the new
        ones."""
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
                self._under_way = True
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
        """Begins comparisons with the members that can be asked now. To be called again until
        `complete`."""
        if not self._under_way:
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
        if self.complete and self._under_way:
            self._under_way = False
            self._listener.fetched(seen or {})

    def _fetch_from_all(self, fetched: dict[str, int]) -> None:
        """Causal: fetches from all members that can be reached; at least one of them must be ready.
        A member that knows other members than this node is asked again later: one of which this
        node has not heard yet may have the data."""
        context = self._context
        peers = [m for m in context.others() if m in context.linked and m in context.present]
        mine = context.fingerprint()
        for peer in [peer for peer, ring in fetched.items() if ring != mine]:
            del fetched[peer]
        todo = [peer for peer in peers if peer not in fetched]
        if not todo and any(peer in context.ready_ring.ids for peer in fetched):
            for table in list(self.parts):
                self._sources(table)  # takes out what nobody can have
            if not any(self.parts.values()):
                self._finish_round(fetched)
                return
        now = context.clock.monotonic()
        for peer in todo:
            if self._again.get(peer, 0) <= now:
                self._fetch_all_of(peer, fetched)

    def _finish_round(self, fetched: dict[str, int]) -> None:
        """Everything has been fetched that can be had now. If something seems to be lost, everybody
        is asked a second time: it may have moved from a member that had not been asked yet to one
        that had. If the accounts still cover less than this node has seen already, it asks again
        later: the members that hold those segments have yet to see it, or are away."""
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
        """Which peer to ask for which segments. Segments that nobody else can have no longer count
        as missing."""
        context = self._context
        chosen: dict[str, list[int]] = {}
        known: dict[tuple[tuple[str, ...], ...], str | None] = {}
        copies = context.replica.copies(table) or 0
        before, after = context.ready_ring.table(copies), context.ring.table(copies)
        for segment, without in list(self.parts[table].items()):
            place = before[segment], after[segment], tuple(without)
            if place not in known:  # a few for thousands of segments
                known[place] = self._source(*place)
            source = known[place]
            if source == "":  # nobody has it: nothing was ever there, or is left
                del self.parts[table][segment]
                self._evidence.on_segment_unavailable(table, segment)
                self._listener.on_segment_unavailable(table, segment)
            elif source is not None:
                chosen.setdefault(source, []).append(segment)
        return chosen

    def _source(
        self, ready: tuple[str, ...], owners: tuple[str, ...], without: tuple[str, ...]
    ) -> str | None:
        """The peer to ask for a segment; empty if nobody can have it, None if nobody can be asked
        now."""
        context = self._context
        members = dict.fromkeys((*ready, *owners))
        members.pop(context.me, None)
        open_ones = [m for m in members if m not in without]
        if not open_ones:  # a newcomer that knows nobody yet has to wait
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
        """All entries that a peer has in these segments have been fetched. In those that are
        `lacking` there the peer does not have all itself."""
        parts = self.parts.get(table, {})
        absent = frozenset(lacking)
        for segment in page:
            if segment not in absent:
                parts.pop(segment, None)
            elif segment in parts:
                parts[segment].append(peer)
