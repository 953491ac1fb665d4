"""Matches slots to the tables that a project was made from, for `soma export --source-tables`."""

from collections.abc import Callable, Iterable, Iterator
from datetime import datetime, tzinfo
from typing import NamedTuple

from somart.core.errors import SomaError
from somart.core.model.stored_types import ANY, TypeName
from somart.core.values import Value

from ..field_changes import current_field
from ..source_record import RECORD_FILE, SourceRecord
from ..sql.catalog import JSON, Column, Database, Table, assign_names
from ..sql.snapshot import qualified_name, restricted
from .backup_rows import BackupRows, Batch
from .declarations import DeclaredTable
from .text_files import json_text


class FilledColumn(NamedTuple):
    """A column with the `field` that has its values, and the type of that."""

    column: Column
    field: str
    declared: TypeName

    def values(self, records: list[Value]) -> list[Value]:
        """Return the values for the column. Those for JSON are its text."""
        values, column = [record.get(self.field) for record in records], self.column
        if column.type != JSON or column.is_array or self.declared.name == "String":
            return values
        return [None if value is None and column.nullable else json_text(value) for value in values]


class FilledTable(NamedTuple):
    """A table, the `columns` that an export writes, and the `slot` that has its rows."""

    table: Table
    columns: list[FilledColumn]
    slot: DeclaredTable


class SourceRows:
    """The rows of a backup, for the tables of a `record`. Its methods raise SomaError.

    `zone` is that of the columns whose times have no offset. `next_values` has the next value of
    each recorded sequence, once the rows have been read.
    """

    def __init__(
        self,
        record: SourceRecord,
        backup: BackupRows,
        batches: Iterable[Batch],
        zone: tzinfo | None,
        warn: Callable[[str], None],
    ) -> None:
        self._record, self._backup, self._batches = record, backup, batches
        self._zone, self.warn = zone, warn
        self._tables: dict[str, FilledTable] = {}
        self.next_values: dict[str, int] = {}
        self.unwritten: set[str] = set()
        """The names of the batches that no table has received."""

    def match(self, database: Database) -> list[FilledTable]:
        """Return the tables to fill, if the database has them as they were recorded."""
        record = self._record
        restricted(database, lambda name: name in record.tables or name in record.sequences)
        if changes := "; ".join(record.changes(database)):
            remedy = f"create the source's schema there, or update {RECORD_FILE}"
            raise SomaError(f"the output differs from the source: {changes}: {remedy}")
        assign_names(list(database.tables.values()))
        record.apply_names(database)
        for table in database.tables.values():
            slot = self._slot(table.slot)
            self._tables[slot.name] = FilledTable(table, self._columns(table, slot), slot)
        return list(self._tables.values())

    def _slot(self, name: str) -> DeclaredTable:
        slots = self._backup.slots_named(name)
        if len(slots) != 1:
            problem = f"{len(slots)} slots have the name '{name}'"
            raise SomaError(
                f"{problem}: name one as Cell.slot in {RECORD_FILE}, or remove its entry"
            )
        return slots[0]

    def _columns(self, table: Table, slot: DeclaredTable) -> list[FilledColumn]:
        types, row = self._backup.codecs.types, slot.row or ANY
        if row.name not in types.records or row.optional:
            raise SomaError(f"{slot.name} must hold records to fill the table '{table.name}'")
        unused = {field.name: field.declared for field in types.records[row.name].fields}
        recorded = self._record.tables[qualified_name(table)].columns
        columns = []
        for name, column in table.columns.items():
            field = current_field(types, row, column.field)
            declared, column.unix_unit = unused.pop(field, None), recorded[name].date_format
            if column.is_generated:
                continue
            if declared is not None:
                self._check_type(table, column, declared)
                columns.append(FilledColumn(column, field, declared))
            elif name in table.key:
                raise SomaError(f"{slot.name} has no field '{field}' for the key of '{table.name}'")
            else:
                self.warn(f"{table.name}.{name} gets its default: {slot.name} has no '{field}'")
        if table.rowid and (declared := unused.pop(table.rowid_field, None)):
            rowid = Column(table.rowid, "integer", "Int")
            columns.append(FilledColumn(rowid, table.rowid_field, declared))
        unused.pop(table.row_number, None)  # `soma new` adds it for lack of a key
        for field in unused:
            self.warn(f"the field '{field}' of {slot.name} is left out, because it has no column")
        return columns

    def _check_type(self, table: Table, column: Column, declared: TypeName) -> None:
        """Reject a type that a column would accept, but only as the text of its JSON."""
        name = declared.item.name if column.is_array else declared.name
        is_structured = name in ("List", "Map") or name in self._backup.codecs.types.records
        is_binary = column.type == "Bytes" or column.is_oid
        if (name == "File" and column.type != JSON) or (is_structured and is_binary):
            problem = f"{table.name}.{column.name} ({column.sql_type}) cannot hold a {declared}"
            remedy = "migrate the field to the column's type, or export without --source-tables"
            raise SomaError(f"{problem}: {remedy}")

    def batches(self) -> Iterator[tuple[FilledTable, list[Value]]]:
        """Yield some records of a table at a time."""
        sequences = {self._slot(slot).name: name for name, slot in self._record.sequences.items()}
        for batch in self._batches:
            if not batch.values and (batch.table in self._tables or batch.table in sequences):
                raise SomaError(f"{batch.table} is encrypted: pass --key-file")
            if batch.table in self._tables:
                yield self._tables[batch.table], batch.values
                continue
            if batch.table in sequences and "next" in (keys := batch.columns["key"]):
                self.next_values[sequences[batch.table]] = batch.values[keys.index("next")]
            elif batch.table not in self.unwritten:
                self.warn(f"{batch.table} is left out, because it has no table")
            self.unwritten.add(batch.table)

    def local_time(self, time: str) -> str:
        """Return a DateTime for a column without offsets. Raises SomaError without a zone."""
        if self._zone is None:
            raise SomaError(
                "a column has times without an offset: pass --timezone, as to the import"
            )
        return (
            datetime.fromisoformat(time).astimezone(self._zone).replace(tzinfo=None).isoformat(" ")
        )


def not_empty(tables: Iterable[Table]) -> SomaError:
    names = ", ".join(table.name for table in tables)
    return SomaError(f"these tables have rows: {names}: export into a copy of the schema alone")
