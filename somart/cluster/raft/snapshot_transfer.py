"""The leader's snapshot transfers to members that need compacted entries.

The log is retained until such a member has caught up. Otherwise it would need another snapshot as
soon as it had installed this one.

Clients have priority. A write or read takes several turns of the leader's event loop and would be
delayed by chunks in each of them. Chunks are therefore read one at a time, preferably while no
client is waiting.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Protocol

from ...core.protocols.wire.raft_messages import SnapshotChunk
from .core import Raft
from .follower_progress import FollowerProgress
from .replicated_state import ReplicatedState
from .snapshot_chunks import OutgoingSnapshot, SnapshotRow


class SnapshotSource(Protocol):
    """The tables of strong cells, as the source of a snapshot."""

    def moment(self) -> tuple[int, Iterator[SnapshotRow]]:
        """Return the row count and an iterator over a point-in-time view of the rows."""


LOG_BYTES = 4 * 64 * 1024 * 1024
"""The size above which the log is compacted even if members are still loading a snapshot."""
SILENT_MS = 10_000
"""The log is not retained for a member that has been silent for longer than this."""
YIELD_MS = 10
"""The longest time a chunk yields to clients, so that a busy leader still makes progress."""
CLIENT_PRIORITY_MS = 2
"""The delay before the next chunk after a write or read, so that the response is sent first."""


@dataclass(slots=True)
class SnapshotTransfers:
    """The snapshot transfers in progress, by member."""

    raft: Raft
    state: ReplicatedState
    tables: SnapshotSource
    chunk_bytes: int
    _transfers: dict[str, OutgoingSnapshot] = field(default_factory=dict)
    requests: dict[str, tuple[int, int, int]] = field(default_factory=dict)
    """The chunk to read for each member, as arguments of `send`, oldest request first."""
    _idle_at: int = 0
    _sent_at: int = 0

    @property
    def due(self) -> int:
        """The time at which to read the next requested chunk.

        Chunks do not yield to clients that write so much that the log could be compacted before the
        transfer ends.
        """
        soonest = self._sent_at + 1
        if 2 * self.raft.log.size > LOG_BYTES:
            return soonest
        return max(soonest, min(self._idle_at, self._sent_at + YIELD_MS))

    def send_due(self, now: int) -> None:
        """Send one requested chunk if it is due."""
        raft = self.raft
        if raft.applied < raft.log.last or raft.pending_read_rounds or raft.out.reads:
            self._idle_at = now + CLIENT_PRIORITY_MS
        if now < self.due:
            return
        to = next(iter(self.requests))
        request = self.requests.pop(to)
        progress = raft.progress.get(to)
        if progress is not None and progress.state == "snapshot":  # it still needs a snapshot
            self._sent_at = now
            self.send(to, *request, now)

    def send(self, to: str, index: int, offset: int, round_number: int, now: int) -> None:
        """Send the chunk at `offset` of the snapshot at `index` (0 for the newest).

        If that chunk is no longer available, send the first chunk of a new snapshot.
        """
        raft = self.raft
        size = self.chunk_bytes
        snapshot = self._transfers.get(to)
        part = None
        # A snapshot is useless once the entries that follow it have been compacted.
        is_usable = snapshot is not None and snapshot.index >= raft.log.snapshot_index
        if snapshot is not None and is_usable and index in (0, snapshot.index):
            part = snapshot.read_chunk(offset, size)
        if snapshot is None or part is None:
            snapshot, offset = self._take_snapshot(), 0
            self._transfers[to] = snapshot
            part = snapshot.read_chunk(0, size)
        assert part is not None, "a snapshot has at least one chunk"
        chunk = SnapshotChunk(
            raft.term,
            raft.node,
            snapshot.index,
            snapshot.term,
            raft.log.configuration(snapshot.index),
            offset,
            *part,
            round_number,
        )
        raft.send_snapshot_chunk(to, chunk, now)

    def _take_snapshot(self) -> OutgoingSnapshot:
        """Capture the replicated state and its tables at the applied index."""
        raft, state = self.raft, self.state
        index = raft.applied
        term = raft.log.term(index)
        assert term is not None
        return OutgoingSnapshot(
            index, term, state.save(), tuple(state.changes), *self.tables.moment()
        )

    def forget(self) -> None:
        """Abandon all transfers, because the state they were reading has been replaced."""
        self._transfers.clear()
        self.requests.clear()

    def compaction_limit(self, retained: int, now: int) -> int:
        """Return the index up to which the log may be compacted while members load snapshots.

        A member that is behind by less than half of `retained` entries counts as caught up.
        """
        raft = self.raft
        limit = raft.applied
        for node, snapshot in list(self._transfers.items()):
            progress = raft.progress.get(node)
            gone = progress is None or progress.last_contact < now - SILENT_MS
            if progress is None or gone or _is_caught_up(progress, raft.applied - retained // 2):
                del self._transfers[node]
            else:
                limit = min(limit, max(progress.match, snapshot.index))
        return limit if raft.log.size <= LOG_BYTES else raft.applied


def _is_caught_up(progress: FollowerProgress, min_index: int) -> bool:
    return progress.state != "snapshot" and progress.match >= min_index
