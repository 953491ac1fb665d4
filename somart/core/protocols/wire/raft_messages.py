"""Raft messages, which are sent over the bus like all others.

`term` is the sender's term, except in a pre-vote request and a reply that grants it, where it is
the term that the candidate would start.
"""

from typing import Literal
from zlib import crc32

from msgspec import Struct

Kind = Literal["data", "noop", "configuration"]


class Configuration(Struct, frozen=True, array_like=True):
    """A cluster configuration.

    While `outgoing` is not empty, the cluster is in joint consensus (§4.3) and needs a majority of
    both `voters` and `outgoing`. Learners receive the log but do not vote (§4.2.1).
    """

    voters: tuple[str, ...] = ()
    outgoing: tuple[str, ...] = ()
    learners: tuple[str, ...] = ()

    @property
    def is_joint(self) -> bool:
        return bool(self.outgoing)

    def members(self) -> tuple[str, ...]:
        """Return all voters and learners, without duplicates and in a stable order."""
        return tuple(dict.fromkeys((*self.voters, *self.outgoing, *self.learners)))

    def votes(self, node: str) -> bool:
        return node in self.voters or node in self.outgoing

    def is_quorum(self, who: set[str]) -> bool:
        """Return whether the nodes in `who` form a quorum."""
        return all(
            sum(node in who for node in group) > len(group) // 2
            for group in (self.voters, self.outgoing)
            if group
        )

    def agreed(self, match: dict[str, int]) -> int:
        """Return the highest index stored on a quorum (§3.5; on both in joint consensus)."""
        found = []
        for group in (self.voters, self.outgoing):
            if group:
                indexes = sorted((match.get(node, 0) for node in group), reverse=True)
                found.append(indexes[len(group) // 2])
        return min(found, default=0)


class Entry(Struct, frozen=True, array_like=True):
    """A log entry."""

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
    """A vote request. `pre` marks a pre-vote (§9.6). `transfer` means that the leader told the
    sender to start the election (§3.10).
    """

    last_index: int
    last_term: int
    pre: bool
    transfer: bool = False


class VoteReply(_Message, frozen=True, tag="RAFT VOTED"):
    granted: bool
    pre: bool


class Append(_Message, frozen=True, tag="RAFT APPEND"):
    """An AppendEntries request for the entries after index `previous` with term `previous_term`.

    `round` is the leader's latest read round. `previous_checksum` is the checksum of the previous
    entry; it is 0 once the logs are known to match.
    """

    previous: int
    previous_term: int
    commit: int
    round: int
    entries: tuple[Entry, ...]
    previous_checksum: int = 0


class AppendReply(_Message, frozen=True, tag="RAFT APPENDED"):
    """The reply to `Append`. On `success`, the logs match up to `match`. Otherwise `hint` and
    `hint_term` give the last position where they may match.
    """

    success: bool
    match: int
    hint: int
    hint_term: int
    round: int


NO_RESPONSE = -1
"""The `round` of a heartbeat that only carries the commit index and needs no reply."""


class Heartbeat(_Message, frozen=True, tag="RAFT HEARTBEAT"):
    """A leader's heartbeat. `diverged` means that the receiver acknowledged entries this leader
    never had.
    """

    commit: int
    round: int
    diverged: bool = False


class HeartbeatReply(_Message, frozen=True, tag="RAFT ALIVE"):
    round: int
    last_index: int


class SnapshotChunk(_Message, frozen=True, tag="RAFT SNAPSHOT"):
    """A chunk of the snapshot at `index`. `done` marks the last chunk."""

    index: int
    index_term: int
    configuration: Configuration
    offset: int
    data: bytes
    done: bool
    round: int


class SnapshotReply(_Message, frozen=True, tag="RAFT SNAPSHOT RECEIVED"):
    """A request for the next chunk, starting at `offset`, of the snapshot at `index`."""

    index: int
    offset: int
    round: int


class TimeoutNow(_Message, frozen=True, tag="RAFT TIMEOUT NOW"):
    """An instruction to start an election immediately (§3.10)."""


class ReadRequest(_Message, frozen=True, tag="RAFT READ"):
    """A follower's request for a read index (§6.4)."""

    number: int


class ReadReply(_Message, frozen=True, tag="RAFT READ INDEX"):
    """The read index: read `number` may be served once `index` is applied. 0 means retry."""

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
    """Encoded commands forwarded to the leader. `number` counts the attempts within the sender's
    session.
    """

    sender: str
    session: int
    number: int
    commands: tuple[bytes, ...]


class NotLeader(Struct, frozen=True, array_like=True, tag="RAFT NOT LEADER"):
    """The rejection of a `Forward` by a non-leader. That attempt appended none of the proposals in
    `numbers` to a log.
    """

    sender: str
    session: int
    attempt: int
    numbers: tuple[int, ...]


class RaftAnnouncement(Struct, frozen=True, array_like=True, tag="RAFT HERE"):
    """An announcement that the sender takes part in Raft. `sender` identifies its data directory.

    * `remains_voter`: False if it is about to leave and should be demoted.
    * `last`: its last log index, or -1 if not reported.
    * `known`: the index up to which the receiver once had all entries. If the receiver now lacks
      some, its data is an older copy (design/replicas.md).
    * `spans`, `scoped_keys` and `ordered_ids`: constants. Soma 0.9.0 requires the last of them.
    """

    sender: str
    remains_voter: bool = True
    last: int = -1
    known: int = 0
    spans: bool = True
    scoped_keys: bool = True
    ordered_ids: bool = True


ServiceMessage = RaftMessage | Forward | NotLeader
