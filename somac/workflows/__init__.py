"""Lowers workflows to state machines, slots and jobs (design/workflow-engine.md)."""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program

_SYNTAX = (n.Workflow, n.Step, n.Undo, n.End, n.RunConversion)


def with_workflows_lowered(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return a program without other sugar as one without workflows, and the errors."""
    if not any(isinstance(node, _SYNTAX) for cell in program.cells for node in walk(cell)):
        return program, []
    from .expansion import expand  # most programs start without it

    return expand(program)
