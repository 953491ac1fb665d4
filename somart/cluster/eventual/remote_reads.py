"""Reads from other nodes: the bridge from slots, which wait, to the non-blocking core."""

from collections.abc import Callable
from typing import Protocol

lazy import trio

from ...core.errors import SomaError
from ...core.protocols.wire.messages import Write
from .fetched_rows import FetchedRows
from .replica_state import Replica
from .shard_search import ShardQuery

KeyCallback = Callable[[Write | SomaError | None], None]
"""Takes a key's newest state, including the local one; None if it is unknown; or an error."""
EntriesCallback = Callable[[list[Write] | SomaError], None]
"""Takes entries in any order, possibly with tombstones, or an error. It is never partial."""
SearchCallback = Callable[[tuple[list[Write], int] | SomaError | None], None]
"""Takes the rows of a search in order, an error, or None if the table must be scanned instead."""
CountCallback = Callable[[int | SomaError], None]


class RemoteReader(Protocol):
    """The replication core's reads for slots that have keys on other nodes.

    Each result is delivered once, immediately or later. Under `causal`, it is at least as recent as
    everything that this node has seen.
    """

    def can_read_locally(self, table: str, key: str) -> bool:
        """Return whether this node serves the key's segment and knows the key."""

    def has_whole_table(self, table: str) -> bool:
        """Return whether this node has all of a table, and no connected owner may have newer
        rows."""

    def get(self, table: str, key: str, on_result: KeyCallback) -> None:
        """Read a key from its owners."""

    def entries(self, table: str, values: bool, on_result: EntriesCallback) -> None:
        """Read all entries except reserved keys, or only their keys if `values` is false."""

    def search(
        self,
        table: str,
        query: ShardQuery,
        after: str | None,
        limit: int | None,
        on_result: SearchCallback,
    ) -> None:
        """Read the first `limit` rows after a key that may match, from the owners' indexes."""

    def count(self, table: str, on_result: CountCallback) -> None:
        """Count the entries of a table."""


class Waiter(Protocol):
    """An event to wait for: a `trio.Event`, or its substitute in virtual time."""

    def set(self) -> object: ...

    async def wait(self) -> None: ...


def trio_waiter() -> Waiter:
    """Return a new `trio.Event`."""
    return trio.Event()


async def await_response[T](
    request: Callable[[Callable[[T | SomaError], None]], None], waiter: Callable[[], Waiter]
) -> T:
    """Make a request and wait for its response. Raises the SomaError that came instead."""
    responses: list[T | SomaError] = []
    event = waiter()

    def respond(value: T | SomaError) -> None:
        responses.append(value)
        event.set()

    request(respond)
    if not responses:
        await event.wait()
    response = responses[0]
    if isinstance(response, SomaError):
        raise response
    return response


class RemoteFetcher:
    """The connection of readers to the replication core, which is created after them."""

    def __init__(self, waiter: Callable[[], Waiter]) -> None:
        self.waiter = waiter
        self.remote: RemoteReader | None = None
        self.replica: Replica | None = None
        self.fetched_rows = FetchedRows()

    def attach(self, remote: RemoteReader, replica: Replica) -> None:
        """Attach the core's reader, and the replica that observes the timestamps of its
        responses."""
        self.remote, self.replica = remote, replica
