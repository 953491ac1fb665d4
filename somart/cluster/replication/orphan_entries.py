"""Recovery of orphans: quarantined entries that other members now own (design/replicas.md).

They may be the last copies if a segment's owners were removed or wiped one after another. The node
therefore compares them with an owner. Entries that the owner lacks and that cannot have been
deleted are reinstated and handed off.
"""

from __future__ import annotations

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
        self._open: dict[str, dict[int, set[str]]] = {}

    def begin(self) -> None:
        """Start recovery once this node has fetched its own segments.

        Entries still quarantined in those segments are stale and are dropped. The other segments
        are queued for comparison with their owners.
        """
        context, quarantine = self._context, self._quarantine
        self._open = {}
        for table in context.replica.tables:
            sharded = context.replica.copies(table) is not None
            for segment in sorted(quarantine.segments(table)):
                if sharded and not context.owns(table, segment):
                    self._open.setdefault(table, {})[segment] = set()
                else:
                    quarantine.discard(table, segment)
        note = quarantine.take_report()
        if note:
            context.note(note)

    def step(self) -> None:
        """Compare the remaining segments with their connected owners. Call repeatedly."""
        for table, segments in list(self._open.items()):
            requested: dict[str, list[int]] = {}
            for segment, without in list(segments.items()):
                owners = self._owners(table, segment)
                if owners <= without:
                    self._adopt_last_copies(table, segment, self._collected(table, segment))
                    continue
                peers = sorted(peer for peer in owners - without if peer in self._context.linked)
                if peers:
                    requested.setdefault(peers[0], []).append(segment)
            for peer, wanted in requested.items():
                self._send_request(peer, table, wanted)

    def _owners(self, table: str, segment: int) -> set[str]:
        context = self._context
        owners = {*context.owners(table, segment), *context.ready_owners(table, segment)}
        return owners - {context.me}

    def _send_request(self, peer: str, table: str, segments: list[int]) -> None:
        comparison = self._begin(peer)
        if comparison is None:
            return

        def through(name: str, page: Confirmed, lacking: list[int]) -> None:
            absent = frozenset(lacking)
            open_ones = self._open.get(name, {})
            for segment in page:
                if segment in absent and segment in open_ones:
                    open_ones[segment].add(peer)
                else:
                    open_ones.pop(segment, None)
                    self._quarantine.discard(name, segment)

        comparison.compare_segments(table, segments, through, None)

    def _adopt_last_copies(self, table: str, segment: int, collected: int) -> None:
        """Reinstate the entries of a segment that no owner has."""
        del self._open[table][segment]
        writes = list(self._quarantine.take_surviving(table, segment, collected))
        if writes:
            self._take(writes, self._quarantine.seen)
        self._quarantine.discard(table, segment)
