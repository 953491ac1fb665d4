"""Lowers workflows to state machines, slots and jobs (design/workflow-engine.md)."""

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program
lazy from .expansion import expand

_SYNTAX = (n.Workflow, n.Step, n.Undo, n.End, n.RunConversion)


def with_workflows_lowered(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return a program without other sugar as one without workflows, and the errors."""
    if not any(isinstance(node, _SYNTAX) for cell in program.cells for node in walk(cell)):
        return program, []
    return expand(program)
