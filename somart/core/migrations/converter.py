"""Converts the rows of one key between the versions of a cell's schema.

Version N is the schema after migration N. Slots that an `into` connects are a family, and their
rows with one key are always converted and written together.

Each stored row has a version: the number in its stamp or, without one, the fence's `floor`. With
`floor` 1, reading at version 3 applies migrations 2 and 3 to an unstamped row, and only migration 3
to a row stamped 2.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ..errors import FAILURES, SomaError, as_soma_error
from ..model.migration_spec import ConversionSpec, MigrationSpec
from ..model.stored_types import parse_type
from ..storage.rows import Key
from ..storage.value_codec import storable
from ..txn.cell import Cell
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, Transaction, drive
from ..validation.codecs import IS_CONVERTING
from ..values import Value
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from .later_fields import with_later_fields, without_later_fields
from .row_types import RowTypes
from .stamps import stamped, unstamped

Rows = dict[str, Value]
"""The rows of one key, by slot name."""


class RowFailure(SomaError):
    """A row cannot be converted. Replacing a row with one of `keys` may fix that."""

    keys: tuple[Key, ...] = ()


class Pending(NamedTuple):
    """How the pending migrations affect a slot.

    `family` has the slots that are converted together with it, including itself. `derived` says
    whether it gets rows from another slot. `indexed` has the fields whose indexes are valid for old
    and new rows alike, or is None if all are.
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
        self._rekeyed = {
            slot: migration.number for migration in self._migrations for slot in migration.rekeyed
        }
        """The last migration that converts the keys of each slot."""
        self._pending: dict[int, dict[str, Pending]] = {}

    def pending(self, done: int) -> dict[str, Pending]:
        """Return how the migrations after number `done` affect each slot that they convert."""
        if done not in self._pending:
            steps = [
                *migration.conversions for migration in self._migrations if migration.number > done
            ]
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
        """Return the fields of a slot that all `steps` leave unchanged, or None if none applies."""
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
        """Return a row of `version` with the stamp that it needs, if any.

        Unstamped rows count as version `floor`, so only a row that a later migration changes needs
        one.
        """
        number = self.last_change(slot, version)
        return stamped(value, number) if number > floor else value

    def has_declared_keys(self, slot: str, number: int) -> bool:
        """Return whether migration `number` sees a slot's keys in the type that is declared now."""
        return slot in self._cell.soma_slots and self._rekeyed.get(slot, 0) < number

    # --- upgrading --------------------------------------------------------------------------------

    def upgrade(self, key: Key, stored: Rows, floor: int, version: int) -> Rows:
        """Return the `stored` rows of a key, converted to `version` and without stamps.

        Unstamped rows have version `floor`. Raises RowFailure.
        """
        rows = {}
        versions = {}
        for slot, value in stored.items():
            versions[slot], rows[slot] = unstamped(value)
        for migration in self._migrations:
            if floor < migration.number <= version:
                old = {
                    slot: row
                    for slot, row in rows.items()
                    if versions.get(slot, 0) < migration.number
                }
                rows.update(self.apply(migration, key, old))
        return rows

    def apply(self, migration: MigrationSpec, key: Key, old: Rows) -> Rows:
        """Return the rows that one migration computes from the `old` rows of a key.

        Slots that it does not write are omitted. Raises RowFailure.
        """
        converted = {}
        for step in migration.conversions:
            if step.source in old:
                value = self.convert_row(migration.number, step, key, old)
                # A conversion into another slot returns `()` to create no row there.
                if value is not None or step.target == step.source:
                    converted[step.target] = value
        return converted

    def convert_row(self, number: int, step: ConversionSpec, key: Key, rows: Rows) -> Value:
        """Do what `convert` does, but let the fields that a migration file lacks bypass it."""
        if not step.later:
            return self.convert(number, step, key, rows)
        types, row = self.types.spec.types, rows[step.source]
        is_in_place = step.target == step.source
        old, new = parse_type(step.old), parse_type(step.new if is_in_place else step.old)
        known = without_later_fields(types, old, new, row)
        value = self.convert(number, step, key, {**rows, step.source: known})
        if not is_in_place or known == row:
            return value
        try:
            return with_later_fields(types, old, new, row, value)
        except SomaError as error:
            raise self.failure(number, step.source, key, error.message) from error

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
        try:
            args = []
            for slot, declared in ((step.source, step.old), *step.inputs):
                if slot:
                    args.append(self.types.read_row(rows.get(slot), slot, declared, step.new))
                else:  # An input without a slot is the key.
                    args.append(self._key(number, step.source, key, declared))
            value = self.call(step, args)
            if value is None and step.target != step.source:
                return None
            return self.types.write(
                value, step.target, step.new, args[:1] if sources is None else sources
            )
        except FAILURES as error:
            raise self.failure(number, step.source, key, as_soma_error(error).message) from error

    def _key(self, number: int, slot: str, key: Key, declared: str) -> Value:
        """Return a stored key as the value that a conversion of migration `number` receives."""
        if self.has_declared_keys(slot, number):
            return self._slots[slot].visible_key(key)
        return self.types.read_key(key, slot, declared)

    def new_key(self, step: ConversionSpec, key: Key, row: Value) -> str:
        """Return the stored key that `convert keys` gives to a converted row."""
        args = [self.types.read_key(key, step.source, step.old)]
        args += [self.types.read_row(row, slot, declared) for slot, declared in step.inputs]
        return self.types.write_key(self.call(step, args), step.source, step.new)

    def call(self, step: ConversionSpec, args: list[Value]) -> Value:
        """Call the compiled function of a conversion, and return its result in storable form."""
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
        location = f"a run's copy of a row of slot '{slot}'"
        if key is not None:
            is_declared = self.has_declared_keys(slot, number)
            visible_key = self._slots[slot].visible_key(key) if is_declared else unescaped(key)
            location = f"row {excerpt(visible_key)} of slot '{slot}'"
        failure = RowFailure(
            f"migration {number} of {self._cell.soma_name} cannot convert {location}: {reason}"
        )
        failure.keys = (*others, key)
        return failure
