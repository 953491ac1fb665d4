"""The indexes of a table: for each kind of question the places of its rows, ordered by SQL.

They are kept up to date with every change of the table, and of the machine whose states its rows
are asked for. A table has none before it has so many rows that reading all of them takes longer.
What they know is what is committed; a transaction lays its own writes over it
(`txn/index_scan.py`).

Those of a table on disk lie in a file of their own (`index_file.py`): whatever happens to it, the
data are whole, and all rows are read. They are made some rows at a time, in the order of their
keys. Until they have all of them, nobody asks them.

On disk an entry whose time is over stays for a while, unseen. Indexes may have it or not, so a row
that takes its place is put into them wherever it is missing.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..base import limits
from ..errors import SomaError
from ..model.query import Columns, QueryCondition, best_declared_index, index_columns_for
from ..values import Value
from .index_file import IndexFile, Step
from .index_keys import (
    ABSENT,
    NUMERAL,
    ROUGH,
    TEXT,
    Place,
    column_index_key,
    comparable,
    index_key,
    sortable,
)
from .index_sql import IndexRange, SqlIndex
from .table import Key, Table, TableEntry, is_reserved_key

if TYPE_CHECKING:
    import apsw

_ERRORS: tuple[type[Exception], ...] = (MemoryError, OSError, SomaError, ValueError)
"""What may go wrong besides SQL; a key in memory may be no text that SQL takes."""

_SHARE = 16
"""To take a row in memory into indexes takes so many times as long as to read it."""

Form = tuple[str, Sequence[int | None], bool]
"""The SQL of a question, which of its values it takes (None for `ABSENT`), and
`IndexRange.by_key`."""

_FIELDS = 200
"""Of so many fields the sorts are known one by one: rows may have any keys."""
_FURTHER = "*"
"""Stands for all other fields."""

_INCLUSIVE = {"==": "==", "<": "<=", "<=": "<=", ">": ">=", ">=": ">="}


class TableIndexes:
    """The indexes of one table. `initial` is the state of entities that `machine` has not seen."""

    def __init__(
        self,
        table: Table,
        asked: Iterable[Columns],
        machine: Table | None = None,
        initial: str = "",
    ) -> None:
        self.table = table
        self.machine = machine
        self.initial = initial
        self._trees = {c: SqlIndex(i, c) for i, c in enumerate(dict.fromkeys(asked))}
        self._numbered = tuple(self._trees.values())
        self._columns = tuple(dict.fromkeys(c for columns in self._trees for c in columns))
        self._by_state = tuple(tree for tree in self._numbered if tree.by_state)
        self._forms: dict[Any, Form | None] = {}
        """What answers each kind of question, as long as the columns have these sorts."""
        self._sorts: dict[str, int] = {}
        self._shapes: set[tuple[Any, ...]] = set()
        """Fields with the kinds of their values, of rows that would add nothing to the sorts."""
        self._memory: apsw.Connection | None = None
        self._file: IndexFile | None = None
        """Where they lie, if that is on disk."""
        self._left: IndexFile | None = None
        """What the last process has left: in order until the first change."""
        self._may_lack = False
        """Whether they may lack entries that the table holds, since their time was over."""
        self._last: Key | None = None
        """The rows up to this one are in the indexes."""
        self._whole = False
        """Whether all of them are."""
        self.broken = False
        """Whether SQL has failed, for want of room: then all is read as if there was no index."""
        self._errors = _ERRORS
        table.indexes = self
        table.watchers += (self.changed,)
        if machine is not None:
            machine.watchers += (self.changed,)

    # --- kept up to date -------------------------------------------------------------------------

    def changed(
        self, table: Table, key: Key, before: TableEntry | None, after: TableEntry | None
    ) -> None:
        """A table got or lost an entry. Without entries: all is read again."""
        if before is None and after is None:
            if not (table.going_back and self._roll_back()):
                self.forget()
            return
        if not self._whole and table.loading:
            return
        if self._left is not None:
            self._activate_file()
        if self._memory is None:
            if not self._on_disk():
                self.index_some()
            return
        if is_reserved_key(key) or not (
            self._whole or (self._last is not None and key <= self._last)
        ):
            return
        try:
            if table is self.table:
                steps = self._steps_of_row(key, before, after)
            else:
                steps = self._steps_of_state(key, self._state_in(before), self._state_in(after))
            self._apply(self._memory, key, steps)
            if self._whole and self._file is not None:
                self._file.log(key, steps)
        except self._errors:  # what is committed is so all the same
            self._mark_broken()

    def _roll_back(self) -> bool:
        """Takes out what was not stored, if the file knows what that is. Whether it has."""
        try:
            return self._whole and self._file is not None and self._file.roll_back()
        except self._errors:
            return False

    def forget(self) -> None:
        """Begins anew, with the next rows."""
        if self._file is not None:
            self._file.remove()
        elif self._memory is not None:
            self._memory.close()
        self._release()

    def _release(self) -> None:
        if self._file is not None and self.table.journal is not None:
            journal = self.table.journal
            journal.users = tuple(user for user in journal.users if user is not self)
        self._memory, self._file, self._sorts = None, None, {}
        self._last, self._whole, self._forms = None, False, {}
        self._shapes, self._may_lack = set(), False

    def _mark_broken(self) -> None:
        self.forget()
        self.broken = True

    def index_some(self) -> bool:
        """Takes some rows more into the indexes: some milliseconds. Whether there are others."""
        if self._whole or self.broken or self.table.loading:
            return False
        if self._left is not None:
            self._activate_file()
        try:
            if self.machine is not None:
                self.machine.ready()
            if self._whole or (self._on_disk() and not self._may_persist()):
                return False
            if self._memory is None and not self._begin():
                return False
            rows = self.table.items(self._last, limits.ROWS_PER_PAGE)
            self._add(rows)
        except self._errors:
            self._mark_broken()
            return False
        if rows:
            self._last = rows[-1][0]
        self._whole = len(rows) < limits.ROWS_PER_PAGE
        if self._whole and self._file is not None:
            self._file.complete()
            self.keep()
        return not self._whole

    def _on_disk(self) -> bool:
        """Whether reading all of it would take too long."""
        return not self.table.resident

    def _may_persist(self) -> bool:
        """Nothing that is encrypted may be readable on disk."""
        return self.table.journal is not None and not self.table.rules.encrypted

    def _begin(self) -> bool:
        """Whether there are so many rows that indexes are of use."""
        if self.table.visible() < limits.INDEXED_ROWS:
            return False
        import apsw  # only here: a program without large tables needs no SQL

        self._errors = (*_ERRORS, apsw.Error)
        if self._on_disk():
            self._file = self._new_file()
            self._file.begin()
            self._use(self._file)
        else:
            self._memory = _in_memory()
        assert self._memory is not None
        for tree in self._trees.values():
            self._memory.execute(tree.create)
        return True

    def _state(self, key: Key) -> str:
        return "" if self.machine is None else self._state_in(self.machine.entry(key))

    def _state_in(self, entry: TableEntry | None) -> str:
        return self.initial if entry is None else str(entry.value)

    def _steps_of_row(self, key: Key, old: TableEntry | None, new: TableEntry | None) -> list[Step]:
        steps: list[Step] = []
        if new is not None:
            self._record_field_types(new.value)
        always = self._may_lack
        for tree in self._numbered:
            if old and new and not always and tree.is_unaffected(old.value, new.value):
                continue
            state = self._state(key) if tree.by_state else ""
            first = None if old is None else self._index_keys(tree, key, old.value, state)
            second = None if new is None else self._index_keys(tree, key, new.value, state)
            if always or first != second:
                steps.append((tree.number, first, second))
        return steps

    def _steps_of_state(self, key: Key, was: str, now: str) -> list[Step]:
        steps: list[Step] = []
        if (row := self.table.held(key)) is not None:
            for tree in self._by_state:
                first = self._index_keys(tree, key, row.value, was)
                second = tree.in_state(first, now)
                if first != second:
                    steps.append((tree.number, first, second))
        return steps

    def _apply(self, memory: apsw.Connection, key: Key, steps: Iterable[Step]) -> None:
        for number, before, after in steps:
            tree = self._numbered[number]
            if before is not None and after is not None:
                memory.execute(tree.update, (*after, *before, key))
                if self._may_lack and not memory.changes():
                    memory.execute(tree.insert, (*after, key))
            elif before is not None:
                memory.execute(tree.delete, (*before, key))
            elif after is not None:
                memory.execute(tree.insert, (*after, key))

    def _add(self, rows: list[tuple[Key, TableEntry]]) -> None:
        assert self._memory is not None
        for _, entry in rows:
            self._record_field_types(entry.value)
        initial, states = self.initial, {}
        if self.machine is not None:
            moved = self.machine.entries([key for key, _ in rows])
            states = {key: str(entry.value) for key, entry in moved}
        for tree in self._numbered:
            placed = [
                (*self._index_keys(tree, key, entry.value, states.get(key, initial)), key)
                for key, entry in rows
            ]
            self._memory.executemany(tree.insert, placed)

    def _record_field_types(self, row: Value) -> None:
        """Notes the sorts of fields that are in no index: a question may compare them, too, and
        must not leave out a row for which that is an error."""
        if row.__class__ is not dict:
            return
        shape = (*row, *map(type, row.values()))
        if shape in self._shapes:
            return
        if len(self._shapes) < _FIELDS and len(row) <= _FIELDS:
            self._shapes.add(shape)
        sorts = self._sorts
        for field, value in row.items():
            name = field if field in sorts or len(sorts) < _FIELDS else _FURTHER
            sort = index_key(value)[1] & ~(ROUGH | NUMERAL)  # these matter only to places
            if sort & ~sorts.get(name, 0) and field not in self._columns:
                sorts[name] = sorts.get(name, 0) | sort
                self._forms = {}

    def _index_keys(self, tree: SqlIndex, key: Key, row: Value, state: str) -> tuple[Place, ...]:
        found, sorts = [], self._sorts
        plain = not tree.by_state and row.__class__ is dict
        for column in tree.columns:
            known, sort = (
                index_key(row.get(column)) if plain else column_index_key(column, key, row, state)
            )
            found.append(known)
            if sort & ~sorts.get(column, 0):
                sorts[column] = sorts.get(column, 0) | sort
                self._forms = {}
        return tuple(found)

    # --- files -----------------------------------------------------------------------------------

    def _new_file(self) -> IndexFile:
        journal = self.table.journal
        assert journal is not None, "only then may they lie on disk"
        states = None if self.machine is None else (self.machine.name, self.initial)
        ends = ["entries may end"] if self.table.rules.timed else []
        return IndexFile(journal, self.table.name, (list(self._trees), states, *ends), self._apply)

    def moved(self) -> None:
        """The table has gone to disk, and its indexes follow as they are: while they were made
        anew, each question would read all rows."""
        memory = self._memory
        if memory is None or not self._may_persist():
            self.forget()
            return
        file = self._new_file()
        file.sorts.update(self._sorts)
        try:
            memory.execute("COMMIT")
            file.begin(memory)
            self._use(file)
            if self._whole:
                file.complete()
        except self._errors:
            file.remove()
            self._mark_broken()
        finally:
            memory.close()

    def _use(self, file: IndexFile) -> None:
        assert self.table.journal is not None
        self._file, self._memory, self._sorts = file, file.connection, file.sorts
        self._forms, self._may_lack = {}, self.table.rules.timed
        self.table.journal.users += (self,)

    def adopt(self) -> Path | None:
        """The data have just been opened: what the last process left may fit. Gives its file."""
        lasts = self.machine is None or self.machine.durable
        if not (lasts and self._may_persist()):
            return None
        import apsw

        self._errors = (*_ERRORS, apsw.Error)
        file = self._new_file()
        with suppress(*self._errors):
            if file.adopt(self._repair_row):
                self._left = file
        return None if self._left is None else file.path

    def _repair_row(self, memory: apsw.Connection, key: Key, steps: Iterable[Step]) -> None:
        """Gives a row the places that it has as it is stored, whichever steps it had taken."""
        row, state = _stored_row(self.table, key), self._state_in(_stored_row(self.machine, key))
        for number, before, after in steps:
            tree = self._numbered[number]
            now = None if row is None else self._index_keys(tree, key, row.value, state)
            self._apply(memory, key, [(number, old, None) for old in (before, after, now)])
            self._apply(memory, key, [(number, None, now)])

    def _activate_file(self) -> None:
        """The file that was left is in use from now on, or of no use any more."""
        file, self._left = self._left, None
        assert file is not None
        try:
            self.table.ready()
            if self.machine is not None:
                self.machine.ready()
            if self._on_disk():
                self.forget()
                self._use(file)
                self._whole = True
                return
        except self._errors:
            pass  # it is damaged
        file.remove()

    def announce(self) -> None:
        """Tells the log of the file what is about to be stored."""
        try:
            if self._whole and self._file is not None:
                self._file.announce()
        except self._errors:
            self._mark_broken()

    def keep(self) -> None:
        """Writes into the file what it lacks, if that is much."""
        try:
            if self._file is not None and self._file.due:
                self._file.keep()
        except self._errors:
            self._mark_broken()

    def leave(self) -> None:
        """The data are closed, with all that was written: the next process may have the file."""
        file = self._left or (self._file if self._whole else None)
        try:
            if file is not None:
                file.leave()
                self._release()
        except self._errors:
            pass  # they are made anew
        self.forget()

    # --- questions -------------------------------------------------------------------------------

    def ready(self) -> bool:
        """Whether there are indexes, with all rows in them. Who asks helps to make them, for some
        percent of what it takes to read all rows, or in memory about as long."""
        if self._whole:  # so the tables are loaded: to load them anew ends the indexes
            return True
        self.table.ready()
        if self.machine is not None:
            self.machine.ready()
        if not self._whole:
            pages = 0 if self._on_disk() else self.table.visible() // limits.ROWS_PER_PAGE
            for _ in range(1 + pages // _SHARE):
                self.index_some()
        return self._whole

    def versions(self) -> tuple[int, int]:
        """Other ones after a change of what the indexes hold."""
        return self.table.version, 0 if self.machine is None else self.machine.version

    def is_well_typed(self, conditions: Sequence[QueryCondition]) -> bool:
        """Whether no row is an error for one of these, nor any that it leaves out."""
        sorts, further = self._sorts, self._sorts.get(_FURTHER, 0)
        return all(comparable(sorts.get(c.column, further), c.op, c.value) for c in conditions)

    def sorts(self, column: str) -> int:
        """The sorts of values that a column has, or has had."""
        return self._sorts.get(column, 0)

    def sortable(self, column: str) -> bool:
        """Whether an index has the order of `sort_by`."""
        return column in self._columns and sortable(self.sorts(column))

    def range(
        self, conditions: Sequence[QueryCondition], order: str = "", descending: bool = False
    ) -> IndexRange | None:
        """What may answer a question; None if it is not regular, or has no index."""
        kind: list[Any] = [order, descending]
        values = []
        for column, op, value in conditions:
            stored, sort = index_key(value)
            if sort & ROUGH and value != value:  # NaN has the sorts of numbers that are regular
                return None
            kind += (column, op, sort)
            values.append(stored)
        try:
            found = self._forms[tuple(kind)]
        except KeyError:
            found = self._forms[tuple(kind)] = self._query_plan(conditions, order, descending)
        if found is None:
            return None
        sql, taken, by_key = found
        return IndexRange(
            sql,
            tuple([ABSENT if n is None else values[n] for n in taken]),
            by_key,
            (order, descending),
        )

    def _query_plan(
        self, given: Sequence[QueryCondition], order: str, descending: bool
    ) -> Form | None:
        if not self.is_well_typed(given):
            return None
        asked = [
            (column, op, not (index_key(value)[1] | self.sorts(column)) & ROUGH)
            for column, op, value in given
        ]
        conditions = [(column, op) for column, op, _ in asked]
        columns = (
            index_columns_for(conditions, order)
            if order
            else best_declared_index(conditions, self._trees)
        )
        tree = self._trees.get(columns)
        if tree is None:
            return None
        terms: list[str] = []
        taken: list[int | None] = []
        for position, column in enumerate(columns):
            tests = [number for number, one in enumerate(asked) if one[0] == column]
            equal = [number for number in tests if asked[number][1] == "=="]
            for number in equal[:1] or tests:
                _, op, exact = asked[number]
                terms.append(f"c{position} {op if exact else _INCLUSIVE[op]} ?")
                taken.append(number)
                if exact and op[0] == "<":  # a row without the field is not below anything
                    terms.append(f"c{position} > ?")
                    taken.append(None)
        ranged = not all((column, "==") in {one[:2] for one in asked} for column in columns)
        by = f"c{len(columns) - 1}{' DESC' if descending else ''}, key" if order else "key"
        where = f" WHERE {' AND '.join(terms)}" if terms else ""
        sql = f"SELECT key FROM {tree.name}{where} ORDER BY {by} LIMIT ?"
        return sql, taken, not order and not ranged

    def tally(self, column: str) -> list[tuple[str, int]] | None:
        """How many rows there are of each value, in the order of their first keys; None if no index
        of this column alone knows, if other texts than its own would stand for a value, or if
        entries would be counted whose time is over."""
        tree = self._trees.get((column,))
        if tree is None or self._memory is None or self.sorts(column) & ~(TEXT | NUMERAL):
            return None
        if self.table.behind:
            return None
        sql = f"SELECT c0, count(*) FROM {tree.name} GROUP BY c0 ORDER BY min(key)"
        try:
            return [(str(value), int(str(rows))) for value, rows in self._memory.execute(sql)]
        except self._errors:
            self._mark_broken()
            return None

    def keys(self, found: IndexRange, most: int) -> list[Key] | None:
        """The first keys of a range; None if there are no indexes any more. Reading may fail for
        want of room, too: something else has to leave the memory for it."""
        if self._memory is None:
            return None
        try:
            rows = self._memory.execute(found.sql, (*found.values, most)).fetchall()
            return [key for (key,) in rows]
        except self._errors:
            self._mark_broken()
            return None


def _stored_row(table: Table | None, key: Key) -> TableEntry | None:
    """A row as the database has it, before its table is in use. Raises SomaError."""
    database = None if table is None or table.journal is None else table.journal.database
    rows = None if table is None or database is None else database.rows_of(table)
    return None if rows is None else rows.read(key)


def _in_memory() -> apsw.Connection:
    """All that happens there is one transaction: one for each change would double its cost."""
    from .sqlite_connection import connect

    found = connect(":memory:")
    found.execute("PRAGMA journal_mode = OFF").fetchall()
    found.execute("BEGIN EXCLUSIVE")
    return found
