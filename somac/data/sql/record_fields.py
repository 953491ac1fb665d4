"""The field that stands for a column, with the limits of the column's SQL type."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from decimal import Decimal

from somart.core.values import Value, text

from .catalog import Column, Database, Impact, Table
from .field_types import converter, declared_type, sampled_types

UNPADDED = "(^|[^ ])$"
"""The pattern of a String without trailing spaces. The import trims the values of such a field."""

_REFERENCE = re.compile(r"(?i:^id_|_(id|pk|fk|ref|by)$|^(parent|owner|author)$)|[a-z](Id|ID)$")
"""The usual names of a reference, such as `object_id`, `created_by` or `userId`."""


def literal(value: Value) -> str:
    """Return a number, String, Bool, List or Map as source text."""
    if type(value) is list:
        return f"[{', '.join(map(literal, value))}]"
    if type(value) is dict:
        return "{" + ", ".join(f"{literal(k)}: {literal(x)}" for k, x in value.items()) + "}"
    if type(value) is Decimal:
        return f'decimal("{text(value)}")'
    if type(value) is not str:
        return "()" if value is None else text(value)
    escaped = re.sub(r'["\\]', r"\\\g<0>", value).replace("{", "{{").replace("}", "}}")
    return '"' + "".join(c if c.isprintable() else f"\\u{{{ord(c):x}}}" for c in escaped) + '"'


@dataclass
class Field:
    """A column's field. With `labels`, the String in its `type` stands for an enum."""

    column: Column
    type: str
    labels: Sequence[str] = ()
    constraints: dict[str, Value] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return self.column.field

    @property
    def ignores_case(self) -> bool:
        return self.column.ignores_case and self.type == "String"

    @property
    def scale(self) -> int | None:
        """The decimal places that a value may have, if they are limited."""
        return self.column.digits[1] if self.column.digits and self.type == "Decimal" else None

    @property
    def constraint_list(self) -> str:
        """The constraints as they follow a type."""
        listed = ", ".join(
            f"{name}({literal(bound) if type(bound) is str else text(bound)})"
            for name, bound in self.constraints.items()
        )
        return f" [{listed}]" if listed and not self.labels else ""

    def value_of(self, written: str, constraints: str = "") -> Value:
        """Return the value of an SQL literal. Raises TypeMismatch."""
        is_trimmed = self.column.is_padded and not self.column.is_array
        convert = converter(self.column, self.type + constraints)
        return convert(written.rstrip(" ") if is_trimmed else written)

    def constrain(self, name: str, bound: Value) -> None:
        """Add a bound, unless the field has a tighter one."""
        is_lower = name in ("ge", "gt", "min_length")
        rivals = next((pair for pair in (("ge", "gt"), ("le", "lt")) if name in pair), (name,))
        bounds = [(x, self.constraints.pop(x)) for x in rivals if x in self.constraints]

        def tightness(candidate: tuple[str, Value]) -> tuple[Value, bool]:
            return candidate[1] if is_lower else -candidate[1], candidate[0] in ("gt", "lt")

        name, bound = max([*bounds, (name, bound)], key=tightness)
        self.constraints[name] = bound


def fields_of(database: Database, table: Table) -> dict[str, Field]:
    """Return the field of each column, and list in the table what the fields cannot express."""
    types, too_long = sampled_types(database, table)
    fields = {name: Field(column, types[name]) for name, column in table.columns.items()}
    for name, own in fields.items():
        if own.column.is_oid:
            _read_oid(database, table, own)
            continue
        column = own.column
        is_declared = own.type.replace("?", "") == declared_type(column)
        own.labels = column.labels if is_declared else ()
        if column.sql_type and not (is_declared and column.type):
            kept = f"the type {column.sql_type}; its values are kept as {own.type}"
            table.omit(Impact.BEHAVIOUR, name, kept)
        if own.type == "Any" and not column.nullable:
            table.omit(Impact.CONSTRAINT, name, "NOT NULL; a field of type Any may be ()")
        if column.is_array:
            limits = column.bits, column.digits, column.max_length, column.ignores_case
            if any(limits) or column.is_padded:
                table.omit(Impact.CONSTRAINT, name, f"the limits of the items of {column.sql_type}")
        elif own.type == "String":
            _limit_string(table, own, name in too_long)
        else:
            _limit_number(database, table, own)
        if column.unix_unit and own.type in ("Date", "DateTime"):
            read = f"its numbers, which become times as with --date-format {column.unix_unit}"
            table.omit(Impact.BEHAVIOUR, name, read)
    return fields


def _read_oid(database: Database, table: Table, own: Field) -> None:
    column = own.column
    if not column.is_array and database.holds_large_objects(table, column):
        own.type = "Bytes"
        table.omit(
            Impact.BEHAVIOUR, column.name, "the oids of its large objects; it has their content"
        )
    else:
        kept = "any large objects that it refers to; not all of its oids are readable ones"
        table.omit(Impact.DATA, column.name, kept)


def _limit_string(table: Table, own: Field, is_too_long: bool) -> None:
    column = own.column
    if is_too_long:
        exceeded = f"the length of {column.sql_type}, which some rows exceed"
        table.omit(Impact.DETAIL, column.name, exceeded)
    elif column.max_length:
        own.constrain("max_length", column.max_length)
    if column.is_padded:
        own.constraints["pattern"] = UNPADDED
        padding = "its padding; the import removes trailing spaces, and a write may have none"
        table.omit(Impact.BEHAVIOUR, column.name, padding)
    if column.ignores_case:
        lookups = "lookups that ignore case; compare with lowercase()"
        table.omit(Impact.BEHAVIOUR, column.name, lookups)


def _limit_number(database: Database, table: Table, own: Field) -> None:
    column = own.column
    if column.digits and own.type in ("Decimal", "Int"):
        precision, scale = column.digits
        own.constrain("gt", -(10 ** (precision - scale)))
        own.constrain("lt", 10 ** (precision - scale))
        rounding = f"the rounding of {column.sql_type}; more decimal places are rejected"
        table.omit(Impact.BEHAVIOUR, column.name, rounding)
    # Ids exceed 32 bits after a restore.
    if column.bits and not _may_hold_ids(database, table, column):
        own.constrain("ge", -(2 ** (column.bits - 1)))
        own.constrain("le", 2 ** (column.bits - 1) - 1)


def _may_hold_ids(database: Database, table: Table, column: Column) -> bool:
    """Return whether a column is likely to get results of `next_id()`."""
    if is_generated_key(table, column) or any(
        column.name in key.columns for key in table.foreign_keys
    ):
        return True
    # Polymorphic and unchecked references have no foreign key, so only their names show them.
    names = {other.name.lower().rpartition(".")[2] for other in database.tables.values()}
    name = column.name.lower()
    is_reference = bool(_REFERENCE.search(column.name) or names & {name, f"{name}s"})
    return is_reference and column.bits < 64


def is_generated_key(table: Table, column: Column) -> bool:
    """Return whether `next_id()` replaces the sequence of a column."""
    return column.name in table.key and column.default.startswith("nextval(")
