"""Large messages of one link, and what must not overtake them.

Large messages travel in pieces. Between these go heartbeats, votes and whatever else keeps a
cluster together: otherwise a large transaction on a slow network would make its node look dead. All
other messages keep their order.
"""

from __future__ import annotations

import sys
from collections import deque

from ..raft.messages import (
    AppendReply,
    HeartbeatReply,
    ReadReply,
    ReadRequest,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from ..raft.messages import Heartbeat as LeaderHeartbeat
from .frames import MESSAGE_BYTES, FrameWriter
from .messages import Alive, Heartbeat, Message, Piece, ProbeRequest

PIECE_BYTES = 64 * 1024
WHOLE_BYTES = 512 * 1024
"""A message up to this size is sent as one frame. Most entries of the log and pages of entries are
smaller."""

_OVERTAKE = frozenset(
    {
        Alive,
        AppendReply,
        Heartbeat,
        HeartbeatReply,
        LeaderHeartbeat,
        ProbeRequest,
        ReadReply,
        ReadRequest,
        SnapshotReply,
        TimeoutNow,
        VoteReply,
        VoteRequest,
    }
)


class LargeMessageQueue:
    """Bodies of messages that wait; a part of the first one may have been sent. A body larger than
    `most` has to be sent by way of this queue; if the peer does not take `pieces`, none is."""

    def __init__(self, writer: FrameWriter, pieces: bool) -> None:
        self.most = WHOLE_BYTES if pieces else sys.maxsize
        self.waiting = 0
        """Bytes of all bodies but the first one, which may be of any size."""
        self._writer = writer
        self.bodies: deque[bytes] = deque()
        self._sent = 0

    @staticmethod
    def can_overtake(message: Message) -> bool:
        """Whether a message may go before those that wait here."""
        return message.__class__ in _OVERTAKE

    def add(self, body: bytes) -> int:
        """Takes the body of a message; gives its size. Raises ValueError for one that no peer would
        take."""
        if len(body) > MESSAGE_BYTES:
            raise ValueError(f"a message of {len(body)} bytes cannot be sent")
        if self.bodies:
            self.waiting += len(body)
        self.bodies.append(body)
        return len(body)

    def next_frame(self) -> bytes:
        """The next piece."""
        body, begin = self.bodies[0], self._sent
        end = begin + PIECE_BYTES
        last = end >= len(body)
        frame = self._writer.frame(Piece(body[begin:end], last))
        if last:
            self._sent = 0
            self.bodies.popleft()
            if self.bodies:
                self.waiting -= len(self.bodies[0])
        else:
            self._sent = end
        return frame
