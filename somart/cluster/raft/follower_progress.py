"""The leader's view of each follower's log, with flow control."""

from collections import deque
from dataclasses import dataclass, field
from typing import Literal

ReplicationState = Literal["probe", "replicate", "snapshot"]

MAX_INFLIGHT_CHUNKS = 3
"""The number of snapshot chunks in flight: one being read, one being sent, one being stored."""


@dataclass(slots=True)
class FollowerProgress:
    """A follower's replication progress. The logs match up to `match`; `next` is the next index to
    send.

    In the `probe` state, one message is in flight at a time until the logs match. In `replicate`,
    up to a window of messages is in flight. In `snapshot`, the follower is sent snapshot chunks.
    """

    next: int
    match: int = 0
    state: ReplicationState = "probe"
    awaits_reply: bool = False
    """Outside `replicate`: whether sending is paused until a reply or a chunk read completes."""
    grace_heartbeats: int = 0
    """In `probe`, how many more heartbeat replies to wait for before the message is considered
    lost. A large message takes longer than a heartbeat interval.
    """
    active: bool = True
    """Whether the follower has been heard from since the last quorum check."""
    last_contact: int = -1
    """When the follower was last heard from, by the leader's clock."""
    commit_sent: int = 0
    """The last commit index sent to the follower."""
    round: int = 0
    """The last read round that the follower acknowledged."""
    inflight: deque[int] = field(default_factory=deque)
    """The last index of each in-flight message, or the end offset of each in-flight snapshot chunk.
    """
    snapshot_index: int = 0
    offset: int = 0
    """The snapshot offset that the follower last requested."""
    next_offset: int = 0
    """The offset of the next chunk to send."""
    stalled_at: tuple[int, int] = (0, -1)
    """The snapshot index and offset at the follower's last heartbeat reply."""

    def probe(self) -> None:
        """Return to sending one message at a time."""
        self.state = "probe"
        self.awaits_reply = False
        self.grace_heartbeats = 0
        self.next = self.match + 1
        self.inflight.clear()

    def replicate(self) -> None:
        """Start pipelining messages, now that the logs match."""
        self.state = "replicate"
        self.awaits_reply = False
        self.next = self.match + 1
        self.inflight.clear()

    def send_snapshot(self, index: int) -> None:
        """Start sending the snapshot at `index` from its beginning. Index 0 means the newest."""
        self.state = "snapshot"
        self.awaits_reply = False
        self.grace_heartbeats = 0
        self.snapshot_index = index
        self.offset = self.next_offset = 0
        self.inflight.clear()

    def paused(self, window: int) -> bool:
        """Return whether flow control forbids sending now."""
        if self.state == "replicate":
            return len(self.inflight) >= window
        return self.awaits_reply or (
            self.state == "snapshot" and len(self.inflight) >= MAX_INFLIGHT_CHUNKS
        )

    def sent(self, last: int) -> None:
        """Record that the entries up to `last` are in flight."""
        if self.state == "replicate":
            self.next = last + 1
            self.inflight.append(last)
        else:
            self.awaits_reply = True

    def on_heartbeat_reply(self, window: int) -> None:
        """Handle a heartbeat reply from a follower that is still behind.

        Earlier messages may have been lost, so one more is allowed.
        """
        if self.state == "replicate":
            if len(self.inflight) >= window:
                self.inflight.popleft()
        elif self.grace_heartbeats:
            self.grace_heartbeats -= 1
        elif self.state == "probe":
            self.awaits_reply = False
        elif (self.snapshot_index, self.offset) != self.stalled_at:
            self.stalled_at = self.snapshot_index, self.offset  # a chunk may still be in flight
        else:
            # No progress between two heartbeat replies: the chunks in flight are lost.
            self._rewind(self.offset)

    def should_send_chunk(self, index: int, offset: int, end: int, done: bool) -> bool:
        """Return whether to send a chunk that has been read, and if so record it as in flight.

        Only the next chunk, or the first of a new snapshot, is sent. Any other was requested twice.
        Resending it would cause the following chunk to be requested twice too, and so on
        indefinitely.
        """
        if (index, offset) != (self.snapshot_index, self.next_offset):
            if index == self.snapshot_index and offset:
                return False
            self.send_snapshot(index)
        self.inflight.append(end)
        self.next_offset = end
        self.awaits_reply = done
        return True

    def on_snapshot_reply(self, index: int, offset: int) -> bool:
        """Record that the follower wants a snapshot from `offset` on.

        Returns whether that is the snapshot currently being sent to it.
        """
        if self.state != "snapshot" or index != self.snapshot_index:
            return False
        if self.offset and not offset:
            self._rewind(0)  # the follower has restarted
        self.offset = offset
        while self.inflight and self.inflight[0] <= offset:
            self.inflight.popleft()
        return True

    def _rewind(self, offset: int) -> None:
        """Resend everything from `offset` on. A chunk at offset 0 makes the follower start over."""
        self.next_offset = offset
        self.awaits_reply = False
        self.stalled_at = (0, -1)
        self.inflight.clear()

    def update_match(self, match: int) -> bool:
        """Record that the logs match up to `match`, and return whether that is an advance."""
        advanced = match > self.match
        self.match = max(self.match, match)
        self.next = max(self.next, self.match + 1)
        if self.state == "snapshot":
            if match >= self.snapshot_index:  # otherwise the reply is stale
                self._rewind(0)
            return advanced
        while self.inflight and self.inflight[0] <= match:
            self.inflight.popleft()
        self.awaits_reply = False
        return advanced
