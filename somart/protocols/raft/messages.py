"""The messages of consensus. They travel on the bus like all others.

`term` is the sender's term, except in a pre-vote and the answer that grants it: there it is the
term that the candidate would begin.
"""

from __future__ import annotations

from typing import Literal
from zlib import crc32

from msgspec import Struct

Kind = Literal["data", "noop", "configuration"]


class Configuration(Struct, frozen=True, array_like=True):
    """Who votes. While `outgoing` is not empty, the cluster is in joint consensus (§4.3) and needs
    a majority of both. Learners get the log and have no vote (§4.2.1)."""

    voters: tuple[str, ...] = ()
    outgoing: tuple[str, ...] = ()
    learners: tuple[str, ...] = ()

    @property
    def is_joint(self) -> bool:
        return bool(self.outgoing)

    def members(self) -> tuple[str, ...]:
        """All voters and learners, each once, in a stable order."""
        return tuple(dict.fromkeys((*self.voters, *self.outgoing, *self.learners)))

    def votes(self, node: str) -> bool:
        return node in self.voters or node in self.outgoing

    def is_quorum(self, who: set[str]) -> bool:
        """Whether these nodes are a quorum."""
        return all(
            sum(node in who for node in group) > len(group) // 2
            for group in (self.voters, self.outgoing)
            if group
        )

    def agreed(self, match: dict[str, int]) -> int:
        """The highest index that a quorum has (§3.5; both majorities in joint consensus)."""
        found = []
        for group in (self.voters, self.outgoing):
            if group:
                indexes = sorted((match.get(node, 0) for node in group), reverse=True)
                found.append(indexes[len(group) // 2])
        return min(found, default=0)


class Entry(Struct, frozen=True, array_like=True):
    """One entry of the log."""

    index: int
    term: int
    kind: Kind
    data: bytes = b""

    def checksum(self) -> int:
        """Return a checksum of the data that is never 0."""
        return crc32(self.data) + 1


class _Message(Struct, frozen=True, array_like=True):
    term: int
    sender: str


class VoteRequest(_Message, frozen=True, tag="RAFT VOTE"):
    """Asks for a vote. `pre`: only asks whether the receiver would vote for the sender (§9.6).
    `transfer`: the leader has told the sender to stand (§3.10)."""

    last_index: int
    last_term: int
    pre: bool
    transfer: bool = False


class VoteReply(_Message, frozen=True, tag="RAFT VOTED"):
    granted: bool
    pre: bool


class Append(_Message, frozen=True, tag="RAFT APPEND"):
    """Entries that follow the one with index `previous` and term `previous_term`. `round` is the
    number of the leader's last read round. `previous_checksum` is that of the previous entry; it is
    0 once the logs are known to match, and from older versions."""

    previous: int
    previous_term: int
    commit: int
    round: int
    entries: tuple[Entry, ...]
    previous_checksum: int = 0


class AppendReply(_Message, frozen=True, tag="RAFT APPENDED"):
    """`success`: the logs agree up to `match`. Otherwise `hint` and `hint_term` are the last place
    where they may agree."""

    success: bool
    match: int
    hint: int
    hint_term: int
    round: int


NO_ANSWER = -1
"""The `round` of a heartbeat that only tells the commit index, and wants no answer."""


class Heartbeat(_Message, frozen=True, tag="RAFT HEARTBEAT"):
    """`diverged`: the receiver has acknowledged entries that this leader never had."""

    commit: int
    round: int
    diverged: bool = False


class HeartbeatReply(_Message, frozen=True, tag="RAFT ALIVE"):
    round: int
    last_index: int


class SnapshotChunk(_Message, frozen=True, tag="RAFT SNAPSHOT"):
    """A piece of a snapshot of the state up to `index`; the last one is `done`."""

    index: int
    index_term: int
    configuration: Configuration
    offset: int
    data: bytes
    done: bool
    round: int


class SnapshotReply(_Message, frozen=True, tag="RAFT SNAPSHOT RECEIVED"):
    """The receiver wants the byte at `offset` of the snapshot up to `index` next."""

    index: int
    offset: int
    round: int


class TimeoutNow(_Message, frozen=True, tag="RAFT TIMEOUT NOW"):
    """Has the receiver begin an election at once (§3.10)."""


class ReadRequest(_Message, frozen=True, tag="RAFT READ"):
    """A follower asks for a read index (§6.4)."""

    number: int


class ReadReply(_Message, frozen=True, tag="RAFT READ INDEX"):
    """The read with this number may be answered when `index` is applied; `index` 0: ask again."""

    number: int
    index: int


RaftMessage = (
    VoteRequest
    | VoteReply
    | Append
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | SnapshotChunk
    | SnapshotReply
    | TimeoutNow
    | ReadRequest
    | ReadReply
)


class Forward(Struct, frozen=True, array_like=True, tag="RAFT PROPOSE"):
    """Packed commands for the leader. `number` counts the attempts of this session of the
    sender."""

    sender: str
    session: int
    number: int
    commands: tuple[bytes, ...]


class NotLeader(Struct, frozen=True, array_like=True, tag="RAFT NOT LEADER"):
    """The sender did not lead: that attempt has brought none of the proposals with these `numbers`
    into a log."""

    sender: str
    session: int
    attempt: int
    numbers: tuple[int, ...]


class Here(Struct, frozen=True, array_like=True, tag="RAFT HERE"):
    """The sender takes part in consensus. `sender` is the identity of its data directory.

    `stays` False: it is about to leave, and its vote is to be taken back; None: it has an older
    version of Soma, whose leaders do not understand that. Its log ends at `last` (-1: it does not
    say). The receiver once had all entries up to `known`: if it lacks some of them, its data are an
    older copy (decision 017). `spans`: it can apply proposals that have spans.
    """

    sender: str
    stays: bool | None = None
    last: int = -1
    known: int = 0
    spans: bool = False


ServiceMessage = RaftMessage | Forward | NotLeader
