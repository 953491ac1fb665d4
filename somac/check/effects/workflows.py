"""Checks of lowered workflows, and the wording of other diagnostics about their code."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from somart.core.model.workflow_spec import digest_of_calls, in_steps, is_generated

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import LoweredWorkflow, Program, sections
from ...resolve.code.bodies import Body
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import job_calls
from ...resolve.code.name_resolution import resolve
from ..context import CheckContext, diagnose, error
from ..types.sum_types import states
from .compensation import check_compensation

_JOB_PARAMETER = re.compile(r"'_(\w+)_'")


def check_workflows(context: CheckContext) -> Iterator[Diagnostic]:
    """Report code that interferes with runs, and compensation that may go wrong."""
    program = context.program
    if not program.workflows:
        return
    for body in context.bodies:
        for node in foreign_transitions(program, body):
            fix = "write a row that the workflow waits for with `until`"
            yield error("E265", "other", "only a workflow can move its runs", node, fix)
    for node in (*walk(module) for module in program.modules):
        if isinstance(node, (n.Name, n.Call, n.Later, n.Handler)) and is_generated(node.name):
            yield error("E265", "other", "this name is reserved for workflows", node, "rename it")
    for flow in program.workflows:
        yield from check_compensation(context, flow)
        yield from _outdated_acceptance(flow)
    yield from _unnamed_forgets(context)
    yield from _cancelled_starts(program)


def _outdated_acceptance(flow: LoweredWorkflow) -> Iterator[Diagnostic]:
    """Report an `accepts` that has lapsed, since the oldest runs would be refused again."""
    for prop in flow.node.properties:
        if prop.name == "accepts" and not flow.spec.accepts_edit:
            message = f"the calls or `undo` blocks of '{flow.node.name}' have changed since this"
            current = f'accepts("{digest_of_calls(flow.spec.steps)}")'
            fix = f"if they suit all waiting runs, write `{current}`; if none is left, remove it"
            yield diagnose("A510", message, prop, fix)


def foreign_transitions(program: Program, body: Body) -> Iterator[n.Node]:
    """Yield the handwritten `transition` calls in a body that can only mean a run."""
    owner = resolve(program).machine_cell(body.cell)
    if owner is None or not (flows := program.workflows_of(owner)):
        return
    machines = sections(owner, n.Machine)
    own = {*states(machine) for machine in machines if machine.name not in flows}
    steps = {*states(machine) for machine in machines} - own
    for call in effects_of(program).own(body, Effect.TRANSITION):
        is_written = call.args[1:] and not getattr(call.node, "machine", "")
        if is_written and (not own or resolve(program).state(body, call.args[1]) in steps):
            yield call.node


def _unnamed_forgets(context: CheckContext) -> Iterator[Diagnostic]:
    for call in context.effects.in_bodies(context.bodies, Effect.FORGET):
        owner = context.resolution.machine_cell(call.body.cell)
        flows = context.program.workflows_of(owner) if owner else {}
        if owner and flows and sections(owner, n.Machine)[1:] and len(call.args) == 1:
            names = ", ".join(f"'{machine.name}'" for machine in sections(owner, n.Machine))
            fix = f'name what it should forget, as in `forget(id, "{next(iter(flows))}")`'
            yield diagnose("A486", f"this forgets the id in all of {names}", call.node, fix)


def _cancelled_starts(program: Program) -> Iterator[Diagnostic]:
    for call in job_calls(program):
        callee = call.callee
        if call.cancels and callee and callee.name in program.workflows_of(callee.cell):
            message = f"this cancels a pending `later {callee.name}`, but no run that has started"
            fix = "enqueue a handler that starts the run; `cancel` of the workflow then stops a run"
            yield diagnose("A489", message, call.node, fix)


def worded_in_steps(program: Program, diagnostics: Iterable[Diagnostic]) -> Iterator[Diagnostic]:
    """Yield diagnostics without generated names.

    The rules for what an author may have meant do not apply to generated code.
    """
    generated = program.generated_spans

    def worded(text: str) -> str:
        return _JOB_PARAMETER.sub(r"'\1'", in_steps(text))

    for diagnostic in diagnostics:
        is_invalid = diagnostic.code.startswith("E") or diagnostic.kind == "type"
        if not generated:
            yield diagnostic
        elif is_invalid or diagnostic.span not in generated:
            yield replace(
                diagnostic,
                message=worded(diagnostic.message),
                fix=diagnostic.fix and worded(diagnostic.fix),
                notes=tuple(map(worded, diagnostic.notes)),
            )
