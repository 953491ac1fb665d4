"""The record, key, constraints and rules that stand for one table."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal

from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Value, text
from somart.core.values.scalars import FORMATS, NUMBERS

from . import expressions as sql
from .catalog import Check, Column, Database, ForeignKey, Table, Unique, linked_columns, quoted
from .field_types import converter, declared_type, sampled_types

_KEY_TYPES = ("Int", "String", *FORMATS)
_BOUNDS = {">=": "ge", ">": "gt", "<=": "le", "<": "lt"}
_LENGTHS = ("length", "char_length", "character_length")
_ACTIONS = {"cascade": ", cascade", "set null": ", set_null", "restrict": "", "no action": ""}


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

    def value_of(self, written: str) -> Value:
        """Return the value of an SQL literal. Raises TypeMismatch."""
        return converter(self.column, self.type)(written)

    def constrain(self, name: str, bound: Value) -> None:
        tighter = max if name in ("ge", "gt", "min_length") else min
        earlier: Value = self.constraints.get(name, bound)
        self.constraints[name] = tighter(bound, earlier)


class SlotModel:
    """A table as a slot. Without a `key`, rows are numbered. `omissions` lists what is left out."""

    def __init__(self, database: Database, table: Table) -> None:
        self.table = table
        self.omissions: list[str] = []
        self.properties = ["persistent"]
        self.rules: dict[str, str] = {}
        """The condition on a `row`, by the name of its rule."""
        types, too_long = sampled_types(database, table)
        self.fields = {
            name: self._field(column, types[name], name in too_long)
            for name, column in table.columns.items()
        }
        self.key = [self.fields[name] for name in table.key]
        if any(part.type not in _KEY_TYPES for part in self.key):
            self.key = []
            self._add_unique(Unique((*map(quoted, table.key),)))
        if not self.key:
            self.omit("", f"it has no usable primary key, so its key is {table.row_number}")
        for unique in table.uniques:
            self._add_unique(unique)
        self._linked = linked_columns(table, database.tables.values())
        """The columns that are compared with others, and so cannot become enums."""
        parsed = [(check, sql.comparisons(check.sql) or []) for check in table.checks]
        # A list of values makes its field an enum, which the other checks must know.
        for check, tests in sorted(parsed, key=lambda pair: all(x.op != "in" for x in pair[1])):
            if not all([self._add_test(check, test) for test in tests] or [False]):
                self.omit(check.column, f"the check {check.sql}")

    def omit(self, column: str, what: str) -> None:
        self.omissions.append(f"{self.table.name}{'.' * bool(column)}{column}: {what}")

    def _field(self, column: Column, type_name: str, is_too_long: bool) -> Field:
        is_declared = type_name.replace("?", "") == declared_type(column)
        result = Field(column, type_name, column.labels if is_declared else ())
        if column.sql_type and not (is_declared and column.type):
            self.omit(
                column.name, f"the type {column.sql_type}; its values are kept as {type_name}"
            )
        if column.max_length and type_name == "String":
            if is_too_long:
                self.omit(column.name, f"the length of {column.sql_type}, which some rows exceed")
            else:
                result.constrain("max_length", column.max_length)
        return result

    def _find(self, name: str) -> Field | None:
        column = self.table.find_column(name)
        return self.fields[column.name] if column else None

    def _add_unique(self, unique: Unique) -> None:
        operands = [sql.operand(sql.tokenize(part)) or sql.Operand() for part in unique.parts]
        parts = []
        for column, function, _ in operands:
            if (part := self._find(column)) and not function:
                parts.append(part.name)
            elif part and function == "lower" and part.type == "String":
                parts.append(f"lowercase({part.name})")
        tested = sql.tested_column(sql.tokenize(unique.condition), "is not null")
        is_partial = unique.condition and all(tested != part.column for part in operands)
        if is_partial or len({*parts}) < len(operands):
            condition = unique.condition and f" where {unique.condition}"
            self.omit("", f"the unique index on ({', '.join(unique.parts)}){condition}")
        elif {*parts} != {part.name for part in self.key}:
            self.properties.append(f"unique({', '.join(parts)})")

    def _add_test(self, check: Check, test: sql.Comparison) -> bool:
        """Express a comparison of a check, and return whether that is possible."""
        subject, other = self._find(check.column or test.left.column), test.right[0]
        if subject is None or subject.labels or any(side.function for side in test.right):
            return False
        if test.left.function:
            is_length = test.left.function in _LENGTHS and subject.type == "String"
            return is_length and _limit_length(subject, test.op, other.literal)
        if subject.type not in (*NUMBERS, *FORMATS, "String", "Bool"):
            return False
        if subject.type in ("String", "Bool") and test.op in _BOUNDS:  # collations differ
            return False
        if not any(side.column for side in test.right):
            with suppress(TypeMismatch):
                values = [subject.value_of(side.literal) for side in test.right]
                self._compare(subject, test.op, list(dict.fromkeys(values)))
                return True
        second = self._find(other.column)
        if second is None or test.op == "in" or second.type != subject.type or second.labels:
            return False
        self._add_rule(f"row.{subject.name} {test.op} row.{second.name}", subject, second)
        return True

    def _compare(self, subject: Field, op: str, values: list[Value]) -> None:
        is_compared = any(f"lowercase({subject.name})" in line for line in self.properties)
        is_compared |= subject.column.name in self._linked
        if op in _BOUNDS and subject.type in NUMBERS:
            subject.constrain(_BOUNDS[op], values[0])
        elif (op, values) == ("!=", [""]):
            subject.constrain("min_length", 1)
        elif op == "in" and subject.type == "String" and not is_compared:
            subject.labels = values
        elif (op, subject.type, len(values)) != ("in", "Bool", 2):
            tests = (f"row.{subject.name} {op.replace('in', '==')} {literal(x)}" for x in values)
            self._add_rule(" || ".join(tests), subject)

    def _add_rule(self, condition: str, *fields: Field) -> None:
        name = re.sub(r"[{}\\]|\brow\.", "", condition).replace('"', "'")
        absent = [f"row.{one.name} == ()" for one in fields if one.column.nullable]
        self.rules[f"{self.table.slot}: {name}"] = " || ".join([*absent, condition])
        self._linked.update(one.column.name for one in fields)

    def add_foreign_key(self, key: ForeignKey, models: Mapping[str, SlotModel]) -> None:
        """Express a foreign key, once all tables have their models."""
        parent, columns = models[key.table], ", ".join(key.columns)
        own = dict(zip(key.referenced, (self.fields[name] for name in key.columns), strict=True))
        first, referenced = self.fields[key.columns[0]], parent.fields[key.referenced[0]]
        is_key = own.keys() == {part.column.name for part in parent.key}
        is_unique = len(own) == 1 and f"unique({referenced.name})" in parent.properties
        is_unique &= not referenced.labels
        is_alike = all(x.type == parent.fields[name].type in _KEY_TYPES for name, x in own.items())
        if not (is_alike and (is_key or is_unique)):
            self.omit(columns, f"the foreign key to {key.table}, because of its type")
            return
        action = _ACTIONS.get(key.on_delete)
        cannot_clear = key.on_delete == "set null" and not first.column.nullable
        if action is None or cannot_clear or (action and len(own) > 1):
            self.omit(columns, f"ON DELETE {key.on_delete.upper()}; such a delete is rejected")
            action = ""
        if len(own) > 1:
            parts = ", ".join(f"row.{own[part.column.name].name}" for part in parent.key)
            self._add_rule(f"{parent.table.slot}.has(({parts}))", *own.values())
        else:
            target = parent.table.slot + f".{referenced.name}" * (not is_key)
            self.properties.append(f"references({first.name} -> {target}{action})")


def _limit_length(subject: Field, op: str, length: str) -> bool:
    if not length.isdecimal() or op in ("!=", "in"):
        return False
    if op[0] != "<":
        subject.constrain("min_length", int(length) + (op == ">"))
    if op[0] != ">":
        subject.constrain("max_length", int(length) - (op == "<"))
    return True
