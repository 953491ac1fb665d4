"""Describes each write by the fields that it changes.

notes.set(id, { ...notes[id], draft: false })      an update of `draft`
notes.set(next_id(), { owner: req.user })          an insertion, whose `draft` has its default
"""

from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from ...flow import values as v
from ...flow.trace import Step, Trace, all_hold
from ...flow.typed_values import default_value
from ...flow.values import Row, Value
from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import VALUE, fields_of
from ...frontend.program import Program
from .operations import NEW_KEY, STATE

DEFAULT = v.apply("its default")
"""What a write stores in a field that it omits. The default itself is recorded with its slot."""


class Operation(Enum):
    INSERT = "insert"  # under a new key
    REPLACE = "replace"  # any row that has the key, or none
    UPDATE = "update"
    DELETE = "delete"


class Write(NamedTuple):
    """A write of a `row`, with the new value of each field that it may change, by its path."""

    step: Step
    row: Row
    operation: Operation
    fields: dict[str, Value]

    @property
    def target(self) -> Value:
        """Which row is written, how and when."""
        name = f"{self.operation.value} {self.row.name}"
        return v.apply(name, self.row.key, all_hold(self.step.path))

    def change(self, path: str) -> Value:
        return v.apply(f"{path}:", self.target, self.fields[path])


def writes_in(program: Program, trace: Trace) -> list[Write]:
    return [_write(program, step, step.row) for step in trace.steps if step.row]


def _write(program: Program, step: Step, row: Row) -> Write:
    if step.operations == ("delete",):
        return Write(step, row, Operation.DELETE, {})
    if step.operations == ("update",):
        return Write(step, row, Operation.UPDATE, {STATE: v.field(row.value, STATE)})
    fields = {
        path: _stored(program, row.value, path, params)
        for path, params in stored_fields(program, row.slot)
    }
    changed = {path: part for path, part in fields.items() if not _is_kept(row, path, part)}
    if len(changed) < len(fields):
        # An update stores the same after the default has changed, if it names the value.
        return Write(step, row, Operation.UPDATE, with_defaults(program, row, changed))
    return Write(step, row, Operation.INSERT if is_new(row.key) else Operation.REPLACE, fields)


def stored_fields(program: Program, slot: n.Slot) -> Iterator[tuple[str, tuple[n.Param, ...]]]:
    """Yield the path of each field of a slot's rows that is no record, with the fields on it."""
    pending = [(slot.type.args[-1] if slot.type.args else slot.type, tuple[n.Param, ...]())]
    for declared, params in pending:  # grows during iteration
        record = program.records.get(declared.name)
        if record is None or any(param.type.name == declared.name for param in params[:-1]):
            yield ".".join(param.name for param in params) or VALUE, params
        else:
            pending += ((field.type, (*params, field)) for field in record.fields)


def with_defaults(program: Program, row: Row, fields: dict[str, Value]) -> dict[str, Value]:
    """Return some fields of a written row, with the actual value in place of each `DEFAULT`."""
    values = dict(fields)
    for path, params in stored_fields(program, row.slot):
        if fields.get(path) is DEFAULT:
            value = row.value
            for param in params:
                if value.fields is not None and param.name not in value.fields:
                    value = default_value(program, param)
                    break
                value = v.field(value, param.name)
            values[path] = value
    return values


def _stored(program: Program, value: Value, path: str, params: tuple[n.Param, ...]) -> Value:
    for name in fields_of(path) or ():
        if value.fields is not None and name not in value.fields:
            return DEFAULT
        value = v.field(value, name)
    has_default = bool(params) and params[-1].may_be_missing and not value.uses
    is_default = has_default and value.digest == default_value(program, params[-1]).digest
    return DEFAULT if is_default else value


def _is_kept(row: Row, path: str, value: Value) -> bool:
    """Return whether a value is that field of the row that the write replaces."""
    if value.operator != f".{path.rpartition('.')[2]}":
        return False
    return any(x.row and x.field == path and is_same_row(x.row, row) for x in value.shows)


def is_same_row(source: Row, target: Row) -> bool:
    """Return whether a row is stored again, also under a key that is made of its fields."""
    if source.slot is not target.slot:
        return False
    origins = target.key.shows
    is_from_row = bool(origins) and all(origin.row is source for origin in origins)
    names = {origin.field for origin in origins}
    is_own_key = is_from_row and (names <= {"id", "_key"} or target.key.operator == "list")
    return is_own_key or source.key.digest == target.key.digest


def is_new(value: Value) -> bool:
    """Return whether a value contains a new id or a random one, and so refers to no row yet."""
    if value.operator == NEW_KEY or any(isinstance(origin, v.Draw) for origin in value.uses):
        return value.operator != "if"
    return value.operator in ("list", "to_string") and any(map(is_new, value.operands))
