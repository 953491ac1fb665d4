"""A node's own batches, numbered and kept until all nodes that are to have them do (decision 012,
6).

The rows of a batch are stored in the very commit that it describes, and it is sent only when that
commit is durable. If it were sent before, and the node crashed, other writes would get its number,
and nodes that have the first batch would take the second for a repetition.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from ...protocols.conflict_resolution import HlcTimestamp
from ...protocols.replica.key_versions import Version, decode_version, encode_version
from ...protocols.replica.replica_state import SystemRows
from ...protocols.wire.messages import Batch, VectorWire, Write
from .context import ReplicationContext
from .system_rows import SystemRowCache
from .version_vector import member_of

JOURNAL = "journal"
"""System table: a row per batch, by number."""
STATE = "core"
"""System table: single values that the replication core must not forget."""

_HEAD, _LOST, _LOST_FROM = "head", "lost", "lost_from"
LATEST = HlcTimestamp(2**62, 0, "")
_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder(Batch).decode


def _row_key(number: int) -> str:
    return f"{number:012x}"


class BatchJournal:
    """Batches `first` to `last`; those up to `durable` may be sent. When the journal is full, it
    gives up its oldest batches even if not all nodes have them: `lost` is the last of these.
    Anti-entropy then has to bring their entries to the others. Until that is known to have
    happened, own writes since the stamp `lost_from` may lie on this node only.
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
        self.lost = int(state.get(_LOST, 0))
        self.lost_from = decode_version(state[_LOST_FROM]).stamp if _LOST_FROM in state else None
        self.durable = self.last
        self._dropped: list[int] = []
        self._owed: dict[tuple[str, str], str | bytes | None] = {}
        self._paid_by = 0
        """The number of the batch whose commit stores the owed rows; 0: no such commit is under
        way."""

    @property
    def first(self) -> int:
        """The earliest batch that is still here; `last + 1` when there is none."""
        return next(iter(self.batches), self.last + 1)

    def append(self, writes: list[Write], depends: VectorWire, keep: bool) -> SystemRows:
        """Makes a new batch, and returns the rows that its commit must store. `keep`: there are
        nodes to send it to."""
        self.last += 1
        rows: dict[tuple[str, str], str | None] = {}
        if keep:
            batch = Batch(self._store.origin, self.last, self.last - 1, depends, writes)
            self.batches[self.last] = batch
            rows[JOURNAL, _row_key(self.last)] = _encode(batch).decode()
            self._trim(rows)
        else:
            rows[STATE, _HEAD] = str(self.last)
        for number in self._dropped:
            rows[JOURNAL, _row_key(number)] = None
        self._dropped.clear()
        if not self._owed:
            return rows
        self._paid_by = self._paid_by or self.last
        return {**self._owed, **rows}

    def _trim(self, rows: dict[tuple[str, str], str | None]) -> None:
        while len(self.batches) > self._context.config.journal_batches:
            self.lost = next(iter(self.batches))
            self._mark_lost(self.batches[self.lost], rows)
            self.drop(self.lost)
            rows[STATE, _LOST] = str(self.lost)

    def _mark_lost(self, batch: Batch, rows: dict[tuple[str, str], str | None]) -> None:
        """Notes that others may lack what this batch has written."""
        since = self._earliest_timestamp(batch)
        if self.lost_from is None or since < self.lost_from:
            self.lost_from = since
            rows[STATE, _LOST_FROM] = encode_version(Version(since))

    def stored(self, number: int) -> None:
        """The commit of this batch is durable, and so are those of the batches before it."""
        self.durable = max(self.durable, number)
        if 0 < self._paid_by <= number:
            self._owed, self._paid_by = {}, 0

    def failed(self, number: int) -> None:
        """The commit of this batch could not be stored, nor those after it: their numbers are used
        again."""
        for late in [n for n in self.batches if n >= number]:
            del self.batches[late]
        if self._paid_by >= number:
            self._paid_by = 0
        self.last = min(self.last, number - 1)

    def drop(self, number: int) -> None:
        """Drops a batch that nobody needs any more. The next commit deletes its row."""
        if self.batches.pop(number, None) is not None:
            self._dropped.append(number)

    def purge_dropped(self) -> None:
        """Deletes the rows of dropped batches even though no commit follows. Otherwise a node that
        comes back after it was taken out of the ring would send writes as new that all others have
        had."""
        if not self._dropped and not self._owed:
            return
        rows = {**self._owed, (STATE, _HEAD): str(self.last)}
        rows.update({(JOURNAL, _row_key(number)): None for number in self._dropped})
        self._dropped.clear()
        owed = self._owed
        ticket = self._store.store(rows)

        def stored(ok: bool) -> None:
            if ok and self._owed is owed:
                self._owed, self._paid_by = {}, 0

        if owed:
            self._store.on_durable(ticket, stored)

    def _earliest_timestamp(self, batch: Batch) -> HlcTimestamp:
        """The earliest stamp of this node's plain writes in a batch. Additions do not count: they
        carry the older stamp of the value that they add to, and are recognised by their origin."""
        plain = [HlcTimestamp(*w.version.stamp) for w in batch.writes if not w.version.added]
        return min((stamp for stamp in plain if self._is_own_origin(stamp.node)), default=LATEST)

    def lacks(self, write: Write) -> bool:
        """Whether an entry may contain a write of this node that the others lack and that the
        journal no longer has."""
        since = self.lost_from
        if since is None:
            return False
        version = write.version
        return any(self._is_own_origin(name) for name in version.added or ()) or (
            self._is_own_origin(version.stamp[2]) and version.stamp >= since
        )

    def _is_own_origin(self, origin: str) -> bool:
        """Whether an origin is this node, under its present or an earlier name."""
        return member_of(origin) == self._context.me

    def mark_recovered(self) -> None:
        """All other members have got the entries of the batches that were given up."""
        if self.lost_from is not None:
            self.lost_from = None
            self._store.record({(STATE, _LOST_FROM): None})

    def reset_for_new_origin(self) -> SystemRows:
        """The node goes on under another origin: empties the journal, and returns the rows to
        store. Batches that others have yet to acknowledge are given up, as by a full journal;
        number 1 of the new origin stands for them."""
        rows: dict[tuple[str, str], str | None] = {
            (JOURNAL, _row_key(number)): None for number in (*self.batches, *self._dropped)
        }
        for batch in self.batches.values():
            self._mark_lost(batch, rows)
        self.last = self.durable = self.lost = int(self.lost_from is not None)
        rows[STATE, _HEAD] = rows[STATE, _LOST] = str(self.last)
        self.batches.clear()
        self._dropped.clear()
        return rows

    def add_pending_rows(self, rows: SystemRows) -> None:
        """Has these rows stored with every commit from now on, until one of the commits is
        durable."""
        self._owed, self._paid_by = dict(rows), 0

    def between(self, after: int) -> Iterable[int]:
        """The numbers of the batches after this one that may be sent."""
        return [number for number in self.batches if after < number <= self.durable]
