"""The table of slot operations, shared by all compiler passes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class SlotOperation(NamedTuple):
    """An operation `slot.NAME(…)`.

    `name` is the runtime's canonical name among the aliases. `missing` is the error message for a
    call with fewer than `arguments` arguments.
    """

    name: str
    arguments: int = 0
    writes: bool = False
    result: str | None = None
    missing: str = ""


_GET = SlotOperation("get", 1, missing="get() requires a key argument")
_SET = SlotOperation("set", 2, True, "Unit", "set() requires key and value arguments")
_DELETE = SlotOperation("delete", 1, True, "Bool", "delete() requires a key argument")
_HAS = SlotOperation("has", 1, False, "Bool", "has() requires a key argument")
_APPEND = SlotOperation("append", 1, True, "Unit", "append() requires a value argument")
_LEN = SlotOperation("len", result="Nat")
_LIST = SlotOperation("list", result="List")

OPERATIONS: dict[str, SlotOperation] = {
    **dict.fromkeys(("len", "size", "count"), _LEN),
    "keys": SlotOperation("keys", result="List"),
    "values": SlotOperation("values", result="List"),
    **dict.fromkeys(("list", "all", "entries"), _LIST),
    "get": _GET,
    **dict.fromkeys(("delete", "remove"), _DELETE),
    **dict.fromkeys(("has", "contains"), _HAS),
    **dict.fromkeys(("append", "push"), _APPEND),
    **dict.fromkeys(("set", "put"), _SET),
    "backend": SlotOperation("backend", result="String"),
}
WRITES = frozenset(name for name, operation in OPERATIONS.items() if operation.writes)


class SlotKind(NamedTuple):
    """What a slot's declared type offers. Every slot stores both keyed rows and a log."""

    name: str
    adds: str
    """The operation that fills it."""
    misfits: Mapping[str, str]
    """The operations that use the other of the two stores, each with what to write instead."""


_AS_MAP = "declare `{slot}` as a Map, whose rows can be changed and deleted by key"
MAP_SLOT = SlotKind("Map", "set", {"append": "write `{slot}.set(key, value)`, or declare a List"})
LIST_SLOT = SlotKind(
    "List",
    "append",
    {
        "values": "write `{slot}.list`",
        "keys": "write `range(0, {slot}.len)`",
        "get": "write `{slot}[index]`",
        "has": "write `contains({slot}.list, value)` or `index < {slot}.len`",
        "set": _AS_MAP,
        "delete": _AS_MAP,
    },
)


def slot_kind(type_name: str) -> SlotKind:
    """Return the kind of a slot whose declared type has this name."""
    return LIST_SLOT if type_name in ("List", "Log") else MAP_SLOT


def canonical_name(written: str) -> str:
    """Return the operation that an alias such as `put` stands for, or else the name itself."""
    return OPERATIONS[written].name if written in OPERATIONS else written


HIDDEN_FIELDS = frozenset({"keys", "values", "length", "len", "size"})
"""Built-in properties of Maps, which shadow entries of the same name."""
