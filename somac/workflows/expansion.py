"""Replaces the workflows of a program by the sections that they are lowered to."""

from __future__ import annotations

from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.program import Program, sections
from ..resolve.name_resolution import resolve
from ..typecheck import ProgramTypes, infer
from .control_flow import head_of
from .errors import MISPLACED, InvalidWorkflow
from .layout import Layout
from .lowering import WorkflowLowering
from .sequential import read_sequentially
from .signals import Signals, Watch, watches_of
from .stored_variables import StoredVariables
from .validation import Problems, migration_problems, problems_of, stray_parts


def expand(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Validate, type and lower each workflow. Return the program, and the errors."""
    errors = [
        _error(MISPLACED, *problem)
        for cell in program.all_cells
        for problem in stray_parts(cell, any(cell is live for live in program.live))
    ]
    resolution, sequential = resolve(program), read_sequentially(program)
    lowered: dict[int, WorkflowLowering] = {}
    watches: list[Watch] = []
    for cell, reading in zip(program.live, sequential.live, strict=True):
        for flow, read in zip(*(sections(x, n.Workflow) for x in (cell, reading)), strict=True):
            try:
                _reject(problems_of(resolution, cell, flow))
                watches += dict.fromkeys(watches_of(resolution, cell, flow))
                layout = Layout(resolution, cell, flow, _variables(infer(sequential), read))
                lowered[id(flow)] = WorkflowLowering(layout)
                _reject(migration_problems(layout, lowered[id(flow)].summary().spec.ends))
            except InvalidWorkflow as invalid:
                errors.append(_error(*invalid.args))
    if errors or not lowered:
        return program, errors

    def expanded(cell: n.Cell) -> n.Cell:
        """Put the workflows last, so that a cell's own machine stays its first."""
        kept = (section for section in cell.sections if id(section) not in lowered)
        added = (x for flow in sections(cell, n.Workflow) for x in lowered[id(flow)].sections)
        return replace(cell, sections=(*kept, *added))

    cells = (*map(expanded, program.cells), *(flow.record for flow in lowered.values()))
    summaries = tuple(flow.summary() for flow in lowered.values())
    program = replace(program.with_cells(cells), workflows=summaries, sequential=sequential)
    return program.with_cells(tuple(_signalling(program, cell, watches) for cell in cells)), []


def _variables(types: ProgramTypes, reading: n.Workflow) -> StoredVariables:
    (body,) = (body for body in types.signatures.graph.bodies if body.handler is reading)
    return StoredVariables(types, body)


def _signalling(program: Program, cell: n.Cell, watches: list[Watch]) -> n.Cell:
    signals = Signals(resolve(program), cell, watches)

    def rewritten(section: n.Section) -> n.Section:
        if isinstance(section, n.Interior):
            inner = (_signalling(program, child, watches) for child in section.cells)
            return replace(section, cells=tuple(inner))
        return signals.section(section)

    return replace(cell, sections=tuple(map(rewritten, cell.sections)))


def _reject(problems: Problems) -> None:
    for problem in problems:
        raise InvalidWorkflow(MISPLACED, *problem)


def _error(code: str, message: str, node: n.Node, fix: str) -> Diagnostic:
    span = head_of(node) if isinstance(node, n.Workflow | n.Step | n.Undo) else node.span
    return Diagnostic(code, Severity.ERROR, message, span, fix=fix)
