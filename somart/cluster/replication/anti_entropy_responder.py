"""The stateless responding side of anti-entropy (see `anti_entropy.py`)."""

from ...core.protocols.wire.messages import (
    SyncDiffers,
    SyncDone,
    SyncEntries,
    SyncRequest,
    SyncSummary,
    VersionWire,
    Write,
    size_of,
)
from .anti_entropy import GROUPS, KEYS, MAX_KEYS_PER_MESSAGE, TABLES, page
from .anti_entropy_sessions import SyncSessions
from .causal_delivery import Causality
from .causal_retention import RetainedWrites
from .context import ReplicationContext
from .quarantine import Quarantine
from .ring_segment_fetch import SegmentFetcher
from .segment_digests import SegmentDigests, differing
from .tombstone_gc import TombstoneCollector

_LISTED_KEY_BYTES = 64
"""The estimated size of a key and its version in a message."""


class SyncResponder:
    """Responds to the anti-entropy requests of all peers."""

    def __init__(
        self,
        context: ReplicationContext,
        causality: Causality,
        quarantine: Quarantine,
        sync_sessions: SyncSessions,
        retained_writes: RetainedWrites,
        fetcher: SegmentFetcher,
        tombstone_gc: TombstoneCollector,
    ) -> None:
        self._context = context
        self._digests = SegmentDigests(context)
        self._causality = causality
        self._quarantine = quarantine
        self._sync_sessions = sync_sessions
        self._retained_writes = retained_writes
        self._fetcher = fetcher
        self._tombstone_gc = tombstone_gc

    def request(self, peer: str, message: SyncRequest) -> None:
        """Respond to a peer's digests with the parts that differ locally."""
        if message.level == KEYS:
            self._context.send(peer, self._summary(message))
            return
        tables: list[str] = []
        numbers: list[int] = []
        known = self._context.replica.placements
        if message.level == TABLES:
            tables = [
                table
                for table, digest in message.tables
                if table in known and self._digests.root(peer, table) != digest
            ]
        elif message.table in known and message.level == GROUPS:
            mine = self._digests.groups(peer, message.table)
            numbers = differing(mine, dict(message.digests))
        elif message.table in known:
            mine = self._digests.within(peer, message.table, message.within)
            numbers = differing(mine, dict(message.digests))
        settled = self._tombstone_gc.watermark_report() if message.settled is not None else None
        response = SyncDiffers(
            message.request,
            tables,
            numbers,
            self._fetcher.complete and self._causality.caught_up(),
            self._causality.vector(),
            self._causality.received(),
            settled,
            self._retained_writes.released,
            self._context.fingerprint(),
        )
        self._context.send(peer, response)

    def _summary(self, message: SyncRequest) -> SyncSummary:
        """Build the key-level response for as many segments as fit, but at least one."""
        replica, table = self._context.replica, message.table
        peer_digests = dict(message.digests)
        differing: list[int] = []
        lacking: list[int] = []
        undecided: list[int] = []
        listed: list[tuple[str, VersionWire]] = []
        entries: list[Write] = []
        covered = 0
        is_known = table in replica.placements
        digests = replica.digests(table) if is_known else {}
        remaining_bytes = self._context.config.page_bytes
        quarantined = self._quarantine.segments(table)
        holds = self._fetcher.held_predicate(table) if is_known else lambda _: False
        segments = message.within if is_known else []
        for segment in segments:
            digest = digests.get(segment, 0)
            equal = digest == peer_digests.get(segment, 0)
            keys = [] if equal else replica.summary(table, segment)
            full = remaining_bytes <= 0 or len(listed) + len(keys) > MAX_KEYS_PER_MESSAGE
            if keys and full and differing:
                break
            covered += 1
            if not holds(segment):
                lacking.append(segment)
                if segment in quarantined:
                    undecided.append(segment)
            if equal:
                continue
            differing.append(segment)
            writes: list[Write] = []
            # The peer has nothing in this segment, so sending the entries saves a round trip.
            if segment not in peer_digests:
                writes = replica.writes_of(table, [key for key, _ in keys])
            size = sum(map(size_of, writes))
            if writes and size <= max(remaining_bytes, 0):
                entries.extend(writes)
            else:
                listed.extend(keys)
                size = _LISTED_KEY_BYTES * len(keys)
            remaining_bytes -= size
        collected = self._tombstone_gc.gc_horizons(table, message.within[:covered])
        seen = self._causality.vector()
        return SyncSummary(
            message.request,
            table,
            covered,
            differing,
            listed,
            entries,
            lacking,
            seen,
            collected,
            self._retained_writes.released,
            undecided,
        )

    def entries(self, peer: str, message: SyncEntries) -> None:
        """Merge a peer's entries and, once they are durable, send the ones it requested."""

        def durable(ok: bool) -> None:
            if ok:
                writes, _ = page(self._context, message.table, message.wanted)
                done = SyncDone(
                    message.request,
                    writes,
                    self._causality.vector(),
                    self._retained_writes.released,
                )
                self._context.send(peer, done)
                self._context.wake()

        if message.writes:
            self._sync_sessions.on_push(message.writes, message.seen, durable)
        else:
            durable(True)
