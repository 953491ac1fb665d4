"""The messages of the bus: typed, checked and bounded. They travel as msgpack arrays that begin
with the message's name.

Names are the paper's where it has one (`CLUSTER JOIN`, `EVENT _cluster_set` …). A frame on the wire
is `[sequence number, message]`, see `frames.py`.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, MsgspecError, Struct, msgpack

from ..raft.messages import Here, ServiceMessage

Name = Annotated[str, Meta(max_length=256)]
Text = Annotated[str, Meta(max_length=4096)]
Count = Annotated[int, Meta(ge=0)]
Segment = Annotated[int, Meta(ge=0, lt=4096)]
StampWire = tuple[int, int, Name]
"""Milliseconds, counter, node: `merge.Stamp`."""
VectorWire = dict[Name, Count]


class _Message(Struct, frozen=True, array_like=True):
    pass


# --- membership ----------------------------------------------------------------------------------


class MemberState(_Message, frozen=True):
    """What is known of a member; `members.merge` joins two of them, in any order.

    `status` is alive, suspect, dead, left or removed; `ring` is joining or ready. `boot` is a
    random text that each process makes up when it starts: the same id with another `boot` is a
    restart, or a second process on copied data. `joined` is the incarnation in which the member
    last came into the ring, `expelled` the latest one in which it was taken out (0: never): it is
    in the ring while `joined` is the greater.
    """

    id: Name
    address: Name
    http: Name
    incarnation: Count
    status: Name
    ring: Name
    boot: Name = ""
    joined: Count = 0
    expelled: Count = 0


class Join(_Message, frozen=True, tag="CLUSTER JOIN"):
    """The greeting that both ends of a new link send, and now and then any member: who the sender
    is, with the digest and the size of its table of members. A receiver whose table differs answers
    with `Members`. `cluster` is the name of the sender's cluster or, unless `named`, the one
    that it proposes."""

    member: MemberState
    digest: Count = 0
    known: Count = 1
    cluster: Name = ""
    named: bool = False


class Members(_Message, frozen=True, tag="CLUSTER MEMBERS"):
    """All members that the sender knows, or a page of them.

    `digest` is that of the sender's table on the last page, else 0. `answer`: this is the answer to
    the receiver's own table, and is not to be answered again.
    """

    members: list[MemberState]
    digest: Count = 0
    answer: bool = False


class Gossip(_Message, frozen=True, tag="CLUSTER GOSSIP"):
    """Changes of members, sent to a few random others. Nothing is sent when nothing has changed."""

    gossip: list[MemberState]


class Heartbeat(_Message, frozen=True, tag="CLUSTER HEARTBEAT"):
    """A probe; answered by `Alive` with its number. Carries gossip."""

    number: Count
    gossip: list[MemberState]


class Alive(_Message, frozen=True, tag="CLUSTER ALIVE"):
    """The answer to a probe. `subject` is the member that is alive: the sender, or one that it has
    probed for the receiver."""

    number: Count
    subject: Name
    gossip: list[MemberState]


class ProbeRequest(_Message, frozen=True, tag="CLUSTER PROBE"):
    """Asks the receiver to probe `target` for the sender."""

    number: Count
    target: Name
    gossip: list[MemberState]


# --- data ----------------------------------------------------------------------------------------


class VersionWire(_Message, frozen=True):
    """A key's version: the last write's stamp, and what nodes have added to it since.

    `added` maps a node to (number of its additions, their sum).
    """

    stamp: StampWire
    added: dict[Name, tuple[Count, int]] | None = None


class Write(_Message, frozen=True):
    """One key of one table as it is after a commit; `kind` None: deleted (a tombstone). `past` has
    lines of the history of an entity, which travel with its state: all of them, or with `after`
    those that the commit has added to a state of that version (`replica.number_of`). Older versions
    of Soma ignore both."""

    table: Name
    key: str
    version: VersionWire
    kind: Name | None
    value: str
    written: int = 0
    expires: int = 0
    past: str = ""
    after: int = 0


def size_of(write: Write) -> int:
    """About how many bytes a write takes in a message."""
    texts = len(write.key) + len(write.value) + len(write.past)
    return 64 + texts + 48 * len(write.version.added or ())


class Batch(_Message, frozen=True, tag="EVENT _cluster_set"):
    """The writes of the commit with this `number` of `origin`; `before` is the number of the batch
    that was sent before it to this receiver. Under `eventual` it contains only the writes that the
    receiver is to hold. Under `causal` it contains all, `depends` is what the origin had seen, and
    `ring` the fingerprint of the members that the sender knows."""

    origin: Name
    number: Count
    before: Count
    depends: VectorWire
    writes: list[Write]
    ring: Count = 0


class Stream(_Message, frozen=True, tag="EVENT _cluster_stream"):
    """Offers the sender's batches `first` to `last`; answered by `Received`. An origin is one life
    of a member's data directory: after it was emptied the member has another. The receiver once
    acknowledged the batches up to `acknowledged`: if it lacks some of them now, its data are an
    older copy."""

    origin: Name
    first: Count
    last: Count
    acknowledged: Count = 0


class Everywhere(_Message, frozen=True, tag="EVENT _cluster_everywhere"):
    """All members of a `ring` (its fingerprint) have the batches of `origin` up to `number`."""

    origin: Name
    number: Count
    ring: Count


class Received(_Message, frozen=True, tag="EVENT _cluster_received"):
    """All batches of the stream up to `number` are durable at the sender of this message. `again`:
    the receiver is to send the following ones anew."""

    origin: Name
    number: Count
    again: bool = False


class Settled(_Message, frozen=True):
    """All that the sender has committed before `stamp` is durable on all owners, by the members of
    `ring` (a fingerprint). It travels with comparisons, since their number does not grow with the
    cluster."""

    stamp: StampWire
    ring: Count


class Get(_Message, frozen=True, tag="EVENT _cluster_get"):
    """Asks for the value of a key. The receiver answers when it has seen `after`."""

    request: Count
    table: Name
    key: str
    after: VectorWire


class GetReply(_Message, frozen=True, tag="EVENT _cluster_get_reply"):
    """The answer to `Get`. `write` None: the sender has never heard of the key. `refused`:
    why it cannot answer, else empty."""

    request: Count
    write: Write | None
    refused: Text = ""
    seen: VectorWire = {}


class Values(_Message, frozen=True, tag="EVENT _cluster_values"):
    """Asks for entries of some segments, in pages. `what` is keys, values, len or digests;
    `deleted`: including keys that were deleted."""

    request: Count
    table: Name
    segments: list[Segment]
    what: Name
    after: VectorWire
    cursor: str = ""
    deleted: bool = False


class ValuesReply(_Message, frozen=True, tag="EVENT _cluster_values_reply"):
    """A page of the answer to `Values`; `cursor` is where the next one begins, empty on the
    last. `lacking` are segments that the sender does not serve. `digests` has for each segment of
    the page that is not empty the number of its keys, and a digest of the keys that are not
    deleted, with their versions."""

    request: Count
    writes: list[Write]
    cursor: str
    lacking: list[Segment]
    refused: Text = ""
    seen: VectorWire = {}
    digests: list[tuple[Segment, Count, Count]] = []


class SyncRequest(_Message, frozen=True, tag="EVENT _cluster_sync_request"):
    """Digests of the sender, to be compared. Level 0: those of `tables`; 1: of groups of segments
    of `table`; 2: of the segments in the groups `within`; 3: of the segments `within`. Whatever is
    not named has digest 0.
    """

    request: Count
    level: Count
    tables: list[tuple[Name, Count]] = []
    table: Name = ""
    within: list[Segment] = []
    digests: list[tuple[Count, Count]] = []
    settled: Settled | None = None


class SyncDiffers(_Message, frozen=True, tag="EVENT _cluster_sync_differs"):
    """Answers levels 0 to 2 of `SyncRequest`: which tables, groups or segments differ at the
    sender.

    Causal: the sender's state contains at least all batches of the vector `has`, and shows effects
    of `seen` at most; of batches after `released` it has dropped nothing yet. `serving`: it has all
    data of its segments. `ring`: the fingerprint of the members that it knows."""

    request: Count
    tables: list[Name]
    numbers: list[Count]
    serving: bool
    seen: VectorWire = {}
    has: VectorWire = {}
    settled: Settled | None = None
    released: VectorWire = {}
    ring: Count = 0


class SyncSummary(_Message, frozen=True, tag="EVENT _cluster_sync_summary"):
    """Answers level 3 of `SyncRequest` for the first `through` of the segments. Those that are not
    `differing` are equal. For the others it has `keys` with their versions, or whole `writes` where
    the receiver has nothing. `lacking`: segments that the sender does not have as a whole;
    `undecided`: those of them that it may still have, from before it was taken out of the ring.
    `collected`: by segment when the latest forgotten deletion was made."""

    request: Count
    table: Name
    through: Count
    differing: list[Segment]
    keys: list[tuple[str, VersionWire]]
    writes: list[Write]
    lacking: list[Segment]
    seen: VectorWire = {}
    collected: list[tuple[Segment, Count]] = []
    released: VectorWire = {}
    undecided: list[Segment] = []


class SyncEntries(_Message, frozen=True, tag="EVENT _cluster_sync_entries"):
    """Entries that the receiver lacks (`writes`), and keys that the sender lacks and asks for
    (`wanted`)."""

    request: Count
    writes: list[Write]
    table: Name
    wanted: list[str]
    seen: VectorWire = {}


class SyncDone(_Message, frozen=True, tag="EVENT _cluster_sync_done"):
    """Answers `SyncEntries`: its entries are durable at the sender of this message; `writes` are
    the entries that were wanted."""

    request: Count
    writes: list[Write]
    seen: VectorWire = {}
    released: VectorWire = {}


class IdRequest(_Message, frozen=True, tag="EVENT _cluster_ids"):
    """Asks for `count` ids of a counter, greater than `above`, which the sender has used already.
    `region`: asks for a share of the receiver's region instead. `only_told`: asks for no ids; the
    receiver is to remember that ids up to `above` may be given out, and to say up to where it knew
    that before.
    """

    request: Count
    counter: Name
    region: bool = False
    count: Count = 0
    above: Count = 0
    only_told: bool = False


class IdBlock(_Message, frozen=True, tag="EVENT _cluster_ids_reply"):
    """Gives the ids `first` to `last` to the receiver alone; `last` 0: the sender has none to give.
    `keeper` is the member that hands out ids, as far as the sender knows; `keeper_here`: the sender
    does. Ids up to `passed` may have been given to somebody; -1: the sender's version of Soma does
    not say."""

    request: Count
    counter: Name
    first: Count
    last: Count
    keeper: Name = ""
    keeper_here: bool = False
    passed: int = -1


# --- signals -------------------------------------------------------------------------------------


class Signal(_Message, frozen=True, tag="EVENT"):
    """An emitted signal with its list of arguments (JSON). Between nodes of a cluster it is for
    their SSE and WebSocket clients; over a `link` it calls handlers. `number` grows with every
    signal of its origin, so that repetitions are recognised; `hops` is the number of links that its
    cause has crossed."""

    origin: Name
    number: Count
    name: Name
    args: str
    published: bool = False
    hops: Count = 0


class Handled(_Message, frozen=True, tag="EVENT _handled"):
    """The `count` oldest signals on this link that were not answered yet have been handled: what
    their handlers changed is durable. `failed` of them failed, or found no handler."""

    count: Count
    failed: Count = 0


class TimerRan(_Message, frozen=True, tag="EVENT _cluster_after"):
    """The sender has run an `after` block: others need not run it."""

    timer: Name


# --- watching ------------------------------------------------------------------------------------


class Traffic(_Message, frozen=True, tag="BUS TRAFFIC"):
    """A message that a node has sent (`out`) or received (`in`), for `bus tail`. `time` is in ms
    since the epoch; `lost` is the number of messages before this one that were not shown because
    there were too many."""

    time: Count
    direction: Name
    peer: Name
    name: Name
    size: Count
    summary: Text
    lost: Count = 0


class Status(_Message, frozen=True, tag="CLUSTER STATUS"):
    """The state of a node's cluster (JSON), for links with the role `status`, and the answer to
    commands that ask for a list."""

    json: str


class Piece(_Message, frozen=True, tag="PIECE"):
    """A part of the body of a message that is too large for one frame, or that waits behind such a
    one. Only for peers that take pieces; links put them together, so no other code sees them."""

    data: bytes
    last: bool


# --- operating -----------------------------------------------------------------------------------


class Command(_Message, frozen=True, tag="CLUSTER COMMAND"):
    """A command of an operator (role `admin`): `remove` a member, `leave` for good, `recover`
    without members that are gone (`member` lists them, with commas), send the next piece of a
    `backup`, or a command about stored calls (`jobs/job_admin.py`; `member` is the key of one,
    empty for all)."""

    name: Name
    member: Text = ""


BACKUP = "backup"
"""The command that asks for a backup, or the next piece of it."""


class Chunk(_Message, frozen=True, tag="CLUSTER BACKUP"):
    """The next piece of a backup, in answer to each command `backup`; empty after the last one."""

    data: bytes


class Done(_Message, frozen=True, tag="CLUSTER COMMAND DONE"):
    """What a command has done. `refused`: it has done nothing, and the text says why."""

    text: Text
    refused: bool = False


Message = (
    Join
    | Members
    | Gossip
    | Heartbeat
    | Alive
    | ProbeRequest
    | Batch
    | Stream
    | Received
    | Everywhere
    | Get
    | GetReply
    | Values
    | ValuesReply
    | SyncRequest
    | SyncDiffers
    | SyncSummary
    | SyncEntries
    | SyncDone
    | IdRequest
    | IdBlock
    | Signal
    | Handled
    | TimerRan
    | Traffic
    | Status
    | Command
    | Chunk
    | Done
    | Piece
    | Here
    | ServiceMessage
)


# --- codec ---------------------------------------------------------------------------------------

_encoder = msgpack.Encoder()
_decoder: msgpack.Decoder[tuple[int, Message]] = msgpack.Decoder(tuple[int, Message])


def encode(number: int, message: Message) -> bytes:
    """The body of a frame: `[number, message]`.

    Raises ValueError for what cannot travel: integers beyond 64 bits, text with lone surrogates.
    """
    try:
        return _encoder.encode((number, message))
    except (OverflowError, UnicodeError) as error:
        raise ValueError(f"{type(message).__name__} cannot be sent: {error}") from error


def decode(body: bytes | memoryview) -> tuple[int, Message]:
    """The number and the message of a frame's body. Raises ValueError for anything else."""
    try:
        return _decoder.decode(body)
    except (MsgspecError, UnicodeError) as error:
        raise ValueError(str(error)) from error


def name_of(message: Message) -> str:
    """The name under which a message travels."""
    return str(message.__struct_config__.tag)
