"""Checks all rows of a bulk load together, and defers those that violate a constraint.

Keys, `unique` and foreign keys are one SQL statement each. Other constraints run their ordinary
checks on the staged rows.
"""

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache
from typing import Any

import trio

from ..backends.staged_rows import Layout, StagedRows, TableBatch
from ..base import limits
from ..context.call_context import BY_HAND, SYSTEM, call_scope
from ..errors import SomaError
from ..model.rule_spec import CHANGES, FOREIGN_KEY, RuleSpec
from ..storage.index_keys import encode_value
from ..storage.interface import KeyRange, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..storage.value_codec import encode
from ..txn.slots.slot import Slot
from ..txn.slots.unique_fields import UniqueFields
from ..txn.transaction import CURRENT, Transaction, TransactionHost, drive
from ..values import Value
from .condition import Condition
from .constraint import Check, Source, Undecidable
from .registry import Rules
from .type_check import TypeCheck
from .unique_check import UniqueCheck

Column = Callable[[Key, Value], object]
"""Returns what a check compares, given a stored key and row. None is exempt from the check."""


class TableEncoder:
    """Turns the rows of one table into their staged form."""

    def __init__(self, slot: Slot | None) -> None:
        declared = [one.index for one in slot.indexes.values()] if slot else []
        self.indexes = [*dict.fromkeys(index for index in declared if index and not index.machine)]
        self.columns: list[Column] = [_unique(slot, one) for one in slot.unique] if slot else []
        self.unique = [f"v{number}" for number in range(len(self.columns))]
        self.references: list[tuple[str, TableHandle, str]] = []
        """For each foreign key, its column and the table and column that it refers to."""

    def encode(self, rows: Sequence[tuple[int, Key, Value]]) -> TableBatch:
        """Encode rows, given as position, key and stored value, column by column.

        Raises SomaError.
        """
        positions, keys, values = zip(*rows, strict=True)
        kinds, contents = zip(*map(encode, values), strict=True)
        compared = [map(column, keys, values) for column in self.columns]
        stored = list(map(TableEntry, values))
        entries = [
            [
                (entry, position)
                for position, own in zip(positions, map(index.entries, keys, stored), strict=True)
                for entry in own
            ]
            for index in self.indexes
        ]
        return TableBatch([*zip(positions, keys, kinds, contents, *compared, strict=True)], entries)


def _comparable(value: Value) -> object:
    """Return what SQLite finds equal for equal values."""
    is_plain = value is None or (type(value) is str and value.isascii())
    return value if is_plain else encode_value(value)[0]


def _unique(slot: Slot, unique: UniqueFields) -> Column:
    field, *others = unique.fields
    is_plain = field.isidentifier() and not others

    def column(_key: Key, stored: Value) -> object:
        if is_plain and type(stored) is dict:
            return _comparable(slot.read(stored).get(field))
        values = unique.values(stored)
        if not others:
            return _comparable(values[0])
        return None if None in values else b"".join([encode_value(value)[0] for value in values])

    return column


def _reference(rule: RuleSpec, child: Slot, parent: Slot) -> Column:
    path, is_to_field = rule.referring_path, bool(rule.target_field)
    is_in_field = path[0].partition("[")[0] not in ("_key", "_value")
    field = path[0] if is_in_field and len(path) == 1 else ""
    int_key = lru_cache(limits.BULK_PAGE_ROWS)(parent.row_key)

    def column(key: Key, stored: Value) -> object:
        row = child.read(stored)
        value = (
            row.get(field) if field and type(row) is dict else child.referring_value(path, key, row)
        )
        if value is None:
            has_no_fields = is_in_field and stored is not None and type(stored) is not dict
            return b"" if has_no_fields else None  # which is no key, so the rule itself decides
        if is_to_field:
            return _comparable(value)
        return int_key(value) if type(value) is int else parent.row_key(value)

    return column


