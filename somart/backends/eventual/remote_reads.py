"""Reads from other nodes: the bridge from slots, which wait, to the non-blocking core."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Protocol, TypeVar

from ...errors import SomaError
from ...protocols.conflict_resolution import HlcTimestamp
from ...protocols.wire.messages import Write
from ...storage.rows import Key, TableEntry
from ...txn.transaction import InlineTransaction, NeedsTask, RemoteReads, Transaction
from ..tables.table import Table
from .replica_state import Replica, entry_of_write, from_wire, state_of

T = TypeVar("T")
GotOne = Callable[[Write | SomaError | None], None]
"""Takes the newest state of a key that was found (with the local one merged in), None for a key
that nobody has heard of, or why there is no answer."""
GotMany = Callable[[list[Write] | SomaError], None]
"""Takes entries, in any order; those of `keys` have no values. Deleted keys may be among them
(`kind` None). Or why there is no answer: a partial one is none."""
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
    """Queries other nodes on behalf of transactions, for tables that are not fully local."""

    def __init__(self, clock: Callable[[], int], waiter: Callable[[], Waiter]) -> None:
        self._clock = clock
        self.waiter = waiter
        self.remote: RemoteReader | None = None
        self._replica: Replica | None = None

    def attach(self, remote: RemoteReader, replica: Replica) -> None:
        """From now on there is somebody to ask. The replica learns the stamps of the answers."""
        self.remote, self._replica = remote, replica

    async def _ask(
        self, transaction: Transaction, ask: Callable[[Callable[[T | SomaError], None]], None]
    ) -> T:
        if type(transaction) is InlineTransaction:
            raise NeedsTask
        return await await_response(ask, self.waiter)

    async def fetch(self, transaction: Transaction, table: Table, key: Key) -> None:
        """Makes the transaction see a key of a sharded table; asks other nodes if need be. Raises
        SomaError when no owner of the key answers."""
        remote, name = self.remote, table.name
        if remote is None or is_key_cached(transaction, table, key) or remote.settled(name, key):
            return
        write = await self._ask(transaction, partial(remote.get, name, key))
        if write is not None and self._replica is not None:
            self._replica.observe(HlcTimestamp(*write.version.stamp))
        transaction.wait_for = max(transaction.wait_for, table.ticket)  # it may be of this node
        cache_key_result(transaction, table, key, write, self._clock())

    async def fetch_all(self, transaction: Transaction, table: Table, values: bool) -> None:
        """The same for all keys, or with `values` for all entries."""
        remote, far = self.remote, transaction.far
        if remote is None or remote.whole(table.name):
            return
        if far is not None and table in far.tables and (table in far.full or not values):
            return
        writes = await self._ask(transaction, partial(remote.entries, table.name, values))
        cache_entries(transaction, table, writes, values, self._clock())

    async def fetch_count(self, transaction: Transaction, table: Table) -> None:
        """The same for the number of keys only."""
        remote, pending = self.remote, transaction.writes.get(table)
        if pending is not None and pending.data:  # which of them are new is to be known
            await self.fetch_all(transaction, table, False)
        elif remote is not None and not remote.whole(table.name):
            far = remote_cache_of(transaction)
            if table not in far.counts:
                far.counts[table] = await self._ask(transaction, partial(remote.count, table.name))


# --- what a transaction sees of it ---------------------------------------------------------------

_KEY_ONLY = TableEntry(None)
_VIEW_SHAPE = -2
"""No table ever has this shape: numbers that a transaction kept for one do not hold for a view."""


def remote_cache_of(transaction: Transaction) -> RemoteReads:
    """Where a transaction keeps what other nodes have told it."""
    if transaction.far is None:
        transaction.far = RemoteReads()
    return transaction.far


def is_key_cached(transaction: Transaction, table: Table, key: Key) -> bool:
    """Whether asking would change nothing: written, or told before."""
    pending = transaction.writes.get(table)
    if pending is not None and key in pending.data:
        return True
    return transaction.far is not None and (table, key) in transaction.far.keys


def cache_key_result(
    transaction: Transaction, table: Table, key: Key, write: Write | None, now: int
) -> None:
    """Lets the transaction see the answer about one key."""
    far = remote_cache_of(transaction)
    entry = None if write is None else _unexpired_entry(write, now)
    far.keys[table, key] = entry
    if write is not None:
        far.states[table, key] = state_of(from_wire(write.version), entry)


def cache_entries(
    transaction: Transaction, table: Table, writes: Iterable[Write], values: bool, now: int
) -> None:
    """Lets the transaction see the answer about all keys; what it has read before stays."""
    far = remote_cache_of(transaction)
    if values:
        far.full.add(table)
    view = Table(table.name, log=table.log)
    view.textual = table.textual
    for write in writes:
        entry = _unexpired_entry(write, now) if values else _KEY_ONLY
        if entry is not None and write.kind is not None:
            view.put(write.key, entry)
    for (other, key), known in far.keys.items():
        if other is table and known is not None:
            view.put(key, known)
        elif other is table:
            view.drop(key)
    view.shape = _VIEW_SHAPE
    far.tables[table] = view


def _unexpired_entry(write: Write, now: int) -> TableEntry | None:
    return None if 0 < write.expires <= now else entry_of_write(write)
