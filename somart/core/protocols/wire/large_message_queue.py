"""A link's queue of large messages and of the messages that must stay behind them.

Large messages are sent in fragments. Heartbeats, votes and other control messages are interleaved
with these; otherwise a large transaction on a slow network would make its node appear dead. All
other messages keep their order.
"""

from collections import deque

from .frames import MESSAGE_BYTES, FrameWriter
from .messages import Alive, Fragment, Heartbeat, Message, ProbeRequest
from .raft_messages import (
    AppendReply,
    HeartbeatReply,
    ReadReply,
    ReadRequest,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from .raft_messages import Heartbeat as LeaderHeartbeat

CHUNK_BYTES = 64 * 1024
WHOLE_BYTES = 512 * 1024
"""The largest message that is sent as one frame. Most log entries and pages of entries are smaller.
"""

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
    """The queued message bodies, of which the first may be partly sent.

    A body larger than `WHOLE_BYTES` must go through this queue.
    """

    def __init__(self, writer: FrameWriter) -> None:
        self.waiting = 0
        """The total size of the bodies after the first, which itself may be of any size."""
        self._writer = writer
        self.bodies: deque[bytes] = deque()
        self._sent = 0

    @staticmethod
    def can_overtake(message: Message) -> bool:
        """Return whether a message may be sent ahead of the queued ones."""
        return message.__class__ in _OVERTAKE

    def add(self, body: bytes) -> int:
        """Queue a message body and return its size. Raises ValueError if it is too large."""
        if len(body) > MESSAGE_BYTES:
            raise ValueError(f"a message of {len(body)} bytes cannot be sent")
        if self.bodies:
            self.waiting += len(body)
        self.bodies.append(body)
        return len(body)

    def next_frame(self) -> bytes:
        """Return the frame for the next fragment."""
        body, begin = self.bodies[0], self._sent
        end = begin + CHUNK_BYTES
        last = end >= len(body)
        frame = self._writer.frame(Fragment(body[begin:end], last))
        if last:
            self._sent = 0
            self.bodies.popleft()
            if self.bodies:
                self.waiting -= len(self.bodies[0])
        else:
            self._sent = end
        return frame
