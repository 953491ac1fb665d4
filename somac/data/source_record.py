"""The file in which a project records the tables and columns that its slots were made from."""

import json
import tomllib
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Annotated

import msgspec

from somart.core.errors import SomaError

from .sql.catalog import Database, Table
from .sql.snapshot import qualified_name

RECORD_FILE = "source-tables.toml"

_HEADER = """\
# The tables that this project was made from. `soma import` stops if the database differs.
# After a change of either side, update this file. `left_out` takes names such as "audit.*".
"""


class RecordedColumn(msgspec.Struct, forbid_unknown_fields=True):
    """The field of a column, its SQL type, and the unit of its times if they are numbers."""

    field: str
    type: str
    date_format: Annotated[str, msgspec.Meta(pattern="^(unix(_ms|_us)?)?$")] = ""


class RecordedTable(msgspec.Struct, forbid_unknown_fields=True):
    """The slot of a table, its primary key, and its columns by their SQL names."""

    slot: str
    columns: dict[str, RecordedColumn]
    key: tuple[str, ...] = ()

    @classmethod
    def of(cls, table: Table) -> RecordedTable:
        columns = {
            name: RecordedColumn(x.field, x.sql_type, x.unix_unit)
            for name, x in table.columns.items()
        }
        return cls(table.slot, columns, table.key)

    def changes(self, table: Table) -> Iterator[str]:
        """Describe how a table differs from this record of it."""
        for name in self.columns:
            if name not in table.columns:
                yield f"the column '{table.name}.{name}' is missing"
        for name, column in table.columns.items():
            subject = f"the column '{table.name}.{name}'"
            if name not in self.columns:
                yield f"{subject} is new, with the type '{column.sql_type}'"
            elif (before := self.columns[name].type) != column.sql_type:
                yield f"{subject} has the type '{column.sql_type}' instead of '{before}'"
        if table.key != self.key:
            now, earlier = ", ".join(table.key), ", ".join(self.key)
            yield f"the key of '{table.name}' is ({now}) instead of ({earlier})"


class SourceRecord(msgspec.Struct, forbid_unknown_fields=True):
    """The adopted tables by their `qualified_name`, and patterns for those that are `left_out`.

    A pattern does not apply to an adopted table, so "*" leaves out all others. `sequences` has the
    slot of each `Counter`, and the patterns apply to those too.
    """

    tables: dict[str, RecordedTable]
    left_out: list[str] = []
    sequences: dict[str, str] = {}

    @classmethod
    def of(cls, database: Database, left_out: Iterable[str] = ()) -> SourceRecord:
        tables = {qualified_name(x): RecordedTable.of(x) for x in database.tables.values()}
        return cls(tables, list(left_out), {qualified_name(x): x.slot for x in database.counters})

    @classmethod
    def read(cls, path: Path) -> SourceRecord:
        """Raises SomaError or OSError."""
        try:
            return msgspec.convert(tomllib.loads(path.read_text("utf-8")), cls)
        except (ValueError, msgspec.ValidationError) as error:
            raise SomaError(f"{path}: {error}") from None

    def write(self, project: Path) -> None:
        lines = [_HEADER, f"left_out = {_toml(self.left_out)}"]
        for name, table in self.tables.items():
            lines += ["", f"[tables.{_toml(name)}]", f"slot = {_toml(table.slot)}"]
            lines.append(f"key = {_toml(table.key)}")
            for title, column in table.columns.items():
                described = f"field = {_toml(column.field)}, type = {_toml(column.type)}"
                if column.date_format:
                    described += f", date_format = {_toml(column.date_format)}"
                lines.append(f"columns.{_toml(title)} = {{ {described} }}")
        if self.sequences:
            lines += ["", "[sequences]"]
            lines += [f"{_toml(name)} = {_toml(slot)}" for name, slot in self.sequences.items()]
        (project / RECORD_FILE).write_text("\n".join(lines) + "\n", "utf-8")

    def is_read(self, name: str) -> bool:
        """Return whether a table or sequence is adopted, or at least not left out on purpose."""
        is_left_out = any(name == x or fnmatchcase(name, x) for x in self.left_out)
        return name in self.tables or name in self.sequences or not is_left_out

    def changes(self, database: Database) -> Iterator[str]:
        """Describe how the tables and sequences that are read differ from the recorded ones."""
        tables = {qualified_name(table): table for table in database.tables.values()}
        yield from (f"the table '{name}' is new" for name in tables if name not in self.tables)
        for name, recorded in self.tables.items():
            if name in tables:
                yield from recorded.changes(tables[name])
            else:
                yield f"the table '{name}' is missing or unreadable"
        sequences = list(map(qualified_name, database.counters))
        yield from (f"the sequence '{x}' is new" for x in sequences if x not in self.sequences)
        yield from (f"the sequence '{x}' is missing" for x in self.sequences if x not in sequences)

    def apply_names(self, database: Database) -> None:
        """Give unchanged tables and sequences their recorded slots and fields."""
        for table in database.tables.values():
            recorded = self.tables[qualified_name(table)]
            table.slot = recorded.slot
            for column in table.columns.values():
                column.field = recorded.columns[column.name].field
        for counter in database.counters:
            counter.slot = self.sequences[qualified_name(counter)]


def respelled_names(database: Database) -> Iterator[str]:
    """Yield a line such as `klienty.gorod: город` for each SQL name that is not ASCII."""
    for table in database.tables.values():
        columns = ((f"{table.slot}.{x.field}", name) for name, x in table.columns.items())
        for identifier, name in ((table.slot, table.name), *columns):
            if not name.isascii():
                yield f"{identifier}: {name}"


def _toml(value: object) -> str:
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
