"""Writes the rows of `soma export` as SQLite, CSV or JSON Lines."""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal
from itertools import count, groupby
from pathlib import Path
from typing import Any

import apsw

from somart.core.base import limits
from somart.core.model.stored_types import RECORD_MARK
from somart.core.std.csv_writer import escape_formula, escape_text
from somart.core.storage.value_codec import encode
from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Value
from somart.core.values.json_codec import keeping_digits, to_json

from ..data.export_rows import ExportRow
from ..data.table_cells import EXACT, CellReader, identity, load_json, sql_cell, text_cell

Rows = Callable[[], Iterable[ExportRow]]
"""Reads the rows anew. Those of a table follow each other, except for histories."""

_NEEDS_QUOTES = re.compile(r'[",;|\t\r\n]|\A\s|\s\Z|\A\Z')
_SQL_TYPES = {int: "INTEGER", float: "REAL", str: "TEXT", bytes: "BLOB"}


def write_json_lines(path: Path, rows: Rows, _slots: Sequence[str]) -> None:
    """Write one object per row."""
    with path.open("w", encoding="utf-8", errors="backslashreplace") as file:
        for row in rows():
            line = {"table": row.table, **row.columns}
            for value in row.value:
                line |= {"value": value} | ({EXACT: exact} if (exact := _exact_json(row)) else {})
            file.write(f"{to_json(line)}\n")


def write_sqlite(path: Path, rows: Rows, slots: Sequence[str]) -> None:
    """Write a database with a table for each layout. Raises OSError."""
    layouts = _layouts(rows(), slots, sql_cell)
    try:
        connection = apsw.Connection(str(path))
        try:
            connection.execute("PRAGMA journal_mode = OFF").fetchall()
            connection.execute("BEGIN")
            for layout in layouts.values():
                columns = ", ".join(
                    map("{} {}".format, map(_quoted, layout.columns()), layout.types())
                )
                connection.execute(f"CREATE TABLE {_quoted(layout.name)}({columns})")
            for table, own in groupby(rows(), lambda row: row.table):
                layout = layouts[table]
                marks = ", ".join("?" * len(layout.columns()))
                insert = f"INSERT INTO {_quoted(layout.name)} VALUES ({marks})"
                connection.executemany(insert, ([*map(sql_cell, layout.cells(row))] for row in own))
            connection.execute("COMMIT")
        finally:
            connection.close()
    except apsw.Error as error:
        raise OSError(None, str(error)) from error


def write_csv(path: Path, rows: Rows, slots: Sequence[str]) -> None:
    """Write a directory with a file for each layout."""
    layouts = _layouts(rows(), slots, text_cell)
    path.mkdir(mode=0o700)

    def append(layout: _Layout, lines: Iterable[Sequence[Value]]) -> None:
        name = path / f"{layout.name}.csv"
        with name.open("a", encoding="utf-8", errors="replace", newline="") as file:
            times = [column in layout.times for column in layout.columns()]
            file.writelines(",".join(map(_csv, line, times)) + "\r\n" for line in lines)

    for layout in layouts.values():
        append(layout, [layout.columns()])
    for table, own in groupby(rows(), lambda row: row.table):
        layout = layouts[table]
        append(layout, map(layout.cells, own))


WRITERS = {"sqlite": write_sqlite, "jsonl": write_json_lines, "csv": write_csv}


