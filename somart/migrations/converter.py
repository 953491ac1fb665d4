"""Converts the rows of one key between the versions of a cell's schema.

Version N is the schema after migration N. Slots that an `into` connects are a family, and their
rows with one key are always converted and written together.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import product
from typing import NamedTuple

from ..errors import FAILURES, SomaError, as_soma_error
from ..model.migration_spec import ConversionSpec, MigrationSpec
from ..storage.rows import Key
from ..storage.value_codec import storable
from ..txn.cell import Cell
from ..txn.slot import Slot
from ..txn.transaction import CURRENT, Transaction, drive
from ..values import Value
from ..values.string_format import excerpt
from .row_types import RowTypes, as_read
from .stamps import stamped, unstamped

Rows = dict[str, Value]
"""The rows of one key, by slot name."""


class RowFailure(SomaError):
    """A row cannot be converted. Replacing a row with one of `keys` may fix that."""

    keys: tuple[Key, ...] = ()


class Pending(NamedTuple):
    """How the pending migrations affect a slot.

    `derived`: it gets rows from another slot. `indexed`: the fields whose indexes are valid for old
    and new rows alike, or None for all.
    """

    family: tuple[str, ...]
    derived: bool
    indexed: frozenset[str] | None


class Converter:
    """Applies the conversions of one cell."""

    def __init__(self, cell: Cell, slots: Mapping[str, Slot], types: RowTypes) -> None:
        self._cell = cell
        self._slots = slots
        self._types = types
        self._migrations = cell.soma_migrations or ()
        self._pending: dict[int, dict[str, Pending]] = {}

    def pending(self, done: int) -> dict[str, Pending]:
        """Return the slots that the migrations after `done` affect."""
        if done not in self._pending:
            steps = [c for m in self._migrations if m.number > done for c in m.conversions]
            families: dict[str, set[str]] = {}
            for step in steps:
                joined = {step.source, step.target}
                joined.update(*(families.get(name, ()) for name in joined))
                families.update(dict.fromkeys(joined, joined))
            self._pending[done] = {
                name: Pending(
                    tuple(sorted(family)),
                    any(name == step.target != step.source for step in steps),
                    self._indexed(name, steps),
                )
                for name, family in families.items()
            }
        return self._pending[done]

    def _indexed(self, slot: str, steps: list[ConversionSpec]) -> frozenset[str] | None:
        retained = [
            self._types.unchanged_fields(step)
            for step in steps
            if slot == step.target or (slot == step.source and not self._types.is_record(step.old))
        ]
        return frozenset.intersection(*retained) if retained else None

    def last_change(self, slot: str, version: int) -> int:
        """Return the last migration up to `version` that converts a slot's rows, or 0."""
        for migration in reversed(self._migrations):
            if migration.number <= version and slot in migration.sources:
                return migration.number
        return 0

    def to_stored(self, slot: str, value: Value, version: int, floor: int) -> Value:
        """Return a row of `version` as it is stored while unstamped rows have version `floor`."""
        number = self.last_change(slot, version)
        return stamped(value, number) if number > floor else value

    # --- upgrading --------------------------------------------------------------------------------

    def upgrade(self, key: Key, stored: Rows, floor: int, version: int) -> Rows:
        """Return stored rows in the form of `version`. Raises RowFailure."""
        rows, versions = {}, {}
        for slot, value in stored.items():
            versions[slot], rows[slot] = unstamped(value)
        for migration in self._migrations:
            if floor < migration.number <= version:
                old = {s: row for s, row in rows.items() if versions.get(s, 0) < migration.number}
                rows.update(self._apply(migration, key, old))
        return rows

    def _apply(self, migration: MigrationSpec, key: Key, old: Rows) -> Rows:
        made = {}
        for step in migration.conversions:
            if step.source in old:
                value = self._convert(migration.number, step, key, old[step.source])
                if value is not None or step.target == step.source:
                    made[step.target] = value
        return made

    def _convert(self, number: int, step: ConversionSpec, key: Key, row: Value) -> Value:
        slot = self._slots[step.source]
        # The conversion may be needed outside a handler, and its loops look for a transaction.
        token = None if CURRENT.get(None) else CURRENT.set(Transaction(self._cell.app))
        try:
            args = [self._types.read(as_read(row, step.old), step.source, step.old)]
            args += [slot.visible_key(key)] if step.keyed else []
            value = storable(drive(getattr(self._cell, step.method)(*args), "a conversion"))
            if value is None and step.target != step.source:
                return None
            return self._types.write(value, step.target, step.new)
        except FAILURES as error:
            raise self.failure(number, step.source, key, as_soma_error(error).message) from error
        finally:
            if token is not None:
                CURRENT.reset(token)

    def failure(self, number: int, slot: str, key: Key, reason: str, *others: Key) -> RowFailure:
        """Return the error that names a row. `others` are the rows that it conflicts with."""
        location = f"row {excerpt(self._slots[slot].visible_key(key))} of slot '{slot}'"
        found = RowFailure(
            f"migration {number} of {self._cell.soma_name} cannot convert {location}: {reason}"
        )
        found.keys = (*others, key)
        return found

    # --- downgrading ------------------------------------------------------------------------------

    def downgrade(
        self, key: Key, rows: Rows, stored: Rows, floor: int, version: int
    ) -> Rows | None:
        """Return rows of `version` whose upgrade is exactly `rows`, or None if none are found.

        `stored` are the rows that they replace, which supply what the new form no longer has.
        """
        for migration in reversed(self._migrations):
            if migration.number > version:
                before: Rows = {}
                with suppress(RowFailure):
                    before = self.upgrade(key, stored, floor, migration.number - 1)
                guesses = self._guesses(migration, rows, before)
                found = next((g for g in guesses if self._gives(migration, key, g, rows)), None)
                if found is None:
                    return None
                rows = found
        return rows

    def _guesses(self, migration: MigrationSpec, rows: Rows, before: Rows) -> Iterator[Rows]:
        sources = [slot for slot in migration.sources if slot in rows]
        targets = {step.target for step in migration.conversions if step.source in sources}
        options = [self._old_rows(migration, slot, rows, before) for slot in sources]
        underived = {slot: row for slot, row in rows.items() if slot not in targets}
        for chosen in product(*options):
            old = dict(zip(sources, chosen, strict=True))
            yield {**underived, **old}
            yield {**rows, **old}

    def _old_rows(
        self, migration: MigrationSpec, slot: str, rows: Rows, before: Rows
    ) -> list[Value]:
        steps = [step for step in migration.conversions if step.source == slot]
        row, earlier = rows[slot], [before[slot]] if slot in before else []
        parts = [rows[step.target] for step in steps if slot != step.target and step.target in rows]
        found = [*earlier, self._types.guess(steps[0].old, [row, *parts, *earlier])]
        own = next((step for step in steps if step.target == slot), None)
        if own is not None and earlier and type(row) is type(earlier[0]) is dict:
            found.append(
                {
                    **earlier[0],
                    **{
                        name: row[name] for name in self._types.unchanged_fields(own) if name in row
                    },
                }
            )
        return found

    def _gives(self, migration: MigrationSpec, key: Key, old: Rows, wanted: Rows) -> bool:
        try:
            found = {**old, **self._apply(migration, key, old)}
        except RowFailure:
            return False
        types = {step.target: step.new for step in migration.conversions}
        return found.keys() == wanted.keys() and all(
            self._types.same(row, wanted[slot], types.get(slot, "Any"))
            for slot, row in found.items()
        )
