"""Finds the `undo` blocks that may miss an effect, or compensate one that was rolled back."""

from collections.abc import Iterator

from somart.core.model.workflow_spec import ALL, CALL, generated_name

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import LoweredWorkflow, sections
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.jobs import is_outside
from ...resolve.data_flow.rule_reads import rule_reads
from ...workflows.control_flow import Code, free_names, has_boundary, steps_in
from ..context import CheckContext, diagnose


def check_compensation(context: CheckContext, flow: LoweredWorkflow) -> Iterator[Diagnostic]:
    """Report the `undo` blocks of a workflow."""
    bodies = [x for x in context.bodies if x.cell.name == flow.cell and x.name in flow.names]
    undos = [node for node in walk(flow.node) if isinstance(node, n.Undo)]
    yield from _uncovered_outcomes(context, flow, undos)
    yield from _violations_above_undo(context, flow, bodies)
    for block in (node for node in walk(flow.node) if isinstance(node, n.Block)):
        yield from _failures_above_undo(block, undos)
    for undo in undos:
        yield from dict.fromkeys(_undone_twice(context, bodies, undo))


def _uncovered_outcomes(
    context: CheckContext, flow: LoweredWorkflow, undos: list[n.Undo]
) -> Iterator[Diagnostic]:
    """Report external calls whose compensation needs a result that may be lost."""
    undone = free_names(undos)
    outside = {body.name for body in context.bodies if is_outside(body)}
    for step, spec in zip(steps_in(flow.node), flow.spec.steps, strict=True):
        is_endless = any(isinstance(option.value, n.Forever) for option in step.options)
        is_handled = step.otherwise or (is_endless and not flow.is_cancellable)
        is_undone = step.result and step.result.name in undone
        if is_undone and not is_handled and spec.handlers["call"] in outside:
            message = f"if step '{step.name}' fails after taking effect, its `undo` does not run"
            fix = "add `else error { … }` and test `error.outcome_unknown`, or undo by id above it"
            yield diagnose("A268", message, step.value, fix)


def _changes(context: CheckContext, body: Body) -> Iterator[tuple[n.Node, n.Slot | None]]:
    """Yield the workflow's own nodes in a body, each with a slot that it writes.

    None stands for another change that a rollback reverts, such as a job.
    """
    for node in context.nodes(body.root):
        if node.span not in context.program.generated_spans:
            for change in context.effects.within(body, [node]):
                if change.effects & Effect.WRITE_DATA:
                    yield node, change.slot and change.slot[1]


def _undone_twice(context: CheckContext, bodies: list[Body], undo: n.Undo) -> Iterator[Diagnostic]:
    spans, read = {node.span for node in walk(undo)}, free_names([undo])
    for body in bodies:
        notes = (x for x in context.effects.own(body) if x.name == "run assign")
        if not (assigned := read & {literal_string(note.args[1]) or "" for note in notes}):
            continue
        undone = [slot for x in bodies for at, slot in _changes(context, x) if at.span in spans]
        for node, slot in _changes(context, body):
            if slot is None or slot in undone:
                message = (
                    f"a rejection rolls this back but keeps the new '{min(assigned)}',"
                    " so `undo` may revert it a second time"
                )
                yield diagnose("A487", message, node, "move it to a handler that a step calls")


def _failures_above_undo(block: n.Block, undos: list[n.Undo]) -> Iterator[Diagnostic]:
    """Report what may fail between a call and the `undo` or assignment that records it."""
    undone, step, failure = free_names(undos), None, None
    own: Code = block.statements
    for statement in own:
        is_recorded = isinstance(statement, n.Assign) and statement.name in undone
        if step and failure and (is_recorded or (statement in undos and steps_in(statement))):
            message = f"if this fails, no `undo` knows that step '{step.name}' has succeeded"
            yield diagnose("A488", message, failure, f"move it below line {statement.span.line}")
        if is_recorded or has_boundary(statement):
            is_call = isinstance(statement, n.Step) and statement.kind in (CALL, ALL)
            step, failure = statement if is_call else None, None
        elif step and not (step.result and step.result.name in free_names([statement])):
            # A test of the result says that the call has not succeeded.
            failure = failure or next(filter(_may_fail, walk(statement)), None)


def _may_fail(node: n.Node) -> bool:
    match node:
        case n.Binary("/" | "%", _, divisor) | n.Call("idiv", (_, divisor)):
            return not isinstance(divisor, n.Int | n.Float)
    return isinstance(node, n.Require | n.Ensure | n.Propagate)


def _violations_above_undo(
    context: CheckContext, flow: LoweredWorkflow, bodies: list[Body]
) -> Iterator[Diagnostic]:
    program, calls = context.program, (step for step in flow.spec.steps if step.callee)
    steps = {generated_name(flow.spec.name, "next_body", step.name): step for step in calls}
    for body in (body for body in bodies if body.name in steps):
        if all(operation.name != "run pass_undo" for operation in context.effects.own(body)):
            continue
        rules = (
            (cell, x) for cell in program.live for x in sections(cell, n.DataRule) if x.enforced
        )
        checked = {x.member.span for rule in rules for x in rule_reads(program, *rule).reads}
        for node, _ in (x for x in _changes(context, body) if x[1] and x[1].span in checked):
            message = "if a rule or a foreign key rejects this write, the next `undo` does not run"
            fix = f"put what undoes step '{steps[body.name].name}' above this write"
            yield diagnose("A488", message, node, fix)
            break
