"""Interrupts a start hook that cannot finish without a migration, before that has started.

A started migration excludes the previous version, which is the only one known to start. So `init`
first runs on the stored data under this guard, and only if that interrupts it is it tried on a
migrated copy.
"""

from collections.abc import Callable, Iterator, Mapping

from ..storage.interface import ALL, KeyRange, TableHandle, TransactionReader
from ..storage.rows import Key
from ..txn.loop_extension import LoopExtension, Stage
from ..txn.transaction import Transaction
from .cell_migrations import CellMigrations
from .converted_slot import ConvertedSlot
from .coordinator import Migrations
from .history import Fence
from .reader import MigratingReader


class MigrationNeeded(BaseException):
    """Ends a call like a cancellation, so that no `try` catches it and no failure is counted."""


class StartGuard(LoopExtension):
    """Raises MigrationNeeded in a call of `hook` (a cell's path and a handler) that needs one.

    The call may use all tables but those that await an offline migration, according to `fences`. It
    is also interrupted if its commit would start a migration, or if `excludes_previous` says that
    its writes would exclude the previous version.
    """

    stage = Stage.ENCODE  # attached after `Migrations`, whose reader and writes it examines

    def __init__(
        self,
        migrations: Migrations,
        hook: tuple[str, str],
        fences: Mapping[CellMigrations, Fence],
        excludes_previous: Callable[[Transaction], bool],
    ) -> None:
        self._excludes_previous = excludes_previous
        self._migrations = migrations
        self._hook = hook
        self._blocked = {*_unmigrated(cell, fence.done) for cell, fence in fences.items()}

    def _applies(self, transaction: Transaction) -> bool:
        """Return whether a transaction is a call of the start hook."""
        cause = transaction.cause
        return cause is not None and (cause.cell, cause.handler) == self._hook

    def begin(self, transaction: Transaction) -> None:
        """Replace the converting reader of the hook's transaction by a guarded one."""
        if self._applies(transaction):
            Migrations.unwrap(transaction)
            transaction.base = _GuardedReader(transaction.base, self._migrations, self._blocked)

    async def before_commit(self, transaction: Transaction) -> None:
        """Raise MigrationNeeded if the hook's writes cannot commit before a migration."""
        if not self._applies(transaction):
            return
        Migrations.unwrap(transaction)
        if self._excludes_previous(transaction):
            raise MigrationNeeded
        written = {table for table, pending in transaction.writes.items() if pending.data}
        if not written.isdisjoint(self._blocked):
            raise MigrationNeeded
        for cell in self._migrations.cells:
            if cell.table in written:
                new_fence, _ = cell.fence(transaction)
                old_fence, _ = cell.fence(transaction.base)
                if new_fence.started > old_fence.started:  # The commit would start a migration.
                    raise MigrationNeeded

    def without_commit(self, transaction: Transaction) -> None:
        Migrations.unwrap(transaction)


def _unmigrated(cell: CellMigrations, done: int) -> Iterator[TableHandle]:
    """Yield the tables that the program cannot use before the cell's offline migrations."""
    if done >= cell.offline:
        return
    yield from cell.backfill_tables(done)
    steps = [*migration.rewrites for number, migration in cell.migrations.items() if number > done]
    followed = {machine.decl.followed_slot for machine in cell.cell.soma_bound}
    if any(step.kind not in ("keys", "records") or step.source in followed for step in steps):
        yield from cell.tables  # the index of any slot may contain states
        return
    for name in {*cell.converter.pending(done), *(step.source for step in steps)}:
        yield from (cell.slots[name].table, cell.slots[name].log)


class _GuardedReader(MigratingReader):
    """A converting reader that raises MigrationNeeded for the `blocked` tables."""

    __slots__ = ("_blocked",)

    def __init__(
        self, raw: TransactionReader, migrations: Migrations, blocked: set[TableHandle]
    ) -> None:
        super().__init__(raw, migrations.guarded, validated=True)
        self._blocked = blocked

    def fence(self, cell: CellMigrations, table: TableHandle, where: Key | KeyRange) -> Fence:
        if table in self._blocked:
            raise MigrationNeeded
        return super().fence(cell, table, where)

    def _converted(self, table: TableHandle, where: Key | KeyRange = ALL) -> ConvertedSlot | None:
        if table in self._blocked:
            raise MigrationNeeded
        return super()._converted(table, where)

    def _reject_before_migration(self, cell: CellMigrations) -> None:
        """The tables that are not blocked are already as the program declares them."""
