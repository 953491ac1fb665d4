"""Converts the rows of one key between the versions of a cell's schema.

Version N is the schema after migration N. Slots that an `into` connects are a family, and their
rows with one key are always converted and written together.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ..errors import FAILURES, SomaError, as_soma_error
from ..model.migration_spec import ConversionSpec, MigrationSpec
from ..storage.rows import Key
from ..storage.value_codec import storable
from ..txn.cell import Cell
from ..txn.slot import Slot
from ..txn.transaction import CURRENT, Transaction, drive
from ..validation.codecs import IS_CONVERTING
from ..values import Value
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from .later_fields import later_fields
from .row_types import RowTypes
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
        self.types = types
        self._migrations = cell.soma_migrations or ()
        self._rekeyed = {slot: one.number for one in self._migrations for slot in one.rekeyed}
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
            self.types.unchanged_fields(step)
            for step in steps
            if slot == step.target or (slot == step.source and not self.types.is_record(step.old))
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

    def has_declared_keys(self, slot: str, number: int) -> bool:
        """Return whether the program declares the keys that a migration finds in a slot."""
        return slot in self._cell.soma_slots and self._rekeyed.get(slot, 0) < number

    # --- upgrading --------------------------------------------------------------------------------

    def upgrade(self, key: Key, stored: Rows, floor: int, version: int) -> Rows:
        """Return stored rows in the form of `version`. Raises RowFailure."""
        rows, versions = {}, {}
        for slot, value in stored.items():
            versions[slot], rows[slot] = unstamped(value)
        for migration in self._migrations:
            if floor < migration.number <= version:
                old = {s: row for s, row in rows.items() if versions.get(s, 0) < migration.number}
                rows.update(self.apply(migration, key, old))
        return rows

    def apply(self, migration: MigrationSpec, key: Key, old: Rows) -> Rows:
        """Return the rows that a migration makes of some. Raises RowFailure."""
        made = {}
        for step in migration.conversions:
            if step.source in old:
                row = old[step.source]
                if later := later_fields(self.types.spec.types, step, row):
                    row = {name: part for name, part in row.items() if name not in later}
                value = self.convert(migration.number, step, key, {**old, step.source: row})
                if later and step.target == step.source and type(value) is dict:
                    value = value | later
                if value is not None or step.target == step.source:
                    made[step.target] = value
        return made

    def convert(
        self,
        number: int,
        step: ConversionSpec,
        key: Key,
        rows: Rows,
        sources: Sequence[Value] | None = None,
    ) -> Value:
        """Return the row that a conversion or a `revert` gives. Raises RowFailure.

        It may keep the violations of `sources`, which by default is the row that it converts.
        """
        inputs = step.inputs or [("", "Any")] * step.keyed  # as version 0.2.0 generated it
        try:
            args = [
                (
                    self.types.read_row(rows.get(slot), slot, kind, step.new)
                    if slot
                    else self._key(number, step.source, key, kind)
                )
                for slot, kind in ((step.source, step.old), *inputs)
            ]
            value = self.call(step, args)
            if value is None and step.target != step.source:
                return None
            return self.types.write(
                value, step.target, step.new, args[:1] if sources is None else sources
            )
        except FAILURES as error:
            raise self.failure(number, step.source, key, as_soma_error(error).message) from error

    def _key(self, number: int, slot: str, key: Key, declared: str) -> Value:
        if self.has_declared_keys(slot, number):
            return self._slots[slot].visible_key(key)
        return self.types.read_key(key, slot, declared)

    def new_key(self, step: ConversionSpec, key: Key, row: Value) -> str:
        """Return the stored key that `convert keys` gives to a converted row."""
        args = [self.types.read_key(key, step.source, step.old)]
        args += [self.types.read_row(row, slot, kind) for slot, kind in step.inputs]
        return self.types.write_key(self.call(step, args), step.source, step.new)

    def call(self, step: ConversionSpec, args: list[Value]) -> Value:
        """Return the result of a step's function."""
        # It may be needed outside a handler, and its loops look for a transaction.
        token = None if CURRENT.get(None) else CURRENT.set(Transaction(self._cell.app))
        converting = IS_CONVERTING.set(True)
        try:
            return storable(drive(getattr(self._cell, step.method)(*args), "a conversion"))
        finally:
            IS_CONVERTING.reset(converting)
            if token is not None:
                CURRENT.reset(token)

    def failure(self, number: int, slot: str, key: Key, reason: str, *others: Key) -> RowFailure:
        """Return the error that names a row. `others` are the rows that it conflicts with."""
        is_declared = self.has_declared_keys(slot, number)
        shown = self._slots[slot].visible_key(key) if is_declared else unescaped(key)
        location = f"row {excerpt(shown)} of slot '{slot}'"
        found = RowFailure(
            f"migration {number} of {self._cell.soma_name} cannot convert {location}: {reason}"
        )
        found.keys = (*others, key)
        return found
