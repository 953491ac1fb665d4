"""The declarations and inline migrations that `soma migrate --draft` prints. No I/O."""

import re
from typing import NamedTuple

from somart.core.model.stored_types import (
    StoredRecord,
    StoredSum,
    StoredTypes,
    parse_type,
)
from somart.core.schema.comparison import slot_drop
from somart.core.schema.difference import Difference
from somart.core.schema.model import SLOT, Schema
from somart.core.schema.source_edits import ConvertKeys, ConvertRows, SourceEdit, source_of

from .type_source import TypeSource

_WORD = re.compile(r"\w+")

Declared = StoredRecord | StoredSum


class Draft(NamedTuple):
    """A proposed edit, and the declarations of the old types that it refers to."""

    edit: SourceEdit
    old_types: tuple[str, ...] = ()

    @property
    def source(self) -> str:
        """The lines to add to the program."""
        return "\n".join([*self.old_types, source_of(self.edit)])


def draft_of(old: Schema, new: Schema, difference: Difference) -> Draft | None:
    """Return the fix of a difference, or else a migration, or None if neither helps."""
    table, migration = old.tables[difference.table], difference.migration
    if difference.fix is not None:
        return Draft(difference.fix)
    if migration is None:
        return None
    if table.kind != SLOT or isinstance(migration, ConvertKeys):
        return Draft(migration)
    if difference.table not in new.tables:
        return Draft(slot_drop(difference.table, table))
    row = parse_type(table.constrained or table.type).row
    outdated = _outdated_types(old.types, new.types, str(row))
    source = TypeSource(old.types, lambda x: f"Old{x}" if x in outdated else x, ", ", prefix="Old")
    conversion = ConvertRows(new.tables[difference.table].name, source.type(row))
    return Draft(conversion, tuple(map(source.declaration, outdated)))


def _outdated_types(old: StoredTypes, new: StoredTypes, row: str) -> dict[str, Declared]:
    """Return the old types in a row that have changed, or contain one that has."""
    before: dict[str, Declared] = {**old.records, **old.sums}
    after: dict[str, Declared] = {**new.records, **new.sums}

    def reached(declared: str, seen: dict[str, Declared]) -> dict[str, Declared]:
        for name in _WORD.findall(declared):
            if name in before and name not in seen:
                one = seen[name] = before[name]
                parts = one.variants if isinstance(one, StoredSum) else [one]
                for part in parts:
                    for field in part.fields:
                        reached(field.type, seen)
        return seen

    return {
        name: declared
        for name, declared in reached(row, {}).items()
        if any(after.get(inner) != one for inner, one in reached(name, {}).items())
    }
