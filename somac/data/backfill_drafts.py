"""Drafts the backfills of `soma migrate --write`. No I/O."""

from collections.abc import Mapping, Sequence

from somart.core.errors import SomaError
from somart.core.model.stored_types import TypeName, parse_type
from somart.core.schema.model import SLOT, Schema, Table

from .migration_file import MigrationFile


class BackfillDrafts:
    """Drafts for one edit. Slots go by their stored names, and cells have migration `numbers`."""

    def __init__(self, old: Schema, new: Schema, numbers: Mapping[str, int]) -> None:
        self._numbers = numbers
        self.slots = {
            name: table
            for name, table in {**old.tables, **new.tables}.items()
            if table.kind == SLOT and table.kept and _is_typed_map(_declared(table))
        }
        """The slots that a backfill can use."""
        self.before: dict[str, TypeName] = {}
        """The old types of the slots that the edit converts or drops, after the backfill."""

    def find(self, written: str) -> str:
        """Return the slot that the user calls `name` or `Cell.name`. Raises SomaError."""
        matches = [name for name, table in self.slots.items() if written in table.spellings]
        if not matches:
            raise SomaError(f"'{written}' is not a persistent Map with declared types")
        if len(matches) > 1:
            raise SomaError(f"several cells have a slot '{written}': write `Cell.{written}`")
        return matches[0]

    def can_fill(self, source: str, target: str) -> bool:
        """Return whether a backfill can copy to a slot in its new form."""
        return {source, target} <= self.slots.keys() and target not in self.before

    def draft(self, file: MigrationFile, slots: Sequence[str], task: str) -> None:
        """Add a backfill through the first of `slots`, whose body is a `todo` with a `task`."""
        for name in slots:
            table = self.slots[name]
            declared = self.before.get(name, _declared(table))
            slot = name.rpartition(".")[2]
            if table.cell == file.cell:
                file.use(slot, declared, name in self.before, after=None)
            else:
                after = self._numbers.get(table.cell, 0)
                file.use(f"{table.cell}.{slot}", declared, name in self.before, after)
        file.backfill(slots[0].rpartition(".")[2], task)


def _declared(table: Table) -> TypeName:
    return parse_type(table.constrained or table.type)


def _is_typed_map(declared: TypeName) -> bool:
    return declared.name == "Map" and len(declared.args) == 2
