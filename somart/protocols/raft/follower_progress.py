"""What a leader knows of another member's log, and how much it may send (flow control)."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import Literal

State = Literal["probe", "replicate", "snapshot"]

PIECES = 3
"""How many pieces of a snapshot are under way at once: one is read, one is sent, one is stored."""


@dataclass(slots=True)
class Progress:
    """The logs agree up to `match`; `next` is the next index to send. In state `probe` one message
    is on its way at a time, until the logs agree; in `replicate` up to a window of them; in
    `snapshot` the member gets pieces of one."""

    next: int
    match: int = 0
    state: State = "probe"
    waiting: bool = False
    patience: int = 0
    """In `probe`, how many more signs of life to wait for before the message counts as lost: a
    large one takes longer than a heartbeat."""
    active: bool = True
    """Whether it was heard from since the last check of the quorum."""
    heard: int = -1
    """When it was last heard from, by the leader's clock."""
    told: int = 0
    """The last commit index that it was sent."""
    round: int = 0
    """The last read round that it has answered."""
    inflight: deque[int] = field(default_factory=deque)
    """The last index of each message on its way; for a snapshot the offset at which each piece
    ends."""
    snapshot_index: int = 0
    offset: int = 0
    """The offset in the snapshot that the member last asked for."""
    ahead: int = 0
    """The offset of the piece to send next."""
    stalled_at: tuple[int, int] = (0, -1)
    """Index and offset of the snapshot when the member last gave a sign of life."""

    def probe(self) -> None:
        """Goes back to one message at a time."""
        self.state, self.waiting, self.patience = "probe", False, 0
        self.next = self.match + 1
        self.inflight.clear()

    def replicate(self) -> None:
        """The logs agree: as many messages may be sent as the window allows."""
        self.state, self.waiting = "replicate", False
        self.next = self.match + 1
        self.inflight.clear()

    def send_snapshot(self, index: int) -> None:
        self.state, self.waiting, self.patience = "snapshot", False, 0
        self.snapshot_index, self.offset, self.ahead = index, 0, 0
        self.inflight.clear()

    def paused(self, window: int) -> bool:
        """Whether nothing may be sent now."""
        if self.state == "replicate":
            return len(self.inflight) >= window
        return self.waiting or (self.state == "snapshot" and len(self.inflight) >= PIECES)

    def sent(self, last: int) -> None:
        """Entries up to `last` are on their way."""
        if self.state == "replicate":
            self.next = last + 1
            self.inflight.append(last)
        else:
            self.waiting = True

    def on_heartbeat_reply(self, window: int) -> None:
        """The member has shown that it is alive, and still lacks something. What it was sent may be
        lost, so one more message may be sent."""
        if self.state == "replicate":
            if len(self.inflight) >= window:
                self.inflight.popleft()
        elif self.patience:
            self.patience -= 1
        elif self.state == "probe":
            self.waiting = False
        elif (self.snapshot_index, self.offset) != self.stalled_at:
            self.stalled_at = self.snapshot_index, self.offset  # it may still be under way
        else:
            self._rewind(self.offset)

    def should_send_chunk(self, index: int, offset: int, end: int, done: bool) -> bool:
        """Whether to send a piece of a snapshot that has been read. It is the next one, or the
        first of another snapshot. Any other piece was asked for twice: if it were sent again, the
        next one would be asked for twice as well, and so on without an end."""
        if (index, offset) != (self.snapshot_index, self.ahead):
            if index == self.snapshot_index and offset:
                return False
            self.send_snapshot(index)
        self.inflight.append(end)
        self.ahead, self.waiting = end, done
        return True

    def received(self, index: int, offset: int) -> bool:
        """The member wants the bytes from `offset` on of a snapshot. Returns whether that is the
        snapshot which it is being sent."""
        if self.state != "snapshot" or index != self.snapshot_index:
            return False
        if self.offset and not offset:
            self._rewind(0)  # it has started again since
        self.offset = offset
        while self.inflight and self.inflight[0] <= offset:
            self.inflight.popleft()
        return True

    def _rewind(self, offset: int) -> None:
        """Has everything from `offset` on sent again. A piece with offset 0 makes the member begin
        anew."""
        self.ahead, self.waiting, self.stalled_at = offset, False, (0, -1)
        self.inflight.clear()

    def agreed(self, match: int) -> bool:
        """The member has answered that the logs agree up to `match`. Returns whether that is
        news."""
        news = match > self.match
        self.match = max(self.match, match)
        self.next = max(self.next, self.match + 1)
        if self.state == "snapshot":
            if match >= self.snapshot_index:  # else it is an old answer
                self._rewind(0)
            return news
        while self.inflight and self.inflight[0] <= match:
            self.inflight.popleft()
        self.waiting = False
        return news
