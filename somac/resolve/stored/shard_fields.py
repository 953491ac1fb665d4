"""Finds the rules which say that a field of a sharded slot's rows is their shard key.

    rule "…" [proved] for (key, note) in notes { key == (note.org, note.id) }   →   notes, "org"

A query that fixes such a field reads only one database (design/postgres.md).
"""

from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.program import bare_name, sections, slots_of
from ..annotations.scale_settings import shards_of


class ShardField(NamedTuple):
    slot: str
    name: str


def shard_fields(cell: n.Cell, slot: n.Slot) -> list[str]:
    """Return the fields of a slot's rows that equal the first component of their keys."""
    fields = (shard_field(cell, rule) for rule in sections(cell, n.DataRule))
    return [field.name for field in fields if field and field.slot == slot.name]


def shard_field(cell: n.Cell, rule: n.DataRule) -> ShardField | None:
    """Return what a rule says of a shard key. It has the form that `row_rules.py` gives it."""
    is_promised = rule.enforced or "proved" in rule.annotations
    if rule.of_changes or "unchecked" in rule.annotations or not is_promised:
        return None
    match rule.value:
        case n.Call("all", (n.Field(n.Name() as source, "keys"), n.Lambda(key, n.Block() as body))):
            slot = slots_of(cell).get(bare_name(source.name))
        case _:
            return None
    if slot is None or slot.name not in shards_of(cell):
        return None
    if source.name not in (slot.name, f"{cell.name}.{slot.name}"):
        return None
    if tuple_key(slot)[:1] not in (("Int",), ("String",)):
        return None
    match body.statements:
        case n.Let(row, read), n.ExprStmt(n.Binary("||", absent, test)):
            is_own_row = read == n.Method(source, "get", (n.Name(key),))
            if is_own_row and absent == n.Binary("==", n.Name(row), n.Unit()):
                name = _uses_only(test, key, row) and _equal_field(test, key, row)
                return ShardField(slot.name, name) if name else None
    return None


def _uses_only(test: n.Node, *variables: str) -> bool:
    """Return whether a test reads no other row, so that each commit can check it for free."""
    return not any(
        isinstance(node, n.Call) or (isinstance(node, n.Name) and node.name not in variables)
        for node in walk(test)
    )


def _equal_field(test: n.Node, key: str, row: str) -> str:
    """Return the field that a test requires to equal `key[0]`, or ""."""
    match test:
        case n.Binary("&&", left, right):
            return _equal_field(left, key, row) or _equal_field(right, key, row)
        case n.Binary("==", left, right):
            return _compared_field(left, right, key, row) or _compared_field(right, left, key, row)
    return ""


def _compared_field(of_key: n.Node, of_row: n.Node, key: str, row: str) -> str:
    if of_key == n.Name(key) and isinstance(of_row, n.ListLit) and of_row.items:
        of_row = of_row.items[0]
    elif of_key != n.Method(n.Name(key), n.INDEX, (n.Int(0),)):
        return ""
    return of_row.name if isinstance(of_row, n.Field) and of_row.target == n.Name(row) else ""
