"""Distributed table scans, for `keys`, `values` and `len`.

Each segment is read from one owner, with failover to another. The other connected owners send only
digests. On a mismatch, all of them send their entries including tombstones, and the later versions
win, as for a single key. Consistent replicas thus cost one digest per non-empty segment.

This node's copies of other owners' keys take part too, since they may be newer. They may also have
been deleted since, so the owners of those segments send their tombstones from the start.
"""

from collections.abc import Callable, Iterable

from ...core.errors import SomaError
from ...core.protocols.wire.messages import GetReply, Values, ValuesReply, VectorWire, Write
from ..timer_queue import ScheduledAction
from .read_repair import WHOLE_TABLE, keep_newest, unavailable
from .read_source import ReadSource, ScanPlan

KEYS = "keys"
VALUES = "values"
LEN = "len"
DIGESTS = "digests"

SegmentSummaries = dict[int, tuple[int, int]]
"""Per segment, the key count and digest, excluding deleted keys."""


class SegmentScan:
    """A request to one owner for some segments of a table.

    Without `what`, it reads the segments for the scan, which cannot complete without them
    (`needed`). With `what`, it only checks or repairs them, and may fail. `deleted` includes
    tombstones.
    """

    def __init__(
        self, scan: TableScan, peer: str, segments: list[int], what: str = "", deleted: bool = False
    ) -> None:
        self._scan = scan
        self.peer = peer
        self.segments = segments
        self.needed = not what
        self.request = 0
        self.writes: list[Write] = []
        self.summaries: SegmentSummaries = {}
        self.lacking: list[int] = []
        self._what = what or scan.what
        self.deleted = deleted
        self._timer: ScheduledAction | None = None

    def request_page(self, cursor: str = "") -> None:
        """Request the page that starts at `cursor`. An optional request gets a shorter timeout."""
        scan = self._scan
        context = scan.context
        self._close()
        self.request = scan.reads.context.next_request_id()
        scan.reads.open[self.request] = self
        listed = [segment for segment in self.segments if segment != WHOLE_TABLE]
        after = scan.reads.causality.vector()
        message = Values(self.request, scan.table, listed, self._what, after, cursor, self.deleted)
        context.send(self.peer, message)
        delay = max(1, context.config.read_timeout_ms // (2 if self.needed else 4))
        self._timer = context.later(delay, lambda: self.lost(self.peer))

    def _close(self) -> None:
        self._scan.reads.open.pop(self.request, None)
        if self._timer is not None:
            self._timer.cancel()

    def on_response(self, peer: str, message: GetReply | ValuesReply) -> None:
        """Collect a page, and request the next one or report the outcome to the scan."""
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
            self._scan.seen[origin] = max(number, self._scan.seen.get(origin, 0))
        if message.lacking and self.needed:
            self._close()  # a page's counts are useless if a segment is missing
            self._scan.on_partial_reply(self)
        elif message.cursor:
            self.request_page(message.cursor)
        else:
            self._close()
            self._scan.on_complete_reply(self)

    def lost(self, peer: str) -> None:
        if peer == self.peer:
            self._close()
            self._scan.failed(self)

    def cancel(self) -> None:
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
        self._unserved = frozenset(self._unserved_segments())
        """The segments whose local entries are merged with those of their owners."""
        self._counting = what == LEN
        # Entries awaiting handoff may be unknown to their owners, so counts are not enough.
        self.what = KEYS if self._counting and (self._unserved or self._copies is None) else what
        self._entries: dict[str, Write] = {}
        self._summaries: SegmentSummaries = {}
        self._source: dict[int, str] = {}
        """Per segment, the owner that sent its entries. Other segments were read locally."""
        self._checks: dict[str, tuple[list[int], SegmentSummaries]] = {}
        """Per checking owner, the segments that it holds and their summaries."""
        self._compared = False
        """Whether the digests have been compared, which happens once."""
        self._parts: dict[int, SegmentScan] = {}
        self._tried: dict[int, list[str]] = {}
        """Per segment, the owners that have failed to supply it."""
        self._failed: dict[str, bool] = {}
        self._requested_from: dict[str, bool] = {}
        self._timer: ScheduledAction | None = None
        self._ended = False

    def _unserved_segments(self) -> list[int]:
        """Return the segments with entries that await handoff or were written while joining."""
        if self._copies is None:
            return [] if self.reads.serves(self.table, 0) else [WHOLE_TABLE]
        return [segment for table, segment in self.reads.handoff.foreign if table == self.table]

    def begin(self) -> None:
        """Start the scan. The result is delivered once, immediately or later."""
        self._timer = self.context.later(self.context.config.read_timeout_ms, self._timeout)
        if self._copies is None:
            self._send_request([WHOLE_TABLE])
        else:
            self._execute_plan(self.reads.plan(self.table, self._copies))
        self.context.wake()

    def _send_request(self, segments: list[int]) -> None:
        """Read `segments` locally or from owners that have not failed yet."""
        requested: dict[str, list[int]] = {}
        local: list[int] = []
        unavailable_segments: list[int] = []
        for segment in segments:
            if self.reads.serves(self.table, 0 if segment == WHOLE_TABLE else segment):
                local.append(segment)
                continue
            peer = self._choose_owner(segment)
            if peer is None:
                unavailable_segments.append(segment)
            else:
                requested.setdefault(peer, []).append(segment)
        self._execute_plan(ScanPlan(local, requested, unavailable_segments, {}))

    def _execute_plan(self, plan: ScanPlan) -> None:
        """Read the local segments and request the others. Fail if any has no source."""
        if plan.unavailable:
            self._fail(plan.unavailable)
            return
        self._read_local(plan.local)
        for peer, group in plan.requested.items():
            self._requested_from[peer] = True
            self._request_from(peer, group, needed=True)
        for peer, group in plan.checked.items():
            self._request_from(peer, group, needed=False)
        self._finish_if_done()

    def _request_from(self, peer: str, segments: list[int], *, needed: bool) -> None:
        """Request the entries of `segments` if they are `needed`, and otherwise their digests.

        For an unserved segment, either is replaced by the entries including tombstones.
        """
        if unserved := sorted(self._unserved.intersection(segments)):
            self._begin(SegmentScan(self, peer, unserved, "" if needed else self.what, True))
            segments = [segment for segment in segments if segment not in self._unserved]
        if segments:
            self._begin(SegmentScan(self, peer, segments, "" if needed else DIGESTS))

    def _begin(self, part: SegmentScan) -> None:
        self._parts[id(part)] = part
        part.request_page()

    def _choose_owner(self, segment: int) -> str | None:
        """Return a connected owner that has not failed for `segment`, ready ones first, or None."""
        context = self.context
        tried = self._tried.get(segment, ())
        position = 0 if segment == WHOLE_TABLE else segment
        for owners in (context.ready_owners, context.owners):
            for owner in owners(self.table, position):
                if owner in context.linked and owner not in tried and owner != context.me:
                    return owner
        return None

    def _exclude_peer(self, peer: str, segments: list[int]) -> None:
        for segment in segments:
            self._tried.setdefault(segment, []).append(peer)

    def _read_local(self, segments: list[int]) -> None:
        """Add this node's summaries of `segments` and, unless it only counts, their entries."""
        replica = self.context.replica
        if segments == [WHOLE_TABLE]:
            segments = replica.segments(self.table)
        held = replica.digests(self.table)
        wanted = frozenset(segments)
        for segment in sorted(held):
            if segment in wanted:
                self._summaries[segment] = self.reads.summary(self.table, segment, self.what == LEN)
                if self.what != LEN:
                    self._add(self.reads.local(self.table, segment, self.what))

    def _add(self, writes: list[Write]) -> None:
        keep_newest(self._entries, writes, with_values=self.what == VALUES)

    # --- segment requests -------------------------------------------------------------------------

    def on_complete_reply(self, part: SegmentScan) -> None:
        """Handle an owner's complete response."""
        del self._parts[id(part)]
        if part.needed:
            self._summaries.update(part.summaries)
            self._source.update(dict.fromkeys(part.segments, part.peer))
        elif not part.deleted:
            absent = frozenset(part.lacking)
            checked = [segment for segment in part.segments if segment not in absent]
            self._checks[part.peer] = checked, part.summaries
        self._add(part.writes)
        self._finish_if_done()

    def on_partial_reply(self, part: SegmentScan) -> None:
        """Retry the segments that an owner lacks elsewhere, and request the rest from it again."""
        del self._parts[id(part)]
        absent = frozenset(part.lacking)
        rest = [segment for segment in part.segments if segment not in absent]
        if rest and len(rest) < len(part.segments):
            self._request_from(part.peer, rest, needed=True)
        missing = [
            segment for segment in part.segments if segment in absent or segment == WHOLE_TABLE
        ]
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
            self._finish_if_done()

    # --- digest mismatches ------------------------------------------------------------------------

    def _divergent_segments(self) -> dict[str, list[int]]:
        """Return, per owner, the mismatched segments that it must send in full."""
        requests: dict[str, list[int]] = {}
        mismatched: dict[int, bool] = {}
        empty = 0, 0
        for peer, (segments, summaries) in self._checks.items():
            for segment in segments:
                _, own_digest = self._summaries.get(segment, empty)
                _, peer_digest = summaries.get(segment, empty)
                if own_digest != peer_digest and self._source.get(segment) != peer:
                    mismatched[segment] = True
        # Digests omit tombstones, so an owner whose digest matches may have the only one.
        for peer, (segments, _) in self._checks.items():
            for segment in segments:
                if segment in mismatched and self._source.get(segment) != peer:
                    requests.setdefault(peer, []).append(segment)
        for segment in mismatched:
            self._summaries.pop(segment, None)  # its keys are counted individually
            source = self._source.get(segment)
            if source is not None:
                requests.setdefault(source, []).append(segment)
            else:
                what = KEYS if self.what == LEN else self.what
                self._add(self.reads.local(self.table, segment, what, deleted=True))
        return requests

    def _finish_if_done(self) -> None:
        """Once no request is open, reread the mismatched segments, and then deliver the result."""
        if self._parts or self._ended:
            return
        if not self._compared:
            self._compared = True
            what = KEYS if self.what == LEN else self.what
            for peer, segments in self._divergent_segments().items():
                self._begin(SegmentScan(self, peer, segments, what, deleted=True))
            if self._parts:
                return
        self._close()
        self._add_local_entries()
        self.reads.causality.wait(self.seen, self._on_caught_up)

    def _on_caught_up(self, ok: bool) -> None:
        """Deliver the result. `ok`: this node has seen all that the owners had (`causal`)."""
        if not ok:
            self._on_result(unavailable(sorted(self._requested_from), self.table, []))
        elif self._counting:
            count = len(self._visible_writes())
            if self.what == LEN:  # only mismatched segments were listed, and the rest were counted
                count += sum(keys for keys, _ in self._summaries.values())
            self._on_result(count)
        else:
            self._on_result(self._visible_writes())

    def _visible_writes(self) -> list[Write]:
        return [write for write in self._entries.values() if write.kind is not None]

    def _add_local_entries(self) -> None:
        """Add the local entries of the unserved segments, which may be newer than the owners'."""
        segments = sorted(self._unserved)
        if segments == [WHOLE_TABLE]:
            segments = self.context.replica.segments(self.table)
        for segment in segments:
            self._add(self.reads.local(self.table, segment, self.what, deleted=True))

    # --- completion -------------------------------------------------------------------------------

    def _timeout(self) -> None:
        """Fail if a needed segment is still missing, and otherwise finish without the checks."""
        needed = [part for part in self._parts.values() if part.needed]
        self._failed.update({part.peer: True for part in needed})
        if needed:
            self._fail([*part.segments for part in needed])
            return
        for part in list(self._parts.values()):
            part.cancel()
        self._parts.clear()
        self._compared = True
        self._finish_if_done()

    def _fail(self, segments: Iterable[int]) -> None:
        """Fail the scan, naming the owners of `segments` that have failed or are disconnected."""
        listed = list(segments)
        nodes = dict(self._failed)
        for segment in listed:
            position = 0 if segment == WHOLE_TABLE else segment
            owners = self.context.owners(self.table, position)
            silent = [
                owner
                for owner in owners
                if owner not in self.context.linked and owner != self.context.me
            ]
            nodes.update(dict.fromkeys(silent, True))
        if not self._ended:
            self._close()
            self._on_result(unavailable(nodes, self.table, listed))

    def _close(self) -> None:
        self._ended = True
        if self._timer is not None:
            self._timer.cancel()
        for part in list(self._parts.values()):
            part.cancel()
        self._parts.clear()
