"""Coordinates reads of keys on other nodes, and serves the reads of peers (design/replicas.md).

A read of one key (`read_repair.py`), of a table (`remote_scans.py`) or of the rows that match a
query (`remote_searches.py`) returns the newest state known to any connected owner. If no node
responds for a segment, the read fails with an error that names the nodes and segments. It never
returns a partial result.
"""

from collections.abc import Callable, Iterable

from ...core.errors import SomaError
from ...core.protocols.ring_hash import segment_of
from ...core.protocols.wire.messages import Get, GetReply, Values, ValuesReply, Write, size_of
from ..eventual.remote_reads import SearchCallback
from ..eventual.replica_state import to_wire
from ..eventual.shard_search import ShardQuery
from .anti_entropy import MAX_KEYS_PER_MESSAGE
from .causal_delivery import Causality
from .context import ReplicationContext
from .read_repair import KeyRead
from .read_source import ScanPlan
from .remote_scans import DIGESTS, KEYS, LEN, VALUES, SegmentScan, TableScan
from .remote_searches import TableSearch, respond_to_search
from .ring_segment_fetch import SegmentFetcher
from .segment_handoff import SegmentHandoff


class ReadCoordinator:
    """Performs remote reads for the engine and responds to the reads of peers."""

    def __init__(
        self,
        context: ReplicationContext,
        causality: Causality,
        fetcher: SegmentFetcher,
        handoff: SegmentHandoff,
    ) -> None:
        self.context = context
        self.causality = causality
        self._fetcher = fetcher
        self.handoff = handoff
        self.open: dict[int, KeyRead | SegmentScan | TableSearch] = {}
        self._planned_view: tuple[object, ...] = ()
        self._planned_served: frozenset[int] = frozenset()
        self._plan = ScanPlan([], {}, [], {})

    # --- outgoing reads ---------------------------------------------------------------------------

    def serves(self, table: str, segment: int) -> bool:
        """Return whether this node can currently serve a segment."""
        if not self.causality.caught_up():
            return False
        return self._fetcher.serves(table, segment)

    def can_read_locally(self, table: str, key: str) -> bool:
        """Return whether this node can serve a key without querying other nodes."""
        if not self.serves(table, segment_of(key)):
            return False
        replica = self.context.replica
        return replica.copies(table) is None or replica.version(table, key) is not None

    def has_whole_table(self, table: str) -> bool:
        """Return whether this node can serve all of `table` without querying other nodes."""
        context = self.context
        copies = context.replica.copies(table)
        others = any(member in context.linked for member in context.others())
        if copies is None or (len(context.ring.ids) <= copies and not others):
            return self.causality.caught_up() and self._fetcher.has_whole_table(table)
        return False  # other owners may have newer entries

    def get(
        self, table: str, key: str, on_result: Callable[[Write | SomaError | None], None]
    ) -> None:
        """Read a key from its owners."""
        KeyRead(self, table, key, on_result).begin()

    def entries(
        self, table: str, values: bool, on_result: Callable[[list[Write] | SomaError], None]
    ) -> None:
        """Read all entries of `table`, or only its keys if `values` is false."""

        def listed(result: list[Write] | int | SomaError) -> None:
            assert not isinstance(result, int)
            on_result(result)

        TableScan(self, table, VALUES if values else KEYS, listed).begin()

    def search(
        self,
        table: str,
        query: ShardQuery,
        after: str | None,
        limit: int | None,
        on_result: SearchCallback,
    ) -> None:
        """Read the first `limit` rows of a sharded table that may match `query`, in its order.

        `after` is the key at which to start, exclusively, if the query has no index.
        """
        TableSearch(self, table, query, limit, on_result).begin(
            None if after is None else (0, after)
        )

    def count(self, table: str, on_result: Callable[[int | SomaError], None]) -> None:
        """Count the entries of `table`."""

        def counted(result: list[Write] | int | SomaError) -> None:
            assert not isinstance(result, list)
            on_result(result)

        TableScan(self, table, LEN, counted).begin()

    def on_response(self, peer: str, message: GetReply | ValuesReply) -> None:
        """Route a response to its read, ignoring late ones."""
        request = self.open.get(message.request)
        if request is not None:
            request.on_response(peer, message)

    def disconnected(self, peer: str) -> None:
        """Tell the open reads that `peer` will not respond."""
        for request in list(self.open):
            query = self.open.get(request)  # finishing one read can finish others
            if query is not None:
                query.lost(peer)

    def plan(self, table: str, copies: int) -> ScanPlan:
        """Return where to read each segment of `table`, and which owners to check it against.

        The plan is cached until the ring, the links or the served segments change.
        """
        context = self.context
        served = self.served_segments(table)
        view = (copies, context.ring.ids, context.ready_ring.ids, tuple(sorted(context.linked)))
        if self._planned_view == view and self._planned_served is served:
            return self._plan
        local: list[int] = []
        requested: dict[str, list[int]] = {}
        unavailable: list[int] = []
        checked: dict[str, list[int]] = {}
        linked_owners: dict[tuple[tuple[str, ...], tuple[str, ...]], list[str]] = {}
        placements = zip(context.ready_ring.table(copies), context.ring.table(copies), strict=True)
        for segment, owner_lists in enumerate(placements):
            if owner_lists not in linked_owners:
                owners = dict.fromkeys((*owner_lists[0], *owner_lists[1]))
                linked_owners[owner_lists] = [
                    owner for owner in owners if owner in context.linked and owner != context.me
                ]
            others = linked_owners[owner_lists]
            if segment in served:
                local.append(segment)
            elif others:
                requested.setdefault(others[0], []).append(segment)
                others = others[1:]
            else:
                unavailable.append(segment)
            for owner in others:
                checked.setdefault(owner, []).append(segment)
        self._planned_view, self._planned_served = view, served
        self._plan = ScanPlan(local, requested, unavailable, checked)
        return self._plan

    # --- incoming reads ---------------------------------------------------------------------------

    def on_get(self, peer: str, message: Get) -> None:
        """Respond to a peer's read of one key."""

        def reply(ok: bool) -> None:
            rejected = "not up to date" if not ok else ""
            write = None
            if message.table not in self.context.replica.placements:
                rejected = "no such slot"
            elif ok:
                write = self.context.replica.write_of(message.table, message.key)
                if not self.serves(message.table, segment_of(message.key)):
                    rejected = "not held"
            seen = self.causality.vector()
            self.context.send(peer, GetReply(message.request, write, rejected, seen))
            self.context.wake()

        self.causality.wait(message.after, reply)

    def handle_scan_request(self, peer: str, message: Values) -> None:
        """Respond to a peer's request for a page of entries."""

        def reply(ok: bool) -> None:
            if message.table not in self.context.replica.placements:
                response = ValuesReply(message.request, [], "", message.segments, "no such slot")
            elif not ok:
                response = ValuesReply(message.request, [], "", message.segments, "not up to date")
            elif message.search is not None:
                response = respond_to_search(self, message, message.search)
            else:
                response = self._page(message)
            self.context.send(peer, response)
            self.context.wake()

        self.causality.wait(message.after, reply)

    def served_segments(self, table: str) -> frozenset[int]:
        """Return the segments of a sharded table that this node can currently serve."""
        return self._fetcher.served_segments(table) if self.causality.caught_up() else frozenset()

    def _page(self, message: Values) -> ValuesReply:
        """Build a page of entries from the cursor on, ending at a segment boundary."""
        replica, table = self.context.replica, message.table
        lacking: list[int] = []
        segments: list[int] = replica.segments(table)
        if message.segments:
            served = self.served_segments(table)
            requested = frozenset(message.segments)
            lacking = sorted(requested - served)
            segments = [
                segment for segment in segments if segment in requested and segment in served
            ]
        elif not self.serves(table, 0):  # a fully replicated table is served as a whole
            return ValuesReply(message.request, [], "", [0], "not held")
        begin = int(message.cursor) if message.cursor else 0
        writes: list[Write] = []
        summaries: list[tuple[int, int, int]] = []
        size = 0
        cursor = ""
        for segment in segments:
            if segment < begin:
                continue
            if size > self.context.config.page_bytes or len(writes) >= MAX_KEYS_PER_MESSAGE:
                cursor = str(segment)
                break
            segment_writes = self.local(table, segment, message.what, message.deleted)
            writes.extend(segment_writes)
            size += sum(map(size_of, segment_writes))
            if message.segments and not message.deleted:
                counting = message.what == LEN
                summaries.append((segment, *self.summary(table, segment, counting)))
        seen = self.causality.vector()
        return ValuesReply(message.request, writes, cursor, lacking, "", seen, summaries)

    def summary(self, table: str, segment: int, counting: bool = True) -> tuple[int, int]:
        """Return a segment's visible key count and the digest of its undeleted keys."""
        replica = self.context.replica
        count = replica.count(table, segment) if counting else 0
        return count, replica.present(table).get(segment, 0)

    def local(self, table: str, segment: int, what: str, deleted: bool = False) -> list[Write]:
        """Return the local entries of a segment, including tombstones if `deleted` is set."""
        replica = self.context.replica
        if what in (LEN, DIGESTS):
            return []
        keys: Iterable[str] = replica.visible(table, segment)
        if deleted:
            keys = [key for key in replica.keys_of(table, segment) if key[:2] != "__"]
        if what == VALUES:
            return replica.writes_of(table, keys)
        listed = []
        for key in keys:
            version = replica.version(table, key)
            if version is not None:
                kind = None if deleted and not replica.has_entry(table, key) else ""
                listed.append(Write(table, key, to_wire(version), kind, ""))
        return listed
