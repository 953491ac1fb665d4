"""The changes of a mirror or a recovery, which arrive in several requests and commit together."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from weakref import WeakKeyDictionary

from ..core.base import limits
from ..core.errors import CONFLICT, NO_QUORUM, TOO_LARGE, UNAVAILABLE, UNKNOWN, SomaError
from ..core.storage.hints import checkpoint
from ..core.storage.interface import TableHandle
from ..core.storage.rows import Key
from ..core.txn.slots.slot import Slot
from ..core.txn.transaction import CURRENT, Mark, Transaction, fetched, prefetch, repeatable
from ..core.values import Value
lazy from ..core.executor.app import App

Write = tuple[str, Value, Value]
"""The name of a target, a key (None to append), and a value or state."""
Deletion = tuple[str, int | str]
"""The name of a slot, and a stored key or the number of a log record."""
SlotLookup = Callable[[str], Slot]
Writer = Callable[[str, Value, Value], object]

OUTAGES = (CONFLICT, NO_QUORUM, UNAVAILABLE, UNKNOWN)
OVERRIDE = "--defer-rules"
_DUPLICATE = 409
"""The status of a write that `unique` rejects."""


@dataclass
class StagedChanges:
    """What one importer, which has chosen the `token`, has sent since its last commit."""

    token: str
    writes: list[Write] = field(default_factory=list)
    deletions: list[Deletion] = field(default_factory=list)

    async def apply(self, slot_of: SlotLookup, write: Writer) -> dict[int, SomaError]:
        """Make all changes in the current transaction. Return the errors of writes by position.

        No deletion cascades: the source has applied its own actions, and rows that it does not
        have must not vanish. Their foreign keys reject the commit instead. Raises SomaError.
        """
        deletions = [(slot_of(name), key) for name, key in self.deletions]
        for at, (slot, key) in enumerate(deletions):
            await read_ahead(deletions, at, lambda row: (_table(*row), row[1]))
            await fetched(repeatable, _remove, slot, key)
        failed = await self._write(range(len(self.writes)), slot_of, write)
        for position, error in failed.items():
            name, visible, _ = self.writes[position]
            # Rows can exchange unique values only if they all give up their old ones first.
            slot = slot_of(name)
            if error.status == _DUPLICATE and visible is not None and not slot.rules.immutable:
                await fetched(repeatable, _remove, slot, await fetched(slot.row_key, visible))
        failed = await self._write(list(failed), slot_of, write)
        if not failed:
            for slot, key in deletions:
                await fetched(
                    slot.check_invariants, "delete" if type(key) is str else "append", key
                )
        return failed

    async def _write(
        self, positions: Sequence[int], slot_of: SlotLookup, write: Writer
    ) -> dict[int, SomaError]:
        def row_of(position: int) -> tuple[TableHandle, Key] | None:
            name, key, _ = self.writes[position]
            with suppress(SomaError):  # the write reports it
                return None if key is None else (slot_of(name).table, slot_of(name).row_key(key))
            return None

        failed = {}
        for at, position in enumerate(positions):
            await read_ahead(positions, at, row_of)
            try:
                await fetched(write, *self.writes[position])
            except SomaError as error:
                if error.kind in (*OUTAGES, TOO_LARGE):
                    raise
                failed[position] = error.with_traceback(None)
        return failed


STAGED: WeakKeyDictionary[App, StagedChanges] = WeakKeyDictionary()
"""The changes on each node. Those of a killed importer stay until the next import begins."""


async def read_ahead[T](
    items: Sequence[T], at: int, row_of: Callable[[T], tuple[TableHandle, Key] | None]
) -> None:
    """At the start of each page of items, let other tasks run, and read its rows together."""
    if at % limits.IMPORT_ROWS == 0:
        await checkpoint()
        page = items[at : at + limits.IMPORT_ROWS]
        if CURRENT.get().may_batch:
            await fetched(lambda: prefetch(filter(None, map(row_of, page))))


def written_since(transaction: Transaction, mark: Mark) -> dict[TableHandle, list[Key]]:
    """Return the keys of each table that were written after a savepoint."""
    recent, writes = transaction.journal[mark[0] :], transaction.writes.items()
    return {table: [key for of, key, _ in recent if of is own] for table, own in writes}


def _table(slot: Slot, key: Key) -> TableHandle:
    return slot.table if type(key) is str else slot.log


def _remove(slot: Slot, key: Key) -> None:
    transaction = CURRENT.get()
    if (entry := transaction.get(_table(slot, key), key)) is None:
        return
    if isinstance(key, str):
        slot.remove({key: entry})
    elif slot.rules.immutable or slot.rules.retain is not None:
        raise SomaError(f"slot '{slot.name}' keeps its records, so none can be deleted")
    else:
        transaction.write(slot.log, key, None)
