"""Guesses which field of a slot's rows repeats their key. A wrong guess only costs time."""

from ..frontend import nodes as n
from ..resolve.code.name_resolution import FoundSlot
from .code import Code


def key_field(code: Code, slot: FoundSlot) -> str:
    """Return "id" if the program stores rows as in `articles.set(a.id, a)`, or else ""."""
    declarations, names = code.types.declarations, set[str]()
    key = declarations.slot_key(slot[1])
    row = declarations.fields(declarations.type(slot[1].type).element) or {}
    for operation in code.effects.on_slot(slot[1]):
        match operation.args:
            case n.Field(record, name), _ if operation.name == "set":
                fields = declarations.fields(code.types.of(record).present) or {"": key}
                names.add(name if fields.keys() <= row.keys() else "")
    name = names.pop() if len(names) == 1 else ""
    is_text = key.kind in ("Int", "String") and not key.is_time
    return name if name in row and is_text and row[name].kind == key.kind else ""
