"""The declarations and inline migrations that `soma migrate --draft` prints. No I/O."""

import re

from somart.core.model.stored_types import (
    StoredRecord,
    StoredSum,
    StoredTypes,
    parse_type,
)
from somart.core.schema.comparison import conversion_line, drop_line
from somart.core.schema.difference import Difference
from somart.core.schema.model import SLOT, Schema

from .type_source import TypeSource

_WORD = re.compile(r"\w+")

Declared = StoredRecord | StoredSum


def draft_of(old: Schema, new: Schema, difference: Difference) -> str:
    """Return a declaration for a difference, or else a migration, or "" if neither helps."""
    table = old.tables[difference.table]
    if difference.line or not difference.migration:
        return difference.line
    if table.kind != SLOT or difference.converts_keys:
        return difference.migration
    if difference.table not in new.tables:
        return drop_line(difference.table, table)
    row = parse_type(table.constrained or table.type).row
    outdated = _outdated_types(old.types, new.types, str(row))
    source = TypeSource(old.types, lambda x: f"Old{x}" if x in outdated else x, ", ", prefix="Old")
    conversion = conversion_line(new.tables[difference.table].name, source.type(row))
    return "\n".join([*map(source.declaration, outdated), conversion])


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
