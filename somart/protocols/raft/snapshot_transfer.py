"""The snapshots that a leader sends: one to each member that lacks entries which the log has
forgotten.

The log is kept until such a member has caught up. Otherwise it would need another snapshot as soon
as it has this one.

Clients go first. A write or a read takes several turns of the leader's event loop, and would wait
for pieces in each of them. So one piece is read at a time, and if possible while nobody waits.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Protocol

from .core import Raft
from .follower_progress import Progress
from .messages import SnapshotChunk
from .snapshot_chunks import OutgoingSnapshot, Placed
from .state_machine import ReplicatedState


class SnapshotSource(Protocol):
    """The tables of strong cells, to be read for a snapshot."""

    def moment(self) -> tuple[int, Iterator[Placed]]:
        """The number of rows, and the rows as they are at this moment, however slowly they are
        read."""


LOG_BYTES = 4 * 64 * 1024 * 1024
"""A log with more bytes is cut even if members still load a snapshot."""
SILENT_MS = 10_000
"""The log is not kept for a member that has been silent for longer."""
YIELD_MS = 10
"""A piece waits for clients no longer than this: a leader that is never idle has to send, too."""
CALM_MS = 2
"""After a write or a read the next piece waits so long: the answer has yet to leave."""


@dataclass(slots=True)
class SnapshotTransfers:
    """The snapshots under way, by member."""

    raft: Raft
    state: ReplicatedState
    tables: SnapshotSource
    chunk_bytes: int
    _sent: dict[str, OutgoingSnapshot] = field(default_factory=dict)
    wanted: dict[str, tuple[int, int, int]] = field(default_factory=dict)
    """By member the piece that has yet to be read, as `send` takes it; the oldest wish first."""
    _calm_at: int = 0
    _sent_at: int = 0

    @property
    def due(self) -> int:
        """When to read the next piece that is wanted. Pieces do not wait for clients that write so
        much that the log may be cut before the snapshot has arrived."""
        soonest = self._sent_at + 1
        if 2 * self.raft.log.size > LOG_BYTES:
            return soonest
        return max(soonest, min(self._calm_at, self._sent_at + YIELD_MS))

    def send_due(self, now: int) -> None:
        """Sends one piece that is wanted, if its time has come."""
        raft = self.raft
        if raft.applied < raft.log.last or raft.rounds or raft.out.reads:
            self._calm_at = now + CALM_MS
        if now < self.due:
            return
        to = next(iter(self.wanted))
        wish, progress = self.wanted.pop(to), raft.progress.get(to)
        if progress is not None and progress.state == "snapshot":  # it still lacks one
            self._sent_at = now
            self.send(to, *wish, now)

    def send(self, to: str, index: int, offset: int, round_number: int, now: int) -> None:
        """Sends the piece that begins at `offset` of the snapshot up to `index` (0: of the newest
        one). If that piece no longer exists, sends the first piece of a new snapshot."""
        raft, size, sending = self.raft, self.chunk_bytes, self._sent.get(to)
        piece = None
        follows = sending is not None and sending.index >= raft.log.snapshot_index
        if sending is not None and follows and index in (0, sending.index):
            piece = sending.read_chunk(offset, size)
        if sending is None or piece is None:
            sending, offset = self._take_snapshot(), 0
            self._sent[to] = sending
            piece = sending.read_chunk(0, size)
        assert piece is not None, "each snapshot has a beginning"
        chunk = SnapshotChunk(
            raft.term,
            raft.node,
            sending.index,
            sending.term,
            raft.log.configuration(sending.index),
            offset,
            *piece,
            round_number,
        )
        raft.send_snapshot_chunk(to, chunk, now)

    def _take_snapshot(self) -> OutgoingSnapshot:
        raft, state = self.raft, self.state
        index = raft.applied
        term = raft.log.term(index)
        assert term is not None
        return OutgoingSnapshot(
            index, term, state.save(), tuple(state.changes), *self.tables.moment()
        )

    def forget(self) -> None:
        """The state has been replaced, so the snapshots under way are worthless."""
        self._sent.clear()
        self.wanted.clear()

    def awaited(self, kept: int, now: int) -> int:
        """Up to which index the log may be forgotten although members load a snapshot. A member
        that lacks less than half of the `kept` entries has caught up."""
        raft = self.raft
        found = raft.applied
        for node, sending in list(self._sent.items()):
            progress = raft.progress.get(node)
            gone = progress is None or progress.heard < now - SILENT_MS
            if progress is None or gone or _is_caught_up(progress, raft.applied - kept // 2):
                del self._sent[node]
            else:
                found = min(found, max(progress.match, sending.index))
        return found if raft.log.size <= LOG_BYTES else raft.applied


def _is_caught_up(progress: Progress, enough: int) -> bool:
    return progress.state != "snapshot" and progress.match >= enough
