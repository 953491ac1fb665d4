"""Writes the rows of `soma export` as SQLite, CSV or JSON Lines."""

from __future__ import annotations

import csv
import re
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from itertools import count, groupby
from pathlib import Path
from typing import Any

import apsw

from somart.base import limits
from somart.model.stored_types import RECORD_MARK
from somart.std.csv_writer import escape_formula
from somart.values import Value, text
from somart.values.json_codec import to_json

from ..data.export_rows import ExportRow

Rows = Callable[[], Iterable[ExportRow]]
"""Reads the rows anew. Those of a table follow each other, except for histories."""


def write_json_lines(path: Path, rows: Rows, _slots: Sequence[str]) -> None:
    """Write one object per row."""
    with path.open("w", encoding="utf-8", errors="backslashreplace") as file:
        for table, columns, value in rows():
            row = {"table": table, **columns, **({"value": value[0]} if value else {})}
            file.write(f"{to_json(row)}\n")


def write_sqlite(path: Path, rows: Rows, slots: Sequence[str]) -> None:
    """Write a database with a table for each layout. Raises OSError."""
    layouts = _layouts(rows(), slots)
    try:
        connection = apsw.Connection(str(path))
        try:
            connection.execute("PRAGMA journal_mode = OFF").fetchall()
            connection.execute("BEGIN")
            for layout in layouts.values():
                columns = ", ".join(map(_quoted, layout.columns()))
                connection.execute(f"CREATE TABLE {_quoted(layout.name)}({columns})")
            for table, own in groupby(rows(), lambda row: row.table):
                layout = layouts[table]
                marks = ", ".join("?" * len(layout.columns()))
                insert = f"INSERT INTO {_quoted(layout.name)} VALUES ({marks})"
                connection.executemany(insert, ([*map(_sql, layout.cells(row))] for row in own))
            connection.execute("COMMIT")
        finally:
            connection.close()
    except apsw.Error as error:
        raise OSError(None, str(error)) from error


def write_csv(path: Path, rows: Rows, slots: Sequence[str]) -> None:
    """Write a directory with a file for each layout."""
    layouts = _layouts(rows(), slots)
    path.mkdir(mode=0o700)

    def append(layout: _Layout, lines: Iterable[Sequence[Value]]) -> None:
        name = path / f"{layout.name}.csv"
        with name.open("a", encoding="utf-8", errors="replace", newline="") as file:
            csv.writer(file).writerows(map(_csv, line) for line in lines)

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
    keys: dict[str, None] = field(default_factory=dict)
    fields: dict[str, None] | None = field(default_factory=dict)
    has_values: bool = False

    def observe(self, row: ExportRow) -> None:
        self.keys.update(dict.fromkeys(_keys(row)))
        for value in row.value:
            self.has_values = True
            if self.fields is not None and isinstance(value, dict):
                self.fields.update({name: None for name in value if name != RECORD_MARK})
            if not isinstance(value, dict) or len(self.fields or ()) > limits.EXPORT_FIELDS:
                self.fields = None

    def columns(self) -> list[str]:
        if not self.keys:
            return ["key", "value"]
        if not self.fields:
            return [*self.keys, *["value"] * self.has_values]
        own = [*self.keys, "json"]
        fields = (f"field_{name}" if name.lower() in own else name for name in self.fields)
        return list(_distinct([*self.keys, *fields, "json"]))

    def cells(self, row: ExportRow) -> list[Value]:
        keys, value = _keys(row), row.value[0] if row.value else None
        fields = [(value or {}).get(name) for name in self.fields or ()]
        return [*map(keys.get, self.keys), *fields, *[value] * self.has_values]


def _keys(row: ExportRow) -> dict[str, Value]:
    """Return the columns besides the value, with one for each component of a tuple key."""
    key = row.columns.get("key")
    return {f"key_{n}": part for n, part in enumerate(key, 1)} if type(key) is list else row.columns


def _layouts(rows: Iterable[ExportRow], slots: Sequence[str]) -> dict[str, _Layout]:
    layouts = {name: _Layout(name) for name in slots}
    for row in rows:
        if row.table not in layouts:
            layouts[row.table] = _Layout(row.table)
        layouts[row.table].observe(row)
    plain = (re.sub(r"\W", "_", name).lower() for name in layouts)
    allowed = (f"_{name}" if name.startswith("sqlite_") else name for name in plain)
    for layout, name in zip(layouts.values(), _distinct(allowed), strict=True):
        layout.name = name
    return layouts


def _distinct(names: Iterable[str]) -> Iterator[str]:
    """Number the names that SQLite would take for an earlier one."""
    taken: set[str] = set()
    for name in (_unicode(name).replace("\0", "\ufffd") for name in names):
        numbered = (name if n == 1 else f"{name}_{n}" for n in count(1))
        free = next(one for one in numbered if one.lower() not in taken)
        taken.add(free.lower())
        yield free


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _unicode(string: str) -> str:
    return string if string.isascii() else string.encode("utf-8", "replace").decode()


def _sql(value: Value) -> Any:
    """Return a value as SQLite can hold it: what it would round or lose becomes a string."""
    if isinstance(value, int):
        return value if abs(value) < 2**63 else text(value)
    if value is None or isinstance(value, bytes) or (isinstance(value, float) and value == value):
        return value
    return _unicode(_string(value))


def _csv(value: Value) -> str:
    is_text = not isinstance(value, int | float | Decimal | bytes)
    return escape_formula(_string(value)) if is_text else _string(value)


def _string(value: Value) -> str:
    if value is None:
        return ""
    if isinstance(value, bytes):
        return b64encode(value).decode()
    return to_json(value) if isinstance(value, list | dict) else text(value)
