"""Drafts the source text that settles the differences between two schemas (`soma migrate`)."""

from __future__ import annotations

import re

from somart.model.stored_types import StoredField, StoredRecord, parse_type
from somart.schema.comparison import Difference, migration_line
from somart.schema.model import SLOT, Schema
from somart.storage.value_codec import decode
from somart.values import Variant
from somart.values.json_codec import to_json

_WORD = re.compile(r"\w+")


def draft_of(old: Schema, new: Schema, difference: Difference) -> str:
    """Return a declaration for a difference, or else a migration, or "" if neither helps."""
    table = old.tables[difference.table]
    if difference.line or table.kind != SLOT or "`migrate N" not in difference.advice:
        return difference.line
    if difference.table not in new.tables:
        return migration_line(difference.table.rpartition(".")[2], None)
    row = str(parse_type(table.type).row)
    outdated = _outdated_records(old, new, row)

    def as_old(declared: str) -> str:
        return _WORD.sub(lambda word: "Old" * (word[0] in outdated) + word[0], declared)

    lines = [
        f"cell type Old{name} "
        f"{{ {', '.join(_field(one, as_old(one.type)) for one in record.fields)} }}"
        for name, record in outdated.items()
    ]
    return "\n".join([*lines, migration_line(new.tables[difference.table].name, as_old(row))])


def _outdated_records(old: Schema, new: Schema, row: str) -> dict[str, StoredRecord]:
    """Return the old record types in a row that have changed, or contain one that has."""
    records = old.types.records

    def reached(declared: str, seen: dict[str, StoredRecord]) -> dict[str, StoredRecord]:
        for name in _WORD.findall(declared):
            if name in records and name not in seen:
                seen[name] = records[name]
                for field in records[name].fields:
                    reached(field.type, seen)
        return seen

    return {
        name: record
        for name, record in reached(row, {}).items()
        if any(new.types.records.get(inner) != one for inner, one in reached(name, {}).items())
    }


def _field(field: StoredField, declared: str) -> str:
    text = f"{field.name}: {declared}" + f" [was {field.stored}]" * (field.stored != field.name)
    if field.default is None:
        return text
    value = decode(*field.default)
    return f"{text} = {value.name if type(value) is Variant else to_json(value)}"
