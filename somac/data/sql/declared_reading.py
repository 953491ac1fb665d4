"""Makes an import read a database in the way that the program's declarations ask for.

Padding is removed, and large objects, rowids and sequences are read, only for a slot that is
declared as `soma new` declares those. Other programs get each column as it is stored.
"""

from collections.abc import Callable, Sequence

from somart.core.model.stored_types import StoredTypes, TypeName, parse_type
from somart.data_commands.row_import import Target

from .catalog import COUNTER_TYPE, Column, Database, Table, quoted
from .record_fields import UNPADDED


def read_as_declared(
    database: Database,
    target_of: Callable[[Table], Target | None],
    types: StoredTypes,
    renamed: Sequence[str],
) -> None:
    """Change the tables of a database. `renamed` has the options `--field NAME=COLUMN`."""
    fields_by_column = {column: name for name, _, column in (x.partition("=") for x in renamed)}
    for table in database.tables.values():
        target = target_of(table)
        if not (record := target and types.records.get(parse_type(target.type).row.name)):
            continue
        declared = {field.name: field.declared for field in record.fields}
        for name, column in table.columns.items():
            if kind := declared.get(fields_by_column.get(name, column.field)):
                column.expression = _expression(column, kind, types)
        if table.rowid and table.rowid_field in declared:
            rowid = Column(table.rowid, "integer", "Int", False, field=table.rowid_field)
            table.columns[table.rowid], table.key = rowid, (table.rowid,)
    for counter in database.counters:
        target = target_of(counter)
        if target and target.type == COUNTER_TYPE and target.name.endswith(f".{counter.slot}"):
            database.tables[counter.name] = counter


def _expression(column: Column, kind: TypeName, types: StoredTypes) -> str:
    if column.is_oid and kind.name == "Bytes":
        column.type = "Bytes"
        return f"lo_get({quoted(column.name)})"
    if column.is_padded and not column.is_array and _rejects_padding(kind, types):
        return f"rtrim({quoted(column.name)}::text, ' ')"
    return column.expression


def _rejects_padding(kind: TypeName, types: StoredTypes) -> bool:
    if enum := types.sums.get(kind.name):
        return not any(variant.wire_name.endswith(" ") for variant in enum.variants)
    return ("pattern", f'"{UNPADDED}"') in kind.constraints
