"""Chooses the type of each column's field, from its SQL type and a sample of its values."""

from collections.abc import Callable
from datetime import UTC
from typing import Any

from somart.core.model.stored_types import StoredTypes
from somart.core.validation.codecs import Codecs
from somart.core.validation.mismatch import TypeMismatch, mismatch
from somart.core.values import Value
from somart.core.values.scalars import FORMATS

from ..table_cells import CellReader
from .catalog import JSON, Column, Database, Table

SAMPLE_ROWS = 100_000
"""The rows of each table that are examined. The import names the column of a later misfit."""

_CODECS = Codecs(StoredTypes(decimals=True, formats=(*FORMATS,), strict=True))
_STORAGE_CLASSES = {"String": str, "Int": int, "Float": float, "Bytes": bytes}


def declared_type(column: Column) -> str:
    """Return the type that a column's declaration suggests, with String in place of an enum."""
    if column.type == JSON:
        return "List<String>" if column.is_array else "Any"
    return f"List<{column.type or 'String'}>" if column.is_array else column.type or "String"


def converter(column: Column, type_name: str) -> Callable[[Any], Value]:
    """Return the import's conversion of a column to a type. It raises TypeMismatch for a loss."""

    def reject(loss: str) -> None:
        raise mismatch("an exact value", loss)

    reader = CellReader(zone=UTC, column=column, lose=reject)
    return reader.converter(_CODECS.of(type_name))


def sampled_types(database: Database, table: Table) -> tuple[dict[str, str], set[str]]:
    """Return the type of each column, and the columns with values above their declared length.

    SQLite enforces no type, and PostgreSQL has values such as the date `infinity`.
    """
    linked = {*table.key, *(*key.columns for key in table.foreign_keys)}
    columns, too_long = list(table.columns.values()), set[str]()
    fitting = [_candidates(column, column.name in linked) for column in columns]
    for row in database.rows(table, SAMPLE_ROWS):
        for column, tests, cell in zip(columns, fitting, row, strict=True):
            if cell is None:
                continue
            for name in [name for name, fits in tests.items() if not fits(cell)]:
                del tests[name]
            if type(cell) is str and 0 < column.max_length < len(cell):
                too_long.add(column.name)
    chosen = (next(iter(tests), "Any") for tests in fitting)
    return dict(zip(table.columns, chosen, strict=True)), too_long


def _candidates(column: Column, is_key: bool) -> dict[str, Callable[[Any], bool]]:
    """Return a test for each type that a column might get, the preferred type first."""
    names = [declared_type(column)]
    if column.is_array:
        names.append(names[0].replace(">", "?>"))
    elif column.type == "Date":
        names.append("DateTime")
    elif column.type == "Decimal" and is_key:
        names.insert(0, "Int")

    def test(name: str) -> Callable[[Any], bool]:
        convert = converter(column, name)

        def converts(cell: Any) -> bool:
            try:
                convert(cell)
            except TypeMismatch:
                return False
            return True

        if name in _STORAGE_CLASSES and (column.type, name, is_key) != ("Decimal", "Int", True):
            return lambda cell: type(cell) is _STORAGE_CLASSES[name]
        return converts

    return {name: test(name) for name in (*names, *_STORAGE_CLASSES)}
