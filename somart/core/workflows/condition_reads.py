"""Evaluates the condition of an `until`, and records what it reads."""

from collections.abc import Callable, Iterable

from ..context.call_context import LATER, CallContext, Identity
from ..errors import FAILURES, as_soma_error
from ..storage.interface import ALL, TRANSIENT, KeyRange, TableHandle
from ..storage.overlay import Overlay
from ..storage.rows import Item, Key, TableEntry
from ..txn.transaction import CURRENT, Transaction, drive
from ..values import Value
from .run_table import uncounted
lazy from ..storage.index_questions import IndexResult, Question


class ConditionReads(Overlay[TableHandle]):
    """A reader of the current transaction. In its `rows`, the key None stands for a whole table."""

    def __init__(self) -> None:
        super().__init__(uncounted(), {})
        self.rows: dict[tuple[TableHandle, Key | None], None] = {}

    def evaluate(self, condition: Callable[[], Value], caller: Identity) -> Value:
        """Return the result of a condition. One that fails is true, so that its job reports that.

        It gets a transaction of its own, in which no read is answered by an earlier one's verdict.
        """
        inner = Transaction(CURRENT.get().app, self, cause=CallContext("", "", LATER, caller))
        inner.no_wait = inner.trial = True
        token = CURRENT.set(inner)
        try:
            return drive(condition(), "the condition of an `until`")
        except FAILURES as error:
            if as_soma_error(error).kind in TRANSIENT:
                raise
            return True
        finally:
            CURRENT.reset(token)

    def expiries(self) -> list[int]:
        """Return the times at which the rows expire."""
        entries: list[TableEntry | None] = []
        for table, key in (row for row in self.rows if row[0].rules.ttl):
            if key is None:
                entries += (entry for _, entry in self.base.stream(table))
            else:
                entries.append(self.base.get(table, key))
        return [entry.expires for entry in entries if entry and entry.expires]

    def _whole(self, table: TableHandle) -> TableHandle:
        self.rows[table, None] = None
        return table

    def get(self, table: TableHandle, key: Key) -> TableEntry | None:
        self.rows[table, None if table.log else key] = None  # a commit may renumber records
        return self.base.get(table, key)

    def keys(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Key]:
        return self.base.keys(self._whole(table), wanted)

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        return self.base.scan(self._whole(table), wanted)

    def stream(self, table: TableHandle) -> Iterable[Item]:
        return self.base.stream(self._whole(table))

    def count(self, table: TableHandle, local: bool = False) -> int:
        return self.base.count(self._whole(table), local)

    def read_index[R](self, table: TableHandle, question: Question[R]) -> IndexResult[R]:
        if question.range.machine is not None:
            self._whole(question.range.machine)
        return self.base.read_index(self._whole(table), question)

    def touch(self, table: TableHandle, key: Key) -> None:
        """Leave the order of eviction alone, since this read is not the program's."""
