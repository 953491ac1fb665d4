"""The rows of `from_csv(file, Row)`, whose fields have the types of a record."""

from __future__ import annotations

from collections.abc import Mapping

from ..validation.declared_types import (
    DecimalType,
    FloatType,
    IntType,
    Type,
    TypeMismatch,
    is_string,
    records_of,
    required,
    type_of,
)
from ..values.string_format import excerpt
from ..values.value_types import Value
from .csv_reader import CSVOptions, plain_amount, read_records
from .csv_records import CSVError
from .csv_writer import unescape_formula


def read_typed_rows(content: str, options: CSVOptions, declared: Mapping[str, str]) -> list[Value]:
    """Return rows with exactly the declared fields; other columns are ignored. Raises CSVError."""
    header, records = read_records(content, options)
    names = [] if header is None else [unescape_formula(name) for name in header.fields]
    named_types, columns = records_of({}, decimals=True), []
    for name, type_text in declared.items():
        kind, count = type_of(type_text, named_types), names.count(name)
        if count > 1 or not (count or kind.optional):
            problem = f"{count} columns have" if count else "no column has"
            line = 1 if header is None else header.line
            raise CSVError(line, f"{problem} the name {excerpt(name)}; found {excerpt(names)}")
        columns.append((name, kind, names.index(name) if count else None))
    rows: list[Value] = []
    for record in records:
        row = {}
        for name, kind, position in columns:
            field = "" if position is None else record.fields[position]
            try:
                row[name] = _value(kind, field, options)
            except TypeMismatch as mismatch:
                raise CSVError(record.line, f"column {excerpt(name)}: {mismatch}") from None
        rows.append(row)
    return rows


def _value(kind: Type, field: str, options: CSVOptions) -> Value:
    if not field and kind.optional:
        return None
    if options.decimal and isinstance(required(kind), IntType | FloatType | DecimalType):
        if (amount := plain_amount(field, options.decimal)) is None:
            wanted = f"{kind.name} with the decimal sign {excerpt(options.decimal)}"
            raise TypeMismatch(wanted, excerpt(field))
        return kind.read(amount)
    return kind.read(unescape_formula(field) if is_string(kind) else field)
