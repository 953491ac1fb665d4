"""Reads from other nodes: the bridge from slots, which wait, to the non-blocking core."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, TypeVar

from ...errors import SomaError
from ...protocols.wire.messages import Write
from .replica_state import Replica
from .shard_search import ShardQuery

T = TypeVar("T")
GotOne = Callable[[Write | SomaError | None], None]
"""Takes the newest state of a key that was found (with the local one merged in), None for a key
that nobody has heard of, or why there is no answer."""
GotMany = Callable[[list[Write] | SomaError], None]
"""Takes entries, in any order; those of `keys` have no values. Deleted keys may be among them
(`kind` None). Or why there is no answer: a partial one is none."""
GotRows = Callable[[list[Write] | SomaError | None], None]
"""Takes the rows of a search in order, an error, or None if the table must be scanned instead."""
GotCount = Callable[[int | SomaError], None]


class RemoteReader(Protocol):
    """The replication core's reads for slots that have keys on other nodes.

    Each result is delivered once, immediately or later. Under `causal`, it is at least as recent as
    everything that this node has seen.
    """

    def settled(self, table: str, key: str) -> bool:
        """Whether the local answer for a key is as good as any: the node owns its segment and has
        it, and the key is there."""

    def whole(self, table: str) -> bool:
        """Whether the node owns and has all segments of a table, and nobody may know more of it: a
        sharded one is compared with the other owners, if there are any with a link."""

    def get(self, table: str, key: str, answer: GotOne) -> None:
        """Asks the owners of a key."""

    def entries(self, table: str, values: bool, answer: GotMany) -> None:
        """Asks the owners of each segment for its entries, reserved keys not among them."""

    def search(
        self, table: str, query: ShardQuery, after: str | None, limit: int | None, answer: GotRows
    ) -> None:
        """Read the first `limit` rows after a key that may match, from the owners' indexes."""

    def count(self, table: str, answer: GotCount) -> None:
        """Asks for numbers of entries only."""


class Waiter(Protocol):
    """An event to wait for: a `trio.Event`, or its substitute in virtual time."""

    def set(self) -> object: ...

    async def wait(self) -> None: ...


def trio_waiter() -> Waiter:
    """A `trio.Event`."""
    import trio

    return trio.Event()


async def await_response(
    ask: Callable[[Callable[[T | SomaError], None]], None], waiter: Callable[[], Waiter]
) -> T:
    """Waits for the answer to a question. Raises the SomaError that came instead."""
    answers: list[T | SomaError] = []
    event = waiter()

    def answer(value: T | SomaError) -> None:
        answers.append(value)
        event.set()

    ask(answer)
    if not answers:
        await event.wait()
    found = answers[0]
    if isinstance(found, SomaError):
        raise found
    return found


class RemoteFetcher:
    """The connection of readers to the replication core, which is created after them."""

    def __init__(self, waiter: Callable[[], Waiter]) -> None:
        self.waiter = waiter
        self.remote: RemoteReader | None = None
        self.replica: Replica | None = None

    def attach(self, remote: RemoteReader, replica: Replica) -> None:
        """From now on there is somebody to ask. The replica learns the stamps of the answers."""
        self.remote, self.replica = remote, replica
