"""The form in which the previous version reads the rows of a migration that has not started.

If a migration renames `name` to `title`, a write of `{title: "a"}` is stored as `{name: "a"}`. The
old form comes from a `revert`, or from copying back the fields that the conversions copy.

Invariant: an old form is used only if converting it gives exactly the new rows again.
"""

from contextlib import suppress

from ..errors import SomaError
from ..model.migration_spec import MigrationSpec
from ..model.stored_types import parse_type
from ..storage.rows import Key
from ..values import Value, equal
from .cell_migrations import CellMigrations
from .converter import Converter, RowFailure, Rows
from .history import Fence
from .later_fields import known_rows, with_later_fields


def old_form(cell: CellMigrations, fence: Fence, key: Key, rows: Rows, stored: Rows) -> Rows | None:
    """Return the new `rows` of a key in version `fence.started`, or None if they have no such form.

    `stored` are the rows that they replace, which supply the fields that the new form no longer
    has.
    """
    for number in range(cell.version, fence.started, -1):
        before: Rows = {}
        # The write may replace a row that cannot be converted.
        with suppress(RowFailure):
            before = cell.converter.upgrade(key, stored, fence.floor, number - 1)
        reverted = _Reversal(cell.converter, cell.migrations[number], key, before).revert(rows)
        if reverted is None:
            return None
        rows = reverted
    return rows


class _Reversal:
    """Undoes one migration for a key whose old rows are `before`."""

    def __init__(
        self, converter: Converter, migration: MigrationSpec, key: Key, before: Rows
    ) -> None:
        self._converter = converter
        self._migration = migration
        self._key = key
        self._types = converter.types.spec.types
        snapshots = {step.source: step.old for step in migration.conversions if step.later}
        self._before = known_rows(self._types, snapshots, before)

    def revert(self, rows: Rows) -> Rows | None:
        """Return the old form of new `rows`, or None if no candidate converts back to them."""
        steps = [step for step in self._migration.conversions if step.source in rows]
        derived = {step.target for step in steps}
        known_parts = known_rows(
            self._types, {step.target: step.new for step in steps if step.later}, rows
        )
        # The first candidate preserves the most of the stored rows.
        for candidate_for in (self._updated, self._reverted, self._copied_back):
            with suppress(SomaError):
                old = {
                    slot: candidate_for(slot, known_parts)
                    for slot in {step.source for step in steps}
                }
                for step in steps:
                    if step.later and step.target == step.source:
                        sides, slot = (parse_type(step.new), parse_type(step.old)), step.source
                        old[slot] = with_later_fields(self._types, *sides, rows[slot], old[slot])
                # First omit the rows that the conversions derive. If the write has changed one of
                # those, it must be stored as well.
                for others in (
                    {slot: row for slot, row in rows.items() if slot not in derived},
                    rows,
                ):
                    if self._converts_to(others | old, rows):
                        return others | old
        return None

    def _converted(self, old: Rows) -> Rows:
        """Return all rows of the key after the migration has converted `old`."""
        return old | self._converter.apply(self._migration, self._key, old)

    def _converts_to(self, old: Rows, wanted: Rows) -> bool:
        """Return whether the migration converts the rows `old` to exactly the rows `wanted`."""
        converted = self._converted(old)
        same = self._converter.types.same
        types = {step.target: step.later or step.new for step in self._migration.conversions}
        return converted.keys() == wanted.keys() and all(
            same(row, wanted[slot], types.get(slot, "Any")) for slot, row in converted.items()
        )

    def _updated(self, slot: str, rows: Rows) -> Value:
        """Return the old row with only the changes that the write makes to its fields."""
        new = self._reverted(slot, rows)
        if slot not in self._before:
            return new
        return _merged(self._before[slot], self._reverted(slot, self._converted(self._before)), new)

    def _reverted(self, slot: str, rows: Rows) -> Value:
        """Return a slot's old row according to its `revert`, or else by copying fields back."""
        for step in self._migration.reverts:
            if step.source == slot:
                # A new value that violates the old type has no old form, even if it is copied.
                sources = [self._old_row(slot, step.new)]
                number = self._migration.number
                return self._converter.convert(number, step, self._key, rows, sources)
        return self._copied_back(slot, rows)

    def _copied_back(self, slot: str, rows: Rows) -> Value:
        """Return a slot's old row, with each field that a conversion copies taken from `rows`."""
        steps = [step for step in self._migration.conversions if step.source == slot]
        if all(step.target != slot for step in steps):
            # The migration only reads this slot, so both forms are the same.
            return rows[slot]
        types = self._converter.types
        old_type = steps[0].old
        old = before = self._old_row(slot, old_type)
        for step in steps:
            new = types.read(rows.get(step.target), step.target, step.new)
            for origin, path in step.moves or [(name, name) for name in step.keeps]:
                old = _with_part(old, origin, _part(new, path))
        return types.write(old, slot, old_type, [before])

    def _old_row(self, slot: str, old_type: str) -> Value:
        """Return a slot's row before the migration, or None if there is no readable one."""
        with suppress(SomaError):  # there may be no row, or the write may repair it
            return self._converter.types.read_row(self._before.get(slot), slot, old_type)
        return None


def _part(value: Value, path: str) -> Value:
    """Return the field at a dotted path such as `address.city`, or None if it is missing."""
    for name in filter(None, path.split(".")):
        value = value.get(name) if type(value) is dict else None
    return value


def _with_part(whole: Value, path: str, part: Value) -> Value:
    """Return a copy of `whole` with `part` at a dotted path. The empty path replaces it."""
    if not path:
        return part
    name, _, rest = path.partition(".")
    return {**(whole or {}), name: _with_part(_part(whole, name), rest, part)}


def _merged(stored: Value, base: Value, new: Value) -> Value:
    """Apply the change from `base` to `new` to a stored value: a three-way merge by field."""
    if equal(base, new):
        return stored
    if not type(stored) is type(base) is type(new) is dict:
        return new
    merged = {name: value for name, value in stored.items() if name in new or name not in base}
    for name, value in new.items():
        if name in base and name in stored:
            merged[name] = _merged(stored[name], base[name], value)
        else:
            merged[name] = value
    return merged
