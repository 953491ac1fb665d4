"""The secondary indexes of a table, one per query shape, stored in SQLite.

They are updated on every change to the table, and to the state machine whose states are queried
with it. A table has no indexes until it is large enough for a full scan to be slower. Indexes
reflect committed data; a transaction overlays its own writes (`backends/tables/index_scan.py`).

The indexes of a disk-backed table have their own file (`index_file.py`). If it fails, the data is
unaffected and queries fall back to a full scan. Indexes are built incrementally in key order, and
are not used until they are complete.

On disk, an expired entry remains for a while, invisible. It may or may not be indexed, so a row
that replaces it is inserted wherever it is missing.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...base import limits
from ...errors import SomaError
from ...model.query import Columns, QueryCondition, best_declared_index, index_columns_for
from ...storage.index_keys import (
    ABSENT,
    NUMERAL,
    ROUGH,
    TEXT,
    IndexKey,
    column_index_key,
    comparable,
    index_key,
    sortable,
)
from ...storage.rows import Key, TableEntry, is_reserved_key
from ...values import Value
from .index_file import IndexFile, Step
from .index_sql import IndexRange, Position, RangeSql, SqlIndex, range_sql
from .table import Table

if TYPE_CHECKING:
    import apsw

_ERRORS: tuple[type[Exception], ...] = (MemoryError, OSError, SomaError, ValueError)
"""The possible errors besides SQLite's. An in-memory key may be a string that SQLite rejects."""

_SHARE = 16
"""How many times longer it takes to index an in-memory row than to read it."""

Form = tuple[RangeSql, Sequence[int | None], bool]
"""A query plan: its SQL, the positions of its parameters among the query's values (None for
`ABSENT`), and `IndexRange.by_key`.
"""

_FIELDS = 200
"""The maximum number of fields with their own type flags, since rows may have arbitrary keys."""
_FURTHER = "*"
"""The name under which all further fields share their type flags."""

_INCLUSIVE = {"==": "==", "<": "<=", "<=": "<=", ">": ">=", ">=": ">="}