@dataclass
class _Layout:
    """The columns of a table. `fields` is None unless all values are Maps with few names."""

    name: str
    to_cell: Callable[[Value], Any]
    keys: dict[str, set[type]] = field(default_factory=dict)
    fields: dict[str, set[type]] | None = field(default_factory=dict)
    values: set[type] = field(default_factory=set)
    """The types of the cells in the column of whole values. `keys` and `fields` have theirs."""
    times: Container[str] = ("at", "since")
    inexact_json: bool = False
    inexact_cell: bool = False

    def observe(self, row: ExportRow) -> None:
        self._note(self.keys, _keys(row))
        for value in row.value:
            if not self.values:
                kinds = getattr(row.kind.base, "fields", {"value": row.kind}).items()
                self.times = {name for name, one in kinds if one.base.name in ("Date", "DateTime")}
            self.values.add(type(self.to_cell(value)))
            if self.fields is not None and isinstance(value, dict):
                self._note(self.fields, value)
                self.inexact_json = self.inexact_json or _exact_json(row) is not None
            self.inexact_cell = self.inexact_cell or self._exact_cell(row) is not None
            if not isinstance(value, dict) or len(self.fields or ()) > limits.EXPORT_FIELDS:
                self.fields = None

    def _note(self, columns: dict[str, set[type]], values: dict[str, Value]) -> None:
        for name, value in values.items():
            if name != RECORD_MARK:
                columns.setdefault(name, set()).add(type(self.to_cell(value)))

    def _exact_cell(self, row: ExportRow) -> str | None:
        return _exact(row, lambda: self.to_cell(row.value[0]))

    @property
    def _is_inexact(self) -> bool:
        return self.inexact_json if self.fields else self.inexact_cell

    def types(self) -> Iterator[str]:
        """Yield the SQL type of each column. A mixed one has none, so SQLite converts nothing."""
        for seen in (*self.keys.values(), *(self.fields or {}).values(), self.values, set()):
            names = [_SQL_TYPES[kind] for kind in seen if kind in _SQL_TYPES]
            yield names[0] if len(names) == 1 else ""

    def columns(self) -> list[str]:
        if not self.keys:
            return ["key", "value"]
        exact = [EXACT] * self._is_inexact
        if not self.fields:
            return [*self.keys, *["value"] * bool(self.values), *exact]
        own = [*self.keys, "json", EXACT]
        fields = (f"field_{name}" if name.lower() in own else name for name in self.fields)
        return list(_distinct([*self.keys, *fields, "json", *exact]))

    def cells(self, row: ExportRow) -> list[Value]:
        keys, value = _keys(row), row.value[0] if row.value else None
        fields = [(value or {}).get(name) for name in self.fields or ()]
        cells = [*map(keys.get, self.keys), *fields, *[value] * bool(self.values)]
        if self._is_inexact:
            cells.append(
                (_exact_json if self.fields else self._exact_cell)(row) if row.value else None
            )
        return cells


def _keys(row: ExportRow) -> dict[str, Value]:
    """Return the columns besides the value, with one for each component of a tuple key."""
    key = row.columns.get("key")
    return {f"key_{n}": part for n, part in enumerate(key, 1)} if type(key) is list else row.columns


def _layouts(
    rows: Iterable[ExportRow], slots: Sequence[str], to_cell: Callable[[Value], Any]
) -> dict[str, _Layout]:
    layouts = {name: _Layout(name, to_cell) for name in slots}
    for row in rows:
        if row.table not in layouts:
            layouts[row.table] = _Layout(row.table, to_cell)
        layouts[row.table].observe(row)
    plain = (re.sub(r"\W", "_", name).lower() for name in layouts)
    allowed = (f"_{name}" if name.startswith("sqlite_") else name for name in plain)
    for layout, name in zip(layouts.values(), _distinct(allowed), strict=True):
        layout.name = name
    return layouts


def _distinct(names: Iterable[str]) -> Iterator[str]:
    """Number the names that SQLite would take for an earlier one."""
    taken: set[str] = set()
    for name in ((text_cell(name) or "").replace("\0", "\ufffd") for name in names):
        numbered = (name if n == 1 else f"{name}_{n}" for n in count(1))
        free = next(one for one in numbered if one.lower() not in taken)
        taken.add(free.lower())
        yield free


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _csv(value: Value, is_time: bool = False) -> str:
    """Return a field. As in PostgreSQL, only `()` is empty without quotes."""
    if (cell := text_cell(value)) is None or isinstance(value, int | float | Decimal):
        return cell or ""
    cell = escape_formula(cell) if is_time else escape_text(cell)
    return _quoted(cell) if _NEEDS_QUOTES.search(cell) else cell


@keeping_digits()
def _exact(row: ExportRow, cell: Callable[[], Any]) -> str | None:
    """Return the storage encoding of a row's value, if an import of `cell` would give another."""
    encoded = encode([row.stored])[1]
    with suppress(TypeMismatch):
        found = CellReader(is_export=True).read(row.kind, cell())
        if encode([found])[1] == encoded or identity(found) == identity(row.stored):
            return None
    return encoded


def _exact_json(row: ExportRow) -> str | None:
    return _exact(row, lambda: load_json(text_cell(row.value) or "")[0])
