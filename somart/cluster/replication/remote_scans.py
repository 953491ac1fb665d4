"""Distributed table scans, for `keys`, `values` and `len`.

Each segment is read from one owner, with failover to another. The other connected owners send only
digests. On a mismatch, both owners send all their entries including tombstones, and the later
versions win, as for a single key. Consistent replicas thus cost one digest per non-empty segment.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from ...core.errors import SomaError
from ...core.protocols.wire.messages import GetReply, Values, ValuesReply, VectorWire, Write
from ..timer_queue import ScheduledAction
from .read_repair import WHOLE, keep_newest, unavailable
from .read_source import ReadSource, ScanPlan

KEYS, VALUES, LEN, DIGESTS = "keys", "values", "len", "digests"

SegmentSummaries = dict[int, tuple[int, int]]
"""Per segment, the key count and digest, excluding deleted keys."""


class SegmentScan:
    """A request to one owner for some segments of a table.

    `needed` means that the scan cannot complete without these segments.
    """

    def __init__(
        self, many: TableScan, peer: str, segments: list[int], what: str = "", deleted: bool = False
    ) -> None:
        self._many = many
        self.peer = peer
        self.segments = segments
        self.needed = not what
        self.request = 0
        self.writes: list[Write] = []
        self.summaries: SegmentSummaries = {}
        self.lacking: list[int] = []
        self._what = what or many.what
        self._deleted = deleted
        self._timer: ScheduledAction | None = None

    def request_page(self, cursor: str = "") -> None:
        many = self._many
        context = many.context
        self._close()
        self.request = many.reads.context.number()
        many.reads.open[self.request] = self
        listed = [s for s in self.segments if s != WHOLE]
        after = many.reads.causality.vector()
        message = Values(self.request, many.table, listed, self._what, after, cursor, self._deleted)
        context.send(self.peer, message)
        delay = max(1, context.config.read_timeout_ms // (2 if self.needed else 4))
        self._timer = context.later(delay, lambda: self.lost(self.peer))

    def _close(self) -> None:
        self._many.reads.open.pop(self.request, None)
        if self._timer is not None:
            self._timer.cancel()

    def on_response(self, peer: str, message: GetReply | ValuesReply) -> None:
        if not isinstance(message, ValuesReply) or peer != self.peer:
            return
        if message.refused:
            self.lost(peer)
            return
        self.writes.extend(message.writes)
        self.lacking = message.lacking
        self.summaries.update(
            {segment: (count, digest) for segment, count, digest in message.digests}
        )
        for origin, number in message.seen.items():
            self._many.seen[origin] = max(number, self._many.seen.get(origin, 0))
        if message.lacking and self.needed:
            self._close()  # a page's counts are useless if a segment is missing
            self._many.on_partial_reply(self)
        elif message.cursor:
            self.request_page(message.cursor)
        else:
            self._close()
            self._many.through(self)

    def lost(self, peer: str) -> None:
        if peer == self.peer:
            self._close()
            self._many.failed(self)

    def give_up(self) -> None:
        self._close()


class TableScan:
    """A scan of a whole table for `keys`, `values` or `len`."""

    def __init__(
        self,
        reads: ReadSource,
        table: str,
        what: str,
        on_result: Callable[[list[Write] | int | SomaError], None],
    ) -> None:
        self.reads = reads
        self.context = reads.context
        self.table = table
        self.seen: VectorWire = {}
        self._on_result = on_result
        self._copies = self.context.replica.copies(table)
        own = any(held == table for held, _ in reads.handoff.foreign)
        self._counting = what == LEN
        # Entries awaiting handoff may be unknown to their owners, so counts are not enough.
        self.what = KEYS if self._counting and (own or self._copies is None) else what
        self._found: dict[str, Write] = {}
        self._summaries: SegmentSummaries = {}
        self._source: dict[int, str] = {}
        """Per segment, the owner that sent its entries. Other segments were read locally."""
        self._checks: dict[str, tuple[list[int], SegmentSummaries]] = {}
        self._compared = False
        self._parts: dict[int, SegmentScan] = {}
        self._tried: dict[int, list[str]] = {}
        self._failed: dict[str, bool] = {}
        self._requested_from: dict[str, bool] = {}
        self._timer: ScheduledAction | None = None
        self._over = False

    def begin(self) -> None:
        self._timer = self.context.later(self.context.config.read_timeout_ms, self._timeout)
        if self._copies is None:
            self._send_request([WHOLE])
        else:
            self._execute_plan(self.reads.plan(self.table, self._copies))
        self.context.wake()

    def _send_request(self, segments: list[int]) -> None:
        """Read `segments` locally or from owners that have not failed yet."""
        requested: dict[str, list[int]] = {}
        local: list[int] = []
        orphans: list[int] = []
        for segment in segments:
            if self.reads.serves(self.table, 0 if segment == WHOLE else segment):
                local.append(segment)
                continue
            peer = self._choose_owner(segment)
            if peer is None:
                orphans.append(segment)
            else:
                requested.setdefault(peer, []).append(segment)
        self._execute_plan(ScanPlan(local, requested, orphans, {}))

    def _execute_plan(self, plan: ScanPlan) -> None:
        if plan.orphans:
            self._fail(plan.orphans)
            return
        self._read_local(plan.local)
        for peer, group in plan.requested.items():
            self._requested_from[peer] = True
            self._begin(SegmentScan(self, peer, group))
        for peer, group in plan.checked.items():
            self._begin(SegmentScan(self, peer, group, DIGESTS))
        self._check()

    def _begin(self, part: SegmentScan) -> None:
        self._parts[id(part)] = part
        part.request_page()

    def _choose_owner(self, segment: int) -> str | None:
        context, tried = self.context, self._tried.get(segment, ())
        position = 0 if segment == WHOLE else segment
        for owners in (context.ready_owners, context.owners):
            for owner in owners(self.table, position):
                if owner in context.linked and owner not in tried and owner != context.me:
                    return owner
        return None

    def _exclude_peer(self, peer: str, segments: list[int]) -> None:
        for segment in segments:
            self._tried.setdefault(segment, []).append(peer)

    def _read_local(self, segments: list[int]) -> None:
        replica = self.context.replica
        if segments == [WHOLE]:
            segments = replica.segments(self.table)
        held = replica.digests(self.table)
        wanted = frozenset(segments)
        for segment in sorted(held):
            if segment in wanted:
                self._summaries[segment] = self.reads.summary(self.table, segment, self.what == LEN)
                if self.what != LEN:
                    self._add(self.reads.local(self.table, segment, self.what))

    def _add(self, writes: list[Write]) -> None:
        keep_newest(self._found, writes, with_values=self.what == VALUES)

    # --- segment requests -------------------------------------------------------------------------

    def through(self, part: SegmentScan) -> None:
        """Handle an owner's complete response."""
        del self._parts[id(part)]
        if part.needed:
            self._summaries.update(part.summaries)
            self._source.update(dict.fromkeys(part.segments, part.peer))
        elif not self._compared:
            absent = frozenset(part.lacking)
            checked = [segment for segment in part.segments if segment not in absent]
            self._checks[part.peer] = checked, part.summaries
        self._add(part.writes)
        self._check()

    def on_partial_reply(self, part: SegmentScan) -> None:
        """Retry the segments that an owner lacks elsewhere, and request the rest from it again."""
        del self._parts[id(part)]
        absent = frozenset(part.lacking)
        rest = [s for s in part.segments if s not in absent]
        if rest and len(rest) < len(part.segments):
            self._begin(SegmentScan(self, part.peer, rest))
        missing = [s for s in part.segments if s in absent or s == WHOLE]
        self._exclude_peer(part.peer, missing)
        self._send_request(missing)

    def failed(self, part: SegmentScan) -> None:
        """Handle an owner that did not respond, retrying needed segments on other owners."""
        del self._parts[id(part)]
        if part.needed:
            self._failed[part.peer] = True
            self._exclude_peer(part.peer, part.segments)
            self._send_request(part.segments)
        else:
            self._check()

    # --- digest mismatches ------------------------------------------------------------------------

    def _divergent_segments(self) -> dict[str, list[int]]:
        """Return, per owner, the mismatched segments that it must send in full."""
        found: dict[str, list[int]] = {}
        both: dict[int, bool] = {}
        nothing = 0, 0
        for peer, (segments, summaries) in self._checks.items():
            for segment in segments:
                mine, theirs = self._summaries.get(segment, nothing), summaries.get(
                    segment, nothing
                )
                if mine[1] != theirs[1] and self._source.get(segment) != peer:
                    found.setdefault(peer, []).append(segment)
                    both[segment] = True
        for segment in both:
            self._summaries.pop(segment, None)  # its keys are counted individually
            source = self._source.get(segment)
            if source is not None:
                found.setdefault(source, []).append(segment)
            else:
                what = KEYS if self.what == LEN else self.what
                self._add(self.reads.local(self.table, segment, what, deleted=True))
        return found

    def _check(self) -> None:
        if self._parts or self._over:
            return
        if not self._compared:
            self._compared = True
            what = KEYS if self.what == LEN else self.what
            for peer, segments in self._divergent_segments().items():
                self._begin(SegmentScan(self, peer, segments, what, deleted=True))
            if self._parts:
                return
        self._close()
        self._overlay()
        self.reads.causality.wait(self.seen, self._on_caught_up)

    def _on_caught_up(self, ok: bool) -> None:
        if not ok:
            self._on_result(unavailable(sorted(self._requested_from), self.table, []))
        elif self._counting:
            apart = len(self._visible_writes())
            counted = sum(count for count, _ in self._summaries.values())
            self._on_result(counted + apart if self.what == LEN else apart)
        else:
            self._on_result(self._visible_writes())

    def _visible_writes(self) -> list[Write]:
        return [write for write in self._found.values() if write.kind is not None]

    def _overlay(self) -> None:
        """Add the local entries that await handoff or were written while joining.

        They may be newer than what the owners sent.
        """
        replica, table = self.context.replica, self.table
        if self.what == LEN:
            return
        segments = [segment for held, segment in self.reads.handoff.foreign if held == table]
        if self._copies is None and not self.reads.serves(table, 0):
            segments = replica.segments(table)
        for segment in segments:
            self._add(self.reads.local(table, segment, self.what, deleted=True))

    # --- completion -------------------------------------------------------------------------------

    def _timeout(self) -> None:
        needed = [part for part in self._parts.values() if part.needed]
        self._failed.update({part.peer: True for part in needed})
        if needed:
            self._fail([s for part in needed for s in part.segments])
            return
        for part in list(self._parts.values()):
            part.give_up()
        self._parts.clear()
        self._compared = True
        self._check()

    def _fail(self, segments: Iterable[int]) -> None:
        listed = list(segments)
        nodes = dict(self._failed)
        for segment in listed:
            position = 0 if segment == WHOLE else segment
            owners = self.context.owners(self.table, position)
            silent = [n for n in owners if n not in self.context.linked and n != self.context.me]
            nodes.update(dict.fromkeys(silent, True))
        if not self._over:
            self._close()
            self._on_result(unavailable(nodes, self.table, listed))

    def _close(self) -> None:
        self._over = True
        if self._timer is not None:
            self._timer.cancel()
        for part in list(self._parts.values()):
            part.give_up()
        self._parts.clear()
