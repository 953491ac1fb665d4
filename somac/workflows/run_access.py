"""Questions about the code around a workflow: what deletes its rows, starts it and cancels it.

    cancel flow(id)

becomes the call `_wf_flow__cancel(id)`.
"""

from somart.core.model.workflow_spec import generated_name

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program, slots_of
from ..frontend.source import Span
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.code.bodies import Body
from ..resolve.code.effects import effects_of
from ..resolve.code.jobs import job_calls
from .control_flow import up_to_boundaries


def may_lose_rows(program: Program, cell: n.Cell, name: str) -> bool:
    """Return whether the program can delete a row of a slot of the cell."""
    slot = slots_of(cell).get(name)
    if slot and slot_annotations(program, slot).removing_rows:
        return True
    if slot and any(getattr(node, "value", "") == "cascade" for node in walk(slot)):
        return True
    return any(
        node.target == n.Name(name) and node.name == "delete"
        for other in program.cells
        for node in walk(other)
        if isinstance(node, n.Method)
    )


def may_precede_row(program: Program, reading: Body, slot: str, flow: n.Workflow) -> bool:
    """Return whether a transaction may store a row of a slot after it has started a run."""
    effects = effects_of(program)
    graph = effects.graph
    starters = graph.reachable([reading], lambda body: (x.caller for x in graph.callers(body)))
    statements = tuple(x for x in flow.body.statements if not isinstance(x, n.Undo))
    first = {node.span for node in walk(up_to_boundaries(statements))}
    code = [(reading, [node for node in walk(reading.root) if node.span in first])]
    for edge in (*graph.callers(body) for body in starters):
        if not edge.caller.is_test:
            nodes = walk(edge.caller.root)
            code.append((edge.caller, [x for x in nodes if x.span.end > edge.node.span.end]))
    writes = (x for part in code for x in effects.within(*part) if x.effects & Effect.WRITE_SLOT)
    return any(x.slot and x.slot[1].name == slot and x.name != "delete" for x in writes)


def cancellations(program: Program, reading: Body) -> set[Span]:
    """Return the statements that cancel a run.

    If the program also starts the workflow with `later`, they cancel that job, as they always have.
    """
    calls = [x for x in job_calls(program) if x.callee and x.callee.root is reading.root]
    if not all(call.cancels for call in calls):
        return set()
    return {call.node.span for call in calls if call.node.args}


def with_cancellations(cell: n.Cell, statements: set[Span]) -> n.Cell:
    """Return a cell in which these `cancel` statements call their workflows' handlers."""

    def lowered(node: n.Node) -> n.Node:
        if not (isinstance(node, n.Cancel) and node.span in statements):
            return node
        owner, dot, flow = node.name.rpartition(".")
        call = n.Call(owner + dot + generated_name(flow, "cancel"), node.args[:1], span=node.span)
        return n.ExprStmt(call, span=node.span)

    return rewrite(cell, lowered) if statements else cell
