"""Reports the handlers and slots that several other cells define, so that source order decides."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ..context import CheckContext, diagnose


def check_ambiguous_names(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each use of a name that its own cell lacks and two others have."""
    program = context.program
    if all(len(found) < 2 for found in (*program.handlers.values(), *program.slots.values())):
        return
    for body in context.bodies:
        for name, node, owner in ambiguous_calls(context, body):
            fix = f"write `{owner.name}.{name}(…)`"
            yield _ambiguous(
                "handler", name, [c for c, _ in program.handlers_for(body.cell, name)], node, fix
            )
        for node in context.resolution.nodes(body):
            target = node.target if isinstance(node, (n.Field, n.Method)) else None
            found = None if target is None else context.resolution.slot(body, target)
            if not isinstance(target, n.Name) or found is None or found[0] is body.cell:
                continue
            cells = [cell for cell, _ in program.slots_for(body.cell, target.name)]
            if len(cells) > 1:
                fix = "rename one of the slots, or call a handler of its cell"
                fix = "write " + " or ".join(f"`{cell.name}.{target.name}`" for cell in cells)
                yield _ambiguous("slot", found[1].name, cells, node, fix)


def ambiguous_calls(context: CheckContext, body: Body) -> Iterator[tuple[str, n.Node, n.Cell]]:
    """Yield the name, the node and the cell that is reached today, for each ambiguous call."""
    resolution, nodes = context.resolution, context.resolution.nodes(body)
    used: list[tuple[str, n.Node]] = [
        (node.name, node) for node in calls(nodes) if resolution.callee(body, node)
    ]
    used += [(node.name, node) for node in nodes if isinstance(node, n.Later)]
    for name, node in used:
        found = context.program.handlers_for(body.cell, name)
        # A helper in another test cell is no candidate, unless it is the one that wins.
        rivals = [cell for cell, _ in found[1:] if cell.kind != "test"]
        if rivals and resolution.own_handler(body.cell, name) is None:
            yield name, node, found[0][0]


def _ambiguous(what: str, name: str, cells: list[n.Cell], node: n.Node, fix: str) -> Diagnostic:
    names = ", ".join(f"'{cell.name}'" for cell in cells)
    message = (
        f"{what} '{name}' is ambiguous: cells {names} define it, and source order decides which is"
        " used"
    )
    return diagnose("A349", message, node, fix)
