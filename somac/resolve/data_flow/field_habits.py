"""Finds what handlers always do to the fields of a row, so that an operator's edit does it too.

    tickets.set(ticket.id, ticket)                    `id` is the key
    users.set(id, { email: lowercase(email) })        `email` is in lower case

Writes that copy a field say nothing about it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from somart.core.model.stored_types import NORMALIZERS, WHOLE_KEY

from ...frontend import nodes as n
from ...frontend.program import Program, sections
from ..code.bodies import Body
from ..code.call_syntax import written_fields
from ..code.effects import Operation, effects_of
from ..stored.stored_names import stored_names
from .rule_aggregates import definition


def field_habits(program: Program) -> dict[str, dict[str, dict[str, object]]]:
    """Return the `key_fields` and the `normalized_fields` of `StorageFacts`."""
    keys, normalized = {}, {}
    for cell in program.live:
        for slot in (slot for memory in sections(cell, n.Memory) for slot in memory.slots):
            operations = effects_of(program).on_slot(slot)
            writes = [
                x for x in operations if x.name == "set" and x.args[1:] and not x.body.is_test
            ]
            table = stored_names(program).of(cell, slot)
            keys[table] = _key_fields(program, writes)
            normalized[table] = dict(_normalized_fields(program, writes))
    facts = {"key_fields": keys, "normalized_fields": normalized}
    return {name: {table: x for table, x in tables.items() if x} for name, tables in facts.items()}


def _key_fields(program: Program, writes: list[Operation]) -> dict[str, object]:
    """Return the position in the key of each field that some write takes from it, and none else."""
    positions: dict[str, object] = {}
    others: set[str] = set()
    for write in writes:
        own = dict(_fields_from_key(program, write))
        positions |= own
        others |= _new_fields(program, write).keys() - own.keys()
    return {name: position for name, position in positions.items() if name not in others}


def _fields_from_key(program: Program, write: Operation) -> Iterator[tuple[str, int]]:
    key, row = write.args
    parts = {WHOLE_KEY: key}
    if isinstance(key, n.ListLit) and key.is_tuple:
        parts = dict(enumerate(key.items))
    fields = _fields(program, write.body, row)
    for position, part in parts.items():
        if isinstance(part, n.Name | n.Field):  # two calls may have different results
            yield from ((name, position) for name, value in fields.items() if value == part)
        base = row.base if isinstance(row, n.Update) else row  # as in `set(t.id, { ...t, done })`
        if isinstance(part, n.Field) and part.target == base:
            yield part.name, position


def _normalized_fields(program: Program, writes: list[Operation]) -> Iterator[tuple[str, object]]:
    applied: defaultdict[str, list[set[str]]] = defaultdict(list)
    for write in writes:
        for name, value in _new_fields(program, write).items():
            applied[name].append(set(_normalizers(program, write.body, value)))
    for name, each in applied.items():
        if always := set.intersection(*each):
            yield name, sorted(always)


def _normalizers(program: Program, body: Body, value: n.Expr) -> Iterator[str]:
    call = _definition(program, body, value)
    if isinstance(call, n.Call) and call.name in NORMALIZERS and len(call.args) == 1:
        yield call.name
        yield from _normalizers(program, body, call.args[0])


def _new_fields(program: Program, write: Operation) -> dict[str, n.Expr]:
    """Return the fields that a write states, other than copies such as `email: old.email`."""
    fields = _fields(program, write.body, write.args[1]).items()
    return {name: x for name, x in fields if not (isinstance(x, n.Field) and x.name == name)}


def _fields(program: Program, body: Body, row: n.Expr) -> dict[str, n.Expr]:
    """Return the fields that a row's literal states, also before and after a spread."""
    row = _definition(program, body, row)
    if isinstance(row, n.Merge):
        return {name: x for part in row.args for name, x in _fields(program, body, part).items()}
    inherited = _fields(program, body, row.base) if isinstance(row, n.Update) else {}
    return inherited | written_fields(row)


def _definition(program: Program, body: Body, value: n.Expr) -> n.Expr:
    let = definition(program, body, value) if isinstance(value, n.Name) else None
    return value if let is None else let.value
