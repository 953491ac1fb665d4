"""The table of slot operations, shared by all compiler passes."""

from collections.abc import Mapping
from typing import NamedTuple


class SlotOperation(NamedTuple):
    """An operation `slot.NAME(…)`.

    `missing` is the error message for a call with fewer than `arguments` arguments. A call may
    have `optional` more.
    """

    name: str
    arguments: int = 0
    writes: bool = False
    result: str | None = None
    missing: str = ""
    optional: int = 0

    @property
    def most_arguments(self) -> int:
        return self.arguments + self.optional


HISTORY = "history"
_OPERATIONS = (
    SlotOperation("len", result="Nat"),
    SlotOperation("keys", result="List"),
    SlotOperation("values", result="List"),
    SlotOperation("list", result="List"),
    SlotOperation("get", 1, missing="get() requires a key argument"),
    SlotOperation("delete", 1, True, "Bool", "delete() requires a key argument"),
    SlotOperation("has", 1, False, "Bool", "has() requires a key argument"),
    SlotOperation("append", 1, True, "Unit", "append() requires a value argument"),
    SlotOperation("set", 2, True, "Unit", "set() requires key and value arguments"),
    SlotOperation(HISTORY, 1, False, "List", "history() requires a key argument", optional=2),
    SlotOperation("backend", result="String"),
)
OPERATIONS = {operation.name: operation for operation in _OPERATIONS}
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


SIZE_FIELDS = frozenset({"length", "len", "size"})
"""How other languages measure a value. A Map without such an entry fails instead of giving `()`."""

HIDDEN_FIELDS = frozenset({"keys", "values", *SIZE_FIELDS})
"""The fields of a Map that are more than a lookup of the entry with their name."""
