"""The record, key, constraints and rules that stand for one table."""

import re
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from typing import NamedTuple

from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Value
from somart.core.values.scalars import FORMATS, NUMBERS

from . import expressions as sql
from . import field_types
from .catalog import Check, Database, ForeignKey, Impact, Table, Unique, linked_columns, quoted
from .names import Namespace
from .record_fields import Field, fields_of, literal

_KEY_TYPES = ("Int", "String", *FORMATS)
_BOUNDS = {">=": "ge", ">": "gt", "<=": "le", "<": "lt"}
_LENGTHS = ("length", "char_length", "character_length")
_ACTIONS = {"cascade": ", cascade", "set null": ", set_null", "restrict": "", "no action": ""}


class IndexPart(NamedTuple):
    """A field of a unique index, which `is_folded` if it is compared in lower case."""

    field: Field
    is_folded: bool

    def of(self, row: str) -> str:
        """Return what is compared of a row, or with "" how a slot property names that."""
        read = f"{row}.{self.field.name}" if row else self.field.name
        return f"lowercase({read})" if self.is_folded else read


class SlotModel:
    """A table as a slot. What it cannot express is added to the table's omissions.

    Without a usable primary `key`, the slot's key is the added field `surrogate`.
    """

    def __init__(self, database: Database, table: Table) -> None:
        self.table, self._database = table, database
        self.properties = ["persistent"]
        self.rules: dict[str, str] = {}
        """The range and the condition of each rule, by its name."""
        self.partial_indexes: list[Unique] = []
        self._linked = linked_columns(table, database.tables.values())
        """The columns that are compared with others or in lower case, so cannot become enums."""
        self.fields = fields_of(database, table)
        self.key = [self.fields[name] for name in table.key]
        if any(part.type not in _KEY_TYPES for part in self.key):
            self.key = []
            self._add_unique(Unique((*map(quoted, table.key),)))
        self.surrogate = "" if self.key else table.rowid_field if table.rowid else table.row_number
        self._add_key_rule()
        for unique in table.uniques:
            self._add_unique(unique)
        for own in self.fields.values():
            if own.scale is not None:
                self._add_check(f"row.{own.name} == round(row.{own.name}, {own.scale})", own)
        parsed = [(check, sql.comparisons(check.sql) or []) for check in table.checks]
        # A list of values makes its field an enum, which the other checks must know.
        for check, tests in sorted(parsed, key=lambda pair: all(x.op != "in" for x in pair[1])):
            if not all([self._add_test(check, test) for test in tests] or [False]):
                table.omit(Impact.CONSTRAINT, check.column, f"the check {check.sql}")

    def find(self, name: str) -> Field | None:
        """Return the field of the column that an SQL expression names."""
        column = self.table.find_column(name)
        return self.fields[column.name] if column else None

    def variable(self, wanted: str) -> str:
        """Return a name for a variable that hides no slot."""
        return Namespace(table.slot for table in self._database.tables.values()).add(wanted)

    def add_rule(self, name: str, ranges: str, condition: str, scans: bool = False) -> None:
        plain = re.sub(r"[{}\\]", "", name).replace('"', "'")
        annotations = "[enforced, scan]" if scans else "[enforced]"
        source = f"{annotations}\n        for {ranges} {{ {condition} }}"
        self.rules[f"{self.table.slot}: {plain}"] = source

    def _add_key_rule(self) -> None:
        """Keep the fields of the key equal to the key, and so unique."""
        table, key = self.table, self.variable("key")
        if self.surrogate:
            numbered = f"it has no usable primary key, so its key is {self.surrogate}"
            table.omit(Impact.DETAIL if table.rowid else Impact.BEHAVIOUR, "", numbered)
        elif table.rowid:
            table.omit(Impact.DETAIL, "", "its rowids, which differ from its primary key")
        names = [part.name for part in self.key] or [self.surrogate]
        parts = ", ".join(f"row.{name}" for name in names)
        condition = f"{key} == ({parts})" if names[1:] else f"{key} == {parts}"
        self.add_rule(f"the key is {', '.join(names)}", f"({key}, row) in {table.slot}", condition)

    def compared_parts(self, index: Unique) -> list[IndexPart]:
        """Return what a unique index compares, or nothing if that cannot be expressed."""
        parts = []
        for written in index.parts:
            column, function, _ = sql.operand(sql.tokenize(written)) or sql.Operand()
            part = self.find(column)
            if part is None or function not in ("", "lower") or sql.has_converting_cast(written):
                return []
            if function and part.type not in _KEY_TYPES:
                return []
            parts.append(IndexPart(part, bool(function) and part.type == "String"))
        return parts if len({part.of("") for part in parts}) == len(parts) else []

    def omit_index(self, index: Unique, reason: str = "") -> None:
        condition = index.condition and f" where {index.condition}"
        described = f"the unique index on ({', '.join(index.parts)}){condition}"
        self.table.omit(Impact.CONSTRAINT, "", described + reason)

    def _add_unique(self, index: Unique) -> None:
        if not (parts := self.compared_parts(index)):
            self.omit_index(index)
            return
        self._linked.update(part.field.column.name for part in parts if part.is_folded)
        if self._folds_too_much(parts):
            self.omit_index(index, ", except with the same case: lowercase() equates more letters")
            parts = [part._replace(is_folded=False) for part in parts]
            index = index._replace(parts=tuple(quoted(x.field.column.name) for x in parts))
        tested = sql.tested_column(sql.tokenize(index.condition), "is not null")
        if index.condition and all(self.find(tested) is not part.field for part in parts):
            self.partial_indexes.append(index)
        elif {part.of("") for part in parts} != {part.name for part in self.key}:
            self.properties.append(f"unique({', '.join(part.of('') for part in parts)})")

    def _folds_too_much(self, parts: Sequence[IndexPart]) -> bool:
        """Return whether rows differ only in a case that SQL may not know, as in É and é."""
        if not any(part.is_folded for part in parts):
            return False
        positions = [[*self.table.columns].index(part.field.column.name) for part in parts]
        seen: dict[str, list[bytes]] = {}
        with closing(self._database.rows(self.table, field_types.SAMPLE_ROWS)) as rows:
            for row in rows:
                if None not in (cells := [row[position] for position in positions]):
                    pairs = zip(parts, map(str, cells), strict=True)
                    folded = [text.lower() if part.is_folded else text for part, text in pairs]
                    in_ascii = [str(cell).encode().lower() for cell in cells]
                    if seen.setdefault(repr(folded), in_ascii) != in_ascii:
                        return True
        return False

    def _add_test(self, check: Check, test: sql.Comparison) -> bool:
        """Express a comparison of a check, and return whether that is possible."""
        subject, other = self.find(check.column or test.left.column), test.right[0]
        if subject is None or subject.labels or any(side.function for side in test.right):
            return False
        if test.left.function:
            is_length = test.left.function in _LENGTHS and subject.type == "String"
            return is_length and _limit_length(subject, test.op, other.literal)
        if subject.type not in (*NUMBERS, *FORMATS, "String", "Bool"):
            return False
        if subject.type in ("String", "Bool") and test.op in _BOUNDS:  # collations differ
            return False
        if subject.column.has_other_equality or (subject.ignores_case and "::text" in check.sql):
            return False
        if not any(side.column for side in test.right):
            with suppress(TypeMismatch):
                values = [subject.value_of(side.literal) for side in test.right]
                self._compare(subject, test.op, list(dict.fromkeys(values)))
                return True
        second = self.find(other.column)
        if second is None or test.op == "in" or second.type != subject.type or second.labels:
            return False
        if subject.ignores_case or second.ignores_case or second.column.has_other_equality:
            return False
        self._add_check(f"row.{subject.name} {test.op} row.{second.name}", subject, second)
        return True

    def _compare(self, subject: Field, op: str, values: list[Value]) -> None:
        read, is_compared = f"row.{subject.name}", subject.column.name in self._linked
        if subject.ignores_case:
            read, is_compared, values = f"lowercase({read})", True, [x.lower() for x in values]
        if op in _BOUNDS and subject.type in NUMBERS:
            subject.constrain(_BOUNDS[op], values[0])
        elif (op, values) == ("!=", [""]):
            subject.constrain("min_length", 1)
        elif op == "in" and subject.type == "String" and not is_compared:
            subject.labels = values
        elif (op, subject.type, len(values)) != ("in", "Bool", 2):
            tests = (f"{read} {op.replace('in', '==')} {literal(x)}" for x in values)
            self._add_check(" || ".join(tests), subject)

    def _add_check(self, condition: str, *fields: Field) -> None:
        absent = [f"row.{own.name} == ()" for own in fields if own.column.nullable]
        name = re.sub(r"\brow\.", "", condition)
        self.add_rule(name, f"row in {self.table.slot}", " || ".join([*absent, condition]))
        self._linked.update(own.column.name for own in fields)

    def add_foreign_key(self, key: ForeignKey, models: Mapping[str, SlotModel]) -> None:
        """Express a foreign key, once all tables have their models."""
        parent, columns = models[key.table], ", ".join(key.columns)
        own = dict(zip(key.referenced, (self.fields[name] for name in key.columns), strict=True))
        first, referenced = self.fields[key.columns[0]], parent.fields[key.referenced[0]]
        is_key = own.keys() == {part.column.name for part in parent.key}
        uniques = f"unique({referenced.name})", f"unique(lowercase({referenced.name}))"
        is_unique = len(own) == 1 and any(unique in parent.properties for unique in uniques)
        is_unique &= not referenced.labels
        is_alike = all(x.type == parent.fields[name].type in _KEY_TYPES for name, x in own.items())
        omit, subject = self.table.omit, f"the foreign key to {key.table}"
        if not (is_alike and (is_key or is_unique)):
            omit(Impact.CONSTRAINT, columns, f"{subject}, because of its type")
            return
        compared = [x.column for x in (*own.values(), *(parent.fields[name] for name in own))]
        if any(column.ignores_case or column.has_other_equality for column in compared):
            if not self._database.holds_exactly(self.table, key):
                remedy = "give them the spelling of the rows that they refer to, and start again"
                omit(Impact.CONSTRAINT, columns, f"{subject}: some values differ in case; {remedy}")
                return
            omit(Impact.BEHAVIOUR, columns, f"references to {key.table} in another case")
        if not is_key:
            parent.properties.append(uniques[0])
        action = _ACTIONS.get(key.on_delete)
        cannot_clear = key.on_delete == "set null" and not first.column.nullable
        if action is None or cannot_clear or (action and len(own) > 1):
            rejected = f"ON DELETE {key.on_delete.upper()}; such a delete is rejected"
            omit(Impact.BEHAVIOUR, columns, rejected)
            action = ""
        if len(own) > 1:
            parts = ", ".join(f"row.{own[part.column.name].name}" for part in parent.key)
            self._add_check(f"{parent.table.slot}.has(({parts}))", *own.values())
        else:
            target = parent.table.slot if is_key else f"{parent.table.slot}.{referenced.name}"
            self.properties.append(f"references({first.name} -> {target}{action})")


def _limit_length(subject: Field, op: str, length: str) -> bool:
    if not length.isdecimal() or op in ("!=", "in"):
        return False
    if op[0] != "<":
        subject.constrain("min_length", int(length) + (op == ">"))
    if op[0] != ">":
        subject.constrain("max_length", int(length) - (op == "<"))
    return True