class SetChecks:
    """The checks of an app whose slots are `slots`. Its methods raise SomaError.

    Only the tables that a rule may query get their index entries staged.
    """

    def __init__(self, app: TransactionHost, rules: Rules | None, slots: Sequence[Slot]) -> None:
        self._app = app
        self.encoders = {slot.table: TableEncoder(slot) for slot in slots}
        self.encoders |= {slot.log: TableEncoder(None) for slot in slots}
        self._others: list[tuple[str, Check, Sequence[TableHandle]]] = []
        if rules:
            for constraint in rules.constraints:
                for check in constraint.checks:
                    if isinstance(check, Condition) and check.rule.kind == FOREIGN_KEY:
                        self._add_reference(check)
                    elif not isinstance(check, UniqueCheck | TypeCheck):
                        self._others.append((constraint.title, check, constraint.tables))
        queried = {*read for *_, read in self._others}
        for table in self.encoders.keys() - queried:
            self.encoders[table].indexes = []
        self.layouts = {
            table: Layout(encoder.indexes, len(encoder.columns))
            for table, encoder in self.encoders.items()
        }

    def _add_reference(self, check: Condition) -> None:
        child, parent = (sources[0].slot for sources in check.tables)
        assert child is not None
        assert parent is not None
        field, encoder = check.rule.target_field, self.encoders[child.table]
        target = f"v{parent.unique.index(parent.unique_on(field))}" if field else "key"
        encoder.references.append((f"v{len(encoder.columns)}", parent.table, target))
        encoder.columns.append(_reference(check.rule, child, parent))

    def tables_read(self, table: TableHandle) -> list[TableHandle]:
        """Return the tables that the checks of a table's new rows read."""
        parents = [parent for _, parent, _ in self.encoders[table].references]
        return parents + [*read for *_, read in self._others if table in read]

    @contextmanager
    def reading(self, staged: Any) -> Iterator[None]:
        """Have the slots show the staged rows during a block, which must not wait."""
        with call_scope("", BY_HAND, "import", SYSTEM):
            token = CURRENT.set(Transaction(self._app, staged))
            try:
                yield
            finally:
                CURRENT.reset(token)

    async def run(self, staged: StagedRows, loaded: Sequence[TableHandle]) -> AsyncGenerator[str]:
        """Defer rows until the others satisfy all constraints. Yield what is being checked."""
        in_thread = trio.to_thread.run_sync
        for table in loaded:
            for column in ("key", *self.encoders[table].unique):
                yield f"checking {table.name} for duplicates"
                await in_thread(staged.defer_duplicates, table, column)
        for _ in range(limits.BULK_CHECK_PASSES):
            deferred = 0
            for table in loaded:
                for reference in self.encoders[table].references:
                    yield f"checking the foreign keys of {table.name}"
                    deferred += await in_thread(staged.defer_orphans, table, *reference)
            if not deferred:
                for title, check, read in self._others:
                    if any(table in loaded for table in read):
                        for table in read:
                            await in_thread(staged.prepare_reads, table)
                        for rows, violators in self._pages(staged, loaded, title, check):
                            deferred += violators
                            yield f"checking {title}: {rows:,} rows"
            if not deferred:
                return
        raise SomaError("too many rows depend on rejected ones")

    def _pages(
        self, staged: StagedRows, loaded: Sequence[TableHandle], title: str, check: Check
    ) -> Iterator[tuple[int, int]]:
        """Yield the rows checked so far, and how many the last step has deferred.

        Violators stay until their table is checked, so that all rows of a conflict are deferred.
        Their order in the source then decides which of them is rejected.
        """
        is_change = isinstance(check, Condition) and check.part.over == CHANGES
        written = check.tables[0] if isinstance(check, Condition) else ()
        sources = [one for one in written if one.table in loaded] if is_change else check.sources
        rows = violations = deferred = 0
        with suppress(Undecidable):  # validation reports that for stored rows too
            for source in sources:
                wanted = KeyRange(limit=limits.IMPORT_ROWS)
                violators: list[list[Key]] = []
                while page := staged.scan(source.table, wanted):
                    with self.reading(staged):
                        violators.append([row[0] for row in page if _problem(check, source, row)])
                    rows, wanted = rows + len(page), wanted._replace(after=page[-1][0])
                    yield rows, 0
                for keys in filter(None, violators):
                    count = staged.defer_keys(source.table, keys)
                    deferred, violations = deferred + count, violations + len(keys)
                    yield rows, count
            with self.reading(staged):
                violations += bool(drive(check.overall_problem(), "a rule"))
        if violations and not deferred:
            raise SomaError(f"{title} does not hold for the rows as a whole")


def _problem(check: Check, source: Source, row: Item) -> object:
    if isinstance(check, Condition) and check.part.over == CHANGES:
        return drive(check.change_problem(row[0], {row[0]: None}), "a rule")
    return drive(check.problem(source, *row), "a rule")
