"""The journal of a node's own batches, kept until every recipient has them (design/replicas.md).

A batch is stored in the commit that it describes, and is sent only once that commit is durable.
Otherwise a crash could reuse its number, and peers would discard the new batch as a duplicate.
"""

from collections.abc import Iterable

import msgspec

from ...core.protocols.conflict_resolution import HlcTimestamp
from ...core.protocols.key_versions import Version, decode_version, encode_version, write_stamp
from ...core.protocols.wire.messages import Batch, VectorWire, Write
from ..eventual.replica_state import JOURNAL, SystemRows
from .context import ReplicationContext
from .system_rows import SystemRowCache
from .version_vector import member_of

STATE = "core"
"""The system table for the replication core's persistent scalar values."""

_HEAD = "head"
_LOST = "lost"
_LOST_FROM = "lost_from"
LATEST = HlcTimestamp(2**62, 0, "")
_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder(Batch).decode


def _row_key(number: int) -> str:
    return f"{number:012x}"


class BatchJournal:
    """The batches from `first` to `last`, of which those up to `durable` may be sent.

    A full journal evicts its oldest batches even if they are unacknowledged, and `last_evicted` is
    the last one evicted. Anti-entropy must then deliver their entries. Until that is confirmed,
    this node may have the only copy of its writes since the timestamp `evicted_since`.
    """

    def __init__(self, context: ReplicationContext, store: SystemRowCache) -> None:
        self._context = context
        self._store = store
        self.batches: dict[int, Batch] = {}
        for key, value in sorted(store.stored(JOURNAL).items()):
            batch = _decode(value)
            if batch.origin == store.origin:
                self.batches[int(key, 16)] = batch
        state = store.stored(STATE)
        self.last = max(int(state.get(_HEAD, 0)), *self.batches, 0)
        self.last_evicted = int(state.get(_LOST, 0))
        self.evicted_since = (
            decode_version(state[_LOST_FROM]).stamp if _LOST_FROM in state else None
        )
        self.durable = self.last
        self._dropped: list[int] = []
        """The dropped batches whose rows have not been deleted yet."""
        self._pending_rows: dict[tuple[str, str], str | bytes | None] = {}
        """The rows that each commit includes until one is durable (see `add_pending_rows`)."""
        self._pending_rows_batch = 0
        """The batch whose commit stores the pending rows, or 0 if none is in flight."""

    @property
    def first(self) -> int:
        """The earliest batch in the journal, or `last + 1` if it is empty."""
        return next(iter(self.batches), self.last + 1)

    def append(self, writes: list[Write], depends: VectorWire, keep: bool) -> SystemRows:
        """Number a new batch and return the rows that its commit must store.

        The batch itself is retained only with `keep`, which means that it has recipients.
        """
        self.last += 1
        rows: dict[tuple[str, str], str | None] = {}
        if keep:
            batch = Batch(self._store.origin, self.last, self.last - 1, depends, writes)
            self.batches[self.last] = batch
            rows[JOURNAL, _row_key(self.last)] = _encode(batch).decode()
            self._evict_overflow(rows)
        else:
            rows[STATE, _HEAD] = str(self.last)
        for number in self._dropped:
            rows[JOURNAL, _row_key(number)] = None
        self._dropped.clear()
        if not self._pending_rows:
            return rows
        if not self._pending_rows_batch:
            self._pending_rows_batch = self.last
        return {**self._pending_rows, **rows}

    def _evict_overflow(self, rows: dict[tuple[str, str], str | None]) -> None:
        while len(self.batches) > self._context.config.journal_batches:
            self.last_evicted = next(iter(self.batches))
            self._mark_evicted(self.batches[self.last_evicted], rows)
            self.drop(self.last_evicted)
            rows[STATE, _LOST] = str(self.last_evicted)

    def _mark_evicted(self, batch: Batch, rows: dict[tuple[str, str], str | None]) -> None:
        """Record that other nodes may lack the writes of `batch`."""
        since = self._earliest_timestamp(batch)
        if self.evicted_since is None or since < self.evicted_since:
            self.evicted_since = since
            rows[STATE, _LOST_FROM] = encode_version(Version(since))

    def stored(self, number: int) -> None:
        """Mark all batches up to `number` as durable."""
        self.durable = max(self.durable, number)
        if 0 < self._pending_rows_batch <= number:
            self._clear_pending_rows()

    def failed(self, number: int) -> None:
        """Discard the batches from `number` on, whose commits failed. Their numbers are reused."""
        for late in [batch_number for batch_number in self.batches if batch_number >= number]:
            del self.batches[late]
        if self._pending_rows_batch >= number:
            self._pending_rows_batch = 0
        self.last = min(self.last, number - 1)

    def drop(self, number: int) -> None:
        """Drop a batch that is no longer needed. The next commit deletes its row."""
        if self.batches.pop(number, None) is not None:
            self._dropped.append(number)

    def purge_dropped(self) -> None:
        """Delete the rows of dropped batches without waiting for another commit.

        Otherwise a node that returns after its removal from the ring would resend writes that all
        others have already received as if they were new.
        """
        if not self._dropped and not self._pending_rows:
            return
        rows = {**self._pending_rows, (STATE, _HEAD): str(self.last)}
        rows.update({(JOURNAL, _row_key(number)): None for number in self._dropped})
        self._dropped.clear()
        pending_rows = self._pending_rows
        ticket = self._store.store(rows)

        def stored(ok: bool) -> None:
            if ok and self._pending_rows is pending_rows:
                self._clear_pending_rows()

        if pending_rows:
            self._store.on_durable(ticket, stored)

    def _earliest_timestamp(self, batch: Batch) -> HlcTimestamp:
        """Return the earliest timestamp of this node's plain writes in `batch`.

        Increments are excluded: they carry the older timestamp of their base value, and are
        recognized by their origin instead.
        """
        plain = [
            HlcTimestamp(*write.version.stamp) for write in batch.writes if not write.version.added
        ]
        return min((stamp for stamp in plain if self._is_own_origin(stamp.node)), default=LATEST)

    def may_be_only_copy(self, write: Write) -> bool:
        """Return whether an entry may contain a local write that was evicted unacknowledged."""
        since = self.evicted_since
        if since is None:
            return False
        version = write.version
        if any(self._is_own_origin(origin) for origin in version.added or ()):
            return True
        return self._is_own_origin(write_stamp(version.stamp).node) and version.stamp >= since

    def _is_own_origin(self, origin: str) -> bool:
        """Return whether `origin` is this node, in its current or an earlier epoch."""
        return member_of(origin) == self._context.me

    def mark_recovered(self) -> None:
        """Record that all other members have the entries of the evicted batches."""
        if self.evicted_since is not None:
            self.evicted_since = None
            self._store.record({(STATE, _LOST_FROM): None})

    def reset_for_new_origin(self) -> SystemRows:
        """Empty the journal for a new origin, and return the rows to store.

        Unacknowledged batches are evicted as on overflow. Batch 1 of the new origin stands in for
        them.
        """
        rows: dict[tuple[str, str], str | None] = {
            (JOURNAL, _row_key(number)): None for number in (*self.batches, *self._dropped)
        }
        for batch in self.batches.values():
            self._mark_evicted(batch, rows)
        self.last = self.durable = self.last_evicted = 0 if self.evicted_since is None else 1
        rows[STATE, _HEAD] = rows[STATE, _LOST] = str(self.last)
        self.batches.clear()
        self._dropped.clear()
        return rows

    def add_pending_rows(self, rows: SystemRows) -> None:
        """Include `rows` in every commit until one of those commits is durable."""
        self._pending_rows = dict(rows)
        self._pending_rows_batch = 0

    def _clear_pending_rows(self) -> None:
        self._pending_rows = {}
        self._pending_rows_batch = 0

    def durable_after(self, after: int) -> Iterable[int]:
        """Return the numbers of the durable batches after `after`."""
        return [number for number in self.batches if after < number <= self.durable]
