"""Recovery of orphans: quarantined entries that other members now own (design/replicas.md).

They may be the last copies if a segment's owners were removed or wiped one after another. The node
therefore compares them with an owner. Entries that the owner lacks and that cannot have been
deleted are reinstated and handed off.
"""

from collections.abc import Callable

from ...core.protocols.wire.messages import VectorWire, Write
from .anti_entropy import Confirmed, SyncSession
from .context import ReplicationContext
from .quarantine import Quarantine


class OrphanSegments:
    """The quarantined segments that other members own, each with the owners known to lack it."""

    def __init__(
        self,
        context: ReplicationContext,
        quarantine: Quarantine,
        begin: Callable[[str], SyncSession | None],
        take: Callable[[list[Write], VectorWire], bool],
        collected: Callable[[str, int], int],
    ) -> None:
        self._context = context
        self._quarantine = quarantine
        self._begin = begin
        self._take = take
        self._collected = collected
        self._unresolved: dict[str, dict[int, set[str]]] = {}
        """Per table and segment, the owners that are known to lack the segment."""

    def begin(self) -> None:
        """Start recovery once this node has fetched its own segments.

        Entries still quarantined in those segments are stale and are dropped. The other segments
        are queued for comparison with their owners.
        """
        context, quarantine = self._context, self._quarantine
        self._unresolved = {}
        for table in context.replica.tables:
            sharded = context.replica.copies(table) is not None
            for segment in sorted(quarantine.segments(table)):
                if sharded and not context.owns(table, segment):
                    self._unresolved.setdefault(table, {})[segment] = set()
                else:
                    quarantine.discard(table, segment)
        report = quarantine.take_report()
        if report:
            context.log(report)

    def step(self) -> None:
        """Compare the remaining segments with their connected owners. Call repeatedly."""
        for table, segments in list(self._unresolved.items()):
            requested: dict[str, list[int]] = {}
            for segment, owners_lacking in list(segments.items()):
                owners = self._owners(table, segment)
                if owners <= owners_lacking:
                    self._adopt_last_copies(table, segment, self._collected(table, segment))
                    continue
                peers = sorted(
                    peer for peer in owners - owners_lacking if peer in self._context.linked
                )
                if peers:
                    requested.setdefault(peers[0], []).append(segment)
            for peer, wanted in requested.items():
                self._send_request(peer, table, wanted)

    def _owners(self, table: str, segment: int) -> set[str]:
        context = self._context
        owners = {*context.owners(table, segment), *context.ready_owners(table, segment)}
        return owners - {context.me}

    def _send_request(self, peer: str, table: str, segments: list[int]) -> None:
        """Compare `segments` with their owner `peer`, and drop those that it holds completely."""
        session = self._begin(peer)
        if session is None:
            return

        def on_segments(name: str, page: Confirmed, lacking: list[int]) -> None:
            absent = frozenset(lacking)
            unresolved = self._unresolved.get(name, {})
            for segment in page:
                if segment in absent and segment in unresolved:
                    unresolved[segment].add(peer)
                else:
                    unresolved.pop(segment, None)
                    self._quarantine.discard(name, segment)

        session.compare_segments(table, segments, on_segments, None)

    def _adopt_last_copies(self, table: str, segment: int, collected: int) -> None:
        """Reinstate the entries of a segment that no owner has."""
        del self._unresolved[table][segment]
        writes = list(self._quarantine.take_surviving(table, segment, collected))
        if writes:
            self._take(writes, self._quarantine.seen)
        self._quarantine.discard(table, segment)
