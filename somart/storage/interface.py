"""The interface of a storage engine, which holds committed state.

`commit` takes a transaction with its reads and writes, makes it visible to later transactions
immediately, and returns a ticket. The caller may see the result once the ticket is durable.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from ..backends.tables.table import Table
from ..model.slot_properties import SlotRules
from ..txn.transaction import Transaction
from .rows import Key

DURABLE = 0
"""The ticket of a commit that has nothing to wait for."""


class Conflict(Exception):
    """Data that a transaction read has changed, so it must be retried. Programs never see this."""


class Busy(Conflict):
    """A write conflict with another transaction of this node, which has since finished.

    Such transactions take turns, so the retry does not count towards the retry limit.
    """


class Engine(Protocol):
    """The storage engine of a standalone process or a cluster node. Not thread-safe.

    `tracks` means that read sets are needed even when no other transaction runs on this node.
    `fences` means that consensus manages the due times of strong cells.
    """

    tracks: bool
    fences: bool

    def clock(self) -> int:
        """Milliseconds since the epoch, for ttl and retain."""

    def table(self, name: str, rules: SlotRules, log: bool = False) -> Table:
        """The table of that name; the same object for the same name."""

    def record_key(self, table: Table) -> Key:
        """The key of the next record of a log: later ones are greater."""

    def sharded(self, table: Table) -> bool:
        """Whether keys of a table may lie on other nodes only."""

    def sums(self, table: Table) -> bool:
        """Whether additions of several nodes to an Int in a table are summed."""

    async def fetch(self, transaction: Transaction, table: Table, key: Key) -> None:
        """Makes the transaction see a key of a sharded table. Raises SomaError when no owner of
        the key answers."""

    async def fetch_all(self, transaction: Transaction, table: Table, values: bool) -> None:
        """The same for all keys, or with `values` for all entries."""

    async def fetch_count(self, transaction: Transaction, table: Table) -> None:
        """The same for the number of keys only."""

    def id_after(self, table: Table, last: int) -> int:
        """The id that follows one in a counter, 0 if there was none. Raises SomaError when this
        node has none left."""

    def open(self) -> None:
        """Makes durable tables usable. Raises SomaError when the data cannot be used."""

    def commit(self, transaction: Transaction, /) -> int:
        """Validates and applies; gives a ticket. Raises Conflict, or SomaError for bad values."""

    def confirm(self, transaction: Transaction) -> int:
        """The ticket of a transaction that failed: its error may be seen once all is true that it
        has read."""

    def flush(self) -> None:
        """Makes all commits durable, without an event loop."""

    def try_flush_inline(self, ticket: int) -> bool:
        """For the only client that there is: writes its commit now, unless that takes long or
        others have a say in it. Whether the ticket is settled then; `check` says how."""

    def check(self, ticket: int) -> None:
        """Raises SomaError when the commit with this ticket could not be stored."""

    async def wait_durable(self, ticket: int, /) -> None:
        """Returns when the ticket is durable. Raises SomaError when it could not be stored, and
        Conflict when other nodes were first."""

    def pause_after(self, conflicts: int) -> float:
        """Seconds to wait before a handler runs again that other nodes have been quicker than so
        many times in a row."""

    def when_decided(self, ticket: int, tell: Callable[[], None]) -> bool:
        """Has `tell` called when waiting for the ticket will take no longer than a commit; False:
        that is so now. Tickets of commits are durable in their order; those that other nodes
        decide on are not, and must not hold others back."""

    def sweep(self) -> None:
        """Forgets expired entries, also in storage."""

    def sweep_on(self) -> int:
        """Deletes some more expired entries, where a table on disk had too many for one write.
        Gives the ticket to wait for before the next ones; `DURABLE` if there were none."""

    def index_some(self) -> bool:
        """Goes on for some milliseconds with indexes that do not have all rows yet, and with the
        deletion of rows that others have replaced. Whether there is more to do."""

    def close(self) -> None:
        """Flushes and gives up the data directory."""
