"""The messages between nodes on PostgreSQL. Only nodes with the same `PROTOCOL` connect."""

from msgspec import Struct

from ...core.context.trace_context import TraceContext

PROTOCOL = 1


class Contact(Struct, frozen=True):
    """What a node publishes in the database. `build` is empty if it takes no calls."""

    protocol: int
    build: str
    public_key: bytes
    machine: str
    hosts: tuple[str, ...]
    port: int


class _Message(Struct, array_like=True, tag=True):
    pass


class Call(_Message):
    """A client's request, which the owner authenticates and validates again.

    `number` is unique on its link, and `slot` among the link's unfinished calls. It must start
    before `deadline`, by the database's clock, and be decided in one of the `databases`.
    """

    number: int
    slot: int
    deadline: int
    databases: list[str]
    method: str
    target: bytes
    headers: dict[bytes, bytes]
    body: bytes
    http10: bool
    secure: bool
    root: str
    local: bool
    sender: str
    trace: TraceContext | None


class Reply(_Message):
    """The response to a call, and what the log says about it. A receipt has the same content."""

    number: int
    status: int
    body: bytes
    content_type: str
    headers: tuple[tuple[str, str], ...]
    error: str | None
    location: str | None
    entity: str | None
    rows_read: int
    round_trips: int


class Decline(_Message):
    """The owner has not committed a call, and never will."""

    number: int


class Ping(_Message):
    """Tests that the owner runs, which echoes it. The clients of `abandoned` calls have left."""

    abandoned: list[int]


class Hot(_Message):
    """Several nodes contend for a routing key."""

    key: int


class Hint(_Message):
    """What the sender has committed (`commit_hints.py`)."""

    content: bytes


PeerMessage = Call | Reply | Decline | Ping | Hot | Hint
