"""Map operations on a List slot and the reverse, which do not see each other's data."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.catalogue.slot_operations import LIST_SLOT, slot_kind
from ...frontend.diagnostics import Diagnostic
from ...frontend.text_edits import Edit
from ..context import CheckContext
from .findings import trap


def check_slot_kinds(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the operations that do not fit a slot, if the program uses it in both ways."""
    uses = [
        (use.slot[1], use.name, use.node)
        for body in context.bodies
        for use in context.effects.own(body, Effect.READ_SLOT | Effect.WRITE_SLOT)
        if use.slot is not None and isinstance(use.node, n.Field | n.Method)
    ]
    used = {(id(slot), operation) for slot, operation, _ in uses}
    for slot, operation, node in uses:
        kind = slot_kind(slot.type.name)
        if operation not in kind.misfits or node.name not in node.span.text:
            continue
        has_rows, fix = (id(slot), "set") in used, kind.misfits[operation].format(slot=slot.name)
        written = f"`{slot.name}.{node.name}`"
        if kind is LIST_SLOT and ((id(slot), kind.adds) in used or not has_rows):
            message = f"{written} uses keyed rows, which are separate from this List's items"
            yield trap("A451", message, node, fix, *(() if has_rows else _edits(context, node)))
        elif kind is not LIST_SLOT and any((id(slot), name) in used for name in LIST_SLOT.misfits):
            message = f"{written} adds to a log, which `values`, `keys` and `get` do not read"
            yield trap("A451", message, node, fix)


def _edits(context: CheckContext, node: n.Field | n.Method) -> Iterator[Edit]:
    """Yield the edit that makes a read use the items, if it can mean only one thing."""
    if node.name == "values":
        yield Edit(node.target.span.end, node.span.end, ".list")
    if not (isinstance(node, n.Method) and len(node.args) == 1):
        return
    target, argument = node.target.span, node.args[0]
    if node.name == "get" and context.types.of(argument).kind == "Int":
        yield Edit(target.end, target.end, ".list")