class TableIndexes:
    """The indexes of one table. `initial` is the state of entities with no row in `machine`."""

    def __init__(
        self,
        table: Table,
        requested: Iterable[Columns],
        machine: Table | None = None,
        initial: str = "",
    ) -> None:
        self.table = table
        self.machine = machine
        self.initial = initial
        self._trees = {c: SqlIndex(i, c) for i, c in enumerate(dict.fromkeys(requested))}
        self._numbered = tuple(self._trees.values())
        self._columns = tuple(dict.fromkeys(c for columns in self._trees for c in columns))
        self._by_state = tuple(tree for tree in self._numbered if tree.by_state)
        self._forms: dict[Any, Form | None] = {}
        """The cached plan for each query shape, valid until the type flags change."""
        self._sorts: dict[str, int] = {}
        self._shapes: set[tuple[Any, ...]] = set()
        """The field names and types of rows already seen, which add no new type flags."""
        self._memory: apsw.Connection | None = None
        self._file: IndexFile | None = None
        """The index file, if the indexes are on disk."""
        self._left: IndexFile | None = None
        """The file adopted from the previous process, valid until the first change."""
        self._may_lack = False
        """Whether expired entries that the table still holds may be missing from the indexes."""
        self._last: Key | None = None
        """The last key that has been indexed."""
        self._whole = False
        """Whether all rows are indexed."""
        self.broken = False
        """Whether SQLite has failed, for example for lack of space. Queries then use full scans."""
        self._errors = _ERRORS
        self._wanted = False
        """Whether even a small table is to be indexed."""
        table.indexes = table.secondary = self
        table.watchers += (self.changed,)
        if machine is not None:
            machine.watchers += (self.changed,)

    # --- maintenance ------------------------------------------------------------------------------

    def changed(
        self, table: Table, key: Key, before: TableEntry | None, after: TableEntry | None
    ) -> None:
        """Update the indexes for a changed entry. If both entries are None, the table was reset."""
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
        except self._errors:  # the commit stands regardless
            self._mark_broken()

    def _roll_back(self) -> bool:
        """Undo the changes that were not stored, if the file can. Returns whether it did."""
        try:
            return self._whole and self._file is not None and self._file.roll_back()
        except self._errors:
            return False

    def forget(self) -> None:
        """Drop the indexes, to be rebuilt from scratch."""
        if self._file is not None:
            self._file.remove()
        elif self._memory is not None:
            self._memory.close()
        self._release()

    def _release(self) -> None:
        if self._left is None and (journal := self.table.journal) is not None:
            journal.users = tuple(user for user in journal.users if user is not self)
        self._memory, self._file, self._sorts = None, None, {}
        self._last, self._whole, self._forms = None, False, {}
        self._shapes, self._may_lack = set(), False

    def _mark_broken(self) -> None:
        self.forget()
        self.broken = True

    def index_some(self) -> bool:
        """Index one more page of rows, which takes milliseconds. Returns whether more remain."""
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
        """Return whether the table is on disk, where a full scan would take too long."""
        return not self.table.resident

    def _may_persist(self) -> bool:
        """Return whether the indexes may be written to disk. Encrypted data never may."""
        return self.table.journal is not None and not self.table.rules.encrypted

    def _begin(self) -> bool:
        """Create empty indexes if the table is large enough, and return whether it was."""
        if self.table.visible() < limits.INDEXED_ROWS and not self._wanted:
            return False
        import apsw  # imported lazily: a program without large tables needs no SQL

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
        """Record the type flags of unindexed fields.

        A query may compare these too, and must not skip a row for which that raises an error.
        """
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
            sort = index_key(value)[1] & ~(ROUGH | NUMERAL)  # relevant only to index keys
            if sort & ~sorts.get(name, 0) and field not in self._columns:
                sorts[name] = sorts.get(name, 0) | sort
                self._forms = {}

    def _index_keys(self, tree: SqlIndex, key: Key, row: Value, state: str) -> tuple[IndexKey, ...]:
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
        assert journal is not None, "indexes on disk require a journal"
        states = None if self.machine is None else (self.machine.name, self.initial)
        ends = ["entries may end"] if self.table.rules.timed else []
        sources = [self.table] if self.machine is None else [self.table, self.machine]
        return IndexFile(journal, sources, (list(self._trees), states, *ends), self._apply)

    def moved(self) -> None:
        """Copy the indexes to a file after the table has moved to disk.

        Rebuilding them instead would make every query a full scan in the meantime.
        """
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
        self._file, self._memory, self._sorts = file, file.connection, file.sorts
        self._forms, self._may_lack = {}, self.table.rules.timed
        self._listen()

    def _listen(self) -> None:
        journal = self.table.journal
        assert journal is not None
        if self not in journal.users:
            journal.users += (self,)

    def adopt(self) -> Path | None:
        """Adopt the previous process's index file if it is valid, and return its path."""
        is_durable = self.machine is None or self.machine.durable
        if not (is_durable and self._may_persist()):
            return None
        import apsw

        self._errors = (*_ERRORS, apsw.Error)
        file = self._new_file()
        with suppress(*self._errors):
            if file.adopt(self._repair_row):
                self._left = file
                self._listen()
        return None if self._left is None else file.path

    def _repair_row(self, memory: apsw.Connection, key: Key, steps: Iterable[Step]) -> None:
        """Reindex a row from its stored value, regardless of which `steps` had been applied."""
        row, state = _stored_row(self.table, key), self._state_in(_stored_row(self.machine, key))
        for number, before, after in steps:
            tree = self._numbered[number]
            now = None if row is None else self._index_keys(tree, key, row.value, state)
            self._apply(memory, key, [(number, old, None) for old in (before, after, now)])
            self._apply(memory, key, [(number, None, now)])

    def _activate_file(self) -> None:
        """Start using the adopted file, or delete it if it is no longer useful."""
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
            pass  # the table is corrupt
        file.remove()

    def announce(self) -> None:
        """Write the changes that are about to be stored to the redo log."""
        try:
            if self._whole and self._file is not None:
                self._file.announce()
        except self._errors:
            self._mark_broken()

    def keep(self) -> None:
        """Checkpoint the index file if a checkpoint is due."""
        try:
            if self._file is not None and self._file.due:
                self._file.keep()
        except self._errors:
            self._mark_broken()

    def purge(self) -> Iterator[None]:
        """See `IndexMaintainer.purge`. A file that reaches no checkpoint in time is rebuilt."""
        if self._left is not None:
            self._activate_file()
        if (file := self._file) is None:
            return
        file.must_rewrite = True
        for _ in range(limits.PURGE_INDEX_STEPS if self._whole else 0):
            self.keep()
            if self._file is not file or not file.must_rewrite:
                return
            yield
        if self._file is file and file.must_rewrite:
            self.forget()

    def replacing(self, table: Table) -> None:
        """Delete an adopted file that is not in use yet, if a snapshot makes it obsolete.

        An ordinary reset must not do so, because loading a table resets it too.
        """
        if self._left is not None and table in (self.table, self.machine):
            self._left.remove()
            self._left = None

    def rewind(self) -> None:
        """Make the index file match the stored rows, which may lag behind those in memory."""
        try:
            if self._file is None or self._file.rewind(self._repair_row):
                return
        except self._errors:
            pass  # the indexes will be rebuilt
        self.forget()

    def leave(self) -> None:
        """Save the index file for the next process, after the data is flushed and closed."""
        file = self._left or (self._file if self._whole else None)
        try:
            if file is not None:
                file.leave()
                self._release()
        except self._errors:
            pass  # the indexes will be rebuilt
        self.forget()

    # --- queries ----------------------------------------------------------------------------------

    def ready(self, however_small: bool = False) -> bool:
        """Return whether complete indexes exist. With `however_small`, they do for any table.

        If not, the call advances the build, spending a few percent of the time of a full scan or,
        for a table in memory, about as long as one.
        """
        if self._whole:  # then the tables are loaded, since a reload drops the indexes
            return True
        self._wanted = self._wanted or however_small
        self.table.ready()
        if self.machine is not None:
            self.machine.ready()
        if not self._whole:
            pages = 0 if self._on_disk() else self.table.visible() // limits.ROWS_PER_PAGE
            for _ in range(1 + pages // _SHARE):
                self.index_some()
        return self._whole

    def versions(self) -> tuple[int, int]:
        """Return version numbers that change whenever the indexed data does."""
        return self.table.version, 0 if self.machine is None else self.machine.version

    def is_well_typed(self, conditions: Sequence[QueryCondition]) -> bool:
        """Return whether the conditions raise an error for no row, including skipped ones."""
        sorts, further = self._sorts, self._sorts.get(_FURTHER, 0)
        return all(comparable(sorts.get(c.column, further), c.op, c.value) for c in conditions)

    def sorts(self, column: str) -> int:
        """Return the type flags of all values that a column has or has had."""
        return self._sorts.get(column, 0)

    def sortable(self, column: str) -> bool:
        """Return whether an index on `column` is in `sort_by` order."""
        return column in self._columns and sortable(self.sorts(column))

    def range(
        self, conditions: Sequence[QueryCondition], order: str = "", descending: bool = False
    ) -> IndexRange | None:
        """Return the index range for a query, or None if it has no index or is ill-typed."""
        kind: list[Any] = [order, descending]
        values = []
        for column, op, value in conditions:
            stored, sort = index_key(value)
            if sort & ROUGH and value != value:  # NaN shares its flags with indexable numbers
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
        requested = [
            (column, op, not (index_key(value)[1] | self.sorts(column)) & ROUGH)
            for column, op, value in given
        ]
        conditions = [(column, op) for column, op, _ in requested]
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
            tests = [number for number, one in enumerate(requested) if one[0] == column]
            equal = [number for number in tests if requested[number][1] == "=="]
            for number in equal[:1] or tests:
                _, op, exact = requested[number]
                terms.append(f"c{position} {op if exact else _INCLUSIVE[op]} ?")
                taken.append(number)
                if exact and op[0] == "<":  # exclude rows that lack the field
                    terms.append(f"c{position} > ?")
                    taken.append(None)
        ranged = not all((column, "==") in {one[:2] for one in requested} for column in columns)
        return range_sql(tree, terms, order, descending), taken, not order and not ranged

    def tally(self, column: str) -> list[tuple[str, int]] | None:
        """Return the row count for each value of `column`, ordered by each value's first key.

        Returns None if there is no index on this column alone, if the index keys are not the exact
        string values, or if expired entries would be counted.
        """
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
        """Return the first `most` keys of a range, or None if the indexes are gone.

        Even a read can fail for lack of space, because it may have to spill cached pages.
        """
        rows = self._select(found.sql.keys, (*found.values, most))
        return None if rows is None else [key for (key,) in rows]

    def positions(
        self, found: IndexRange, after: Position | None, most: int
    ) -> list[Position] | None:
        """Return the next `most` positions of a range, or None if the indexes are gone."""
        if after is None:
            return self._select(found.sql.positions, (*found.values, most))
        start = (after[0], *after) if found.order[0] else after[1:]
        return self._select(found.sql.positions_after, (*found.values, *start, most))

    def _select(self, sql: str, values: tuple[IndexKey, ...]) -> list[Any] | None:
        if self._memory is None:
            return None
        try:
            return self._memory.execute(sql, values).fetchall()
        except self._errors:
            self._mark_broken()
            return None


def _stored_row(table: Table | None, key: Key) -> TableEntry | None:
    """Read a row from the database, bypassing its table. Raises SomaError."""
    database = None if table is None or table.journal is None else table.journal.database
    rows = None if table is None or database is None else database.rows_of(table)
    return None if rows is None else rows.read(key)


def _in_memory() -> apsw.Connection:
    """Open an in-memory database in one long transaction. One per change would double the cost."""
    from .sqlite_connection import connect

    found = connect(":memory:")
    found.execute("PRAGMA journal_mode = OFF").fetchall()
    found.execute("BEGIN EXCLUSIVE")
    return found
