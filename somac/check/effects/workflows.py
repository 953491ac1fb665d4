"""Checks of lowered workflows, and the wording of other diagnostics about their code."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from somart.core.model.workflow_spec import in_steps, is_generated

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.builtins import Effect
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import LoweredWorkflow, Program, sections
from ...resolve.bodies import Body
from ...resolve.effects import effects_of
from ...resolve.jobs import is_outside
from ...resolve.name_resolution import resolve
from ...workflows.control_flow import free_names, steps_in
from ..context import CheckContext, advice, error
from ..types.sum_types import states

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
    for node in (node for module in program.modules for node in walk(module)):
        if isinstance(node, n.Name | n.Call | n.Later | n.Handler) and is_generated(node.name):
            yield error("E265", "other", "this name is reserved for workflows", node, "rename it")
    for flow in program.workflows:
        yield from _uncovered_outcomes(context, flow)


def foreign_transitions(program: Program, body: Body) -> Iterator[n.Node]:
    """Yield the handwritten `transition` calls in a body that can only mean a run."""
    owner = resolve(program).machine_cell(body.cell)
    if owner is None or not (flows := program.workflows_of(owner)):
        return
    machines = sections(owner, n.Machine)
    own = {state for machine in machines if machine.name not in flows for state in states(machine)}
    steps = {state for machine in machines for state in states(machine)} - own
    for call in effects_of(program).own(body, Effect.TRANSITION):
        is_written = call.args[1:] and not getattr(call.node, "machine", "")
        if is_written and (not own or resolve(program).state(body, call.args[1]) in steps):
            yield call.node


def _uncovered_outcomes(context: CheckContext, flow: LoweredWorkflow) -> Iterator[Diagnostic]:
    """Advise on external calls whose compensation needs a result that may be lost."""
    undone = free_names(node for node in walk(flow.node) if isinstance(node, n.Undo))
    outside = {body.name for body in context.bodies if is_outside(body)}
    for step, spec in zip(steps_in(flow.node), flow.spec.steps, strict=True):
        is_handled = step.otherwise or any(isinstance(x.value, n.Forever) for x in step.options)
        is_undone = step.result and step.result.name in undone
        if is_undone and not is_handled and spec.handlers["call"] in outside:
            message = f"if step '{step.name}' fails after taking effect, its `undo` does not run"
            fix = "add `else error { … }` and test `error.outcome_unknown`, or undo by id above it"
            yield advice("A268", message, step.value, fix)


def worded_in_steps(program: Program, diagnostics: Iterable[Diagnostic]) -> Iterator[Diagnostic]:
    """Yield diagnostics without generated names, and no advice on generated code."""
    generated = program.generated_spans

    def worded(text: str) -> str:
        return _JOB_PARAMETER.sub(r"'\1'", in_steps(text))

    for diagnostic in diagnostics:
        if not generated:
            yield diagnostic
        elif diagnostic.severity is Severity.ERROR or diagnostic.span not in generated:
            yield replace(
                diagnostic,
                message=worded(diagnostic.message),
                fix=diagnostic.fix and worded(diagnostic.fix),
                notes=tuple(map(worded, diagnostic.notes)),
            )


def as_released(
    program: Program, check: Callable[[Program], tuple[Diagnostic, ...]]
) -> tuple[Diagnostic, ...]:
    """Return the diagnostics of a program, without errors that only its steps used to hide.

    Released versions knew only the stored types after a step. What they accepted still compiles.
    """
    diagnostics = check(program)
    errors = [x for x in diagnostics if x.severity is Severity.ERROR]
    if not errors or not all(x.span and program.is_in_workflow(x.span) for x in errors):
        return diagnostics
    untyped = replace(program.with_cells(program.cells), sequential=None)
    if any(x.severity is Severity.ERROR for x in check(untyped)):
        return diagnostics
    return tuple(
        replace(x, code="A269", severity=Severity.WARNING, counted=False) if x in errors else x
        for x in diagnostics
    )
