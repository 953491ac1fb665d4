"""The form in which the previous version reads the rows of a migration that has not started.

It comes from a `revert`, or from copying back what the conversions copy. It counts only if its
conversion gives the new rows again.
"""

from __future__ import annotations

from contextlib import suppress

from ..errors import SomaError
from ..model.migration_spec import MigrationSpec
from ..storage.rows import Key
from ..values import Value, equal
from .cell_migrations import CellMigrations
from .converter import Converter, RowFailure, Rows
from .history import Fence
from .later_fields import known_rows, later_fields


def old_form(cell: CellMigrations, fence: Fence, key: Key, rows: Rows, stored: Rows) -> Rows | None:
    """Return new rows in version `fence.started`, or None if that cannot hold them.

    `stored` are the rows that they replace, which supply what the new form no longer has.
    """
    for number in range(cell.version, fence.started, -1):
        before: Rows = {}
        with suppress(RowFailure):
            before = cell.converter.upgrade(key, stored, fence.floor, number - 1)
        found = _Reversal(cell.converter, cell.migrations[number], key, before).of(rows)
        if found is None:
            return None
        rows = found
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

    def of(self, rows: Rows) -> Rows | None:
        steps = [step for step in self._migration.conversions if step.source in rows]
        derived = {step.target for step in steps}
        known = known_rows(self._types, {s.target: s.new for s in steps if s.later}, rows)
        for way in (self._updated, self._reverted, self._copied_back):
            with suppress(SomaError):
                old = {slot: way(slot, known) for slot in {step.source for step in steps}}
                for step in (step for step in steps if step.target == step.source):
                    if later := later_fields(self._types, step, rows[step.source]):
                        old[step.source] = {**(old[step.source] or {}), **later}
                for others in ({s: row for s, row in rows.items() if s not in derived}, rows):
                    if self._gives(others | old, rows):
                        return others | old
        return None

    def _converted(self, old: Rows) -> Rows:
        return old | self._converter.apply(self._migration, self._key, old)

    def _gives(self, old: Rows, wanted: Rows) -> bool:
        found, same = self._converted(old), self._converter.types.same
        types = {step.target: step.later or step.new for step in self._migration.conversions}
        return found.keys() == wanted.keys() and all(
            same(row, wanted[slot], types.get(slot, "Any")) for slot, row in found.items()
        )

    def _updated(self, slot: str, rows: Rows) -> Value:
        """Return the old row with only the changes that the write makes to its fields."""
        new = self._reverted(slot, rows)
        if slot not in self._before:
            return new
        return _merged(self._before[slot], self._reverted(slot, self._converted(self._before)), new)

    def _reverted(self, slot: str, rows: Rows) -> Value:
        for step in self._migration.reverts:
            if step.source == slot:
                # A new value that violates the old type has no old form, even if it is copied.
                sources = [self._old_row(slot, step.new)]
                number = self._migration.number
                return self._converter.convert(number, step, self._key, rows, sources)
        return self._copied_back(slot, rows)

    def _copied_back(self, slot: str, rows: Rows) -> Value:
        steps = [step for step in self._migration.conversions if step.source == slot]
        if all(step.target != slot for step in steps):
            return rows[slot]
        types, kind = self._converter.types, steps[0].old
        old = before = self._old_row(slot, kind)
        for step in steps:
            new = types.read(rows.get(step.target), step.target, step.new)
            for origin, path in step.moves or [(name, name) for name in step.keeps]:
                old = _with_part(old, origin, _part(new, path))
        return types.write(old, slot, kind, [before])

    def _old_row(self, slot: str, kind: str) -> Value:
        with suppress(SomaError):  # there may be no row, or the write may repair it
            return self._converter.types.read_row(self._before.get(slot), slot, kind)
        return None


def _part(value: Value, path: str) -> Value:
    for name in filter(None, path.split(".")):
        value = value.get(name) if type(value) is dict else None
    return value


def _with_part(whole: Value, path: str, part: Value) -> Value:
    if not path:
        return part
    name, _, rest = path.partition(".")
    return {**(whole or {}), name: _with_part(_part(whole, name), rest, part)}


def _merged(stored: Value, base: Value, new: Value) -> Value:
    """Apply the change from `base` to `new` to a stored value."""
    if equal(base, new):
        return stored
    if not type(stored) is type(base) is type(new) is dict:
        return new
    kept = {name: one for name, one in stored.items() if name in new or name not in base}
    return kept | {
        name: _merged(stored[name], base[name], one) if name in base and name in stored else one
        for name, one in new.items()
    }
