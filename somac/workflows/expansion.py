"""Replaces the workflows of a program by the sections that they are lowered to."""

from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.program import Program, sections
from ..frontend.source import Span
from ..resolve.code.name_resolution import resolve
from ..typecheck.program_types import infer_workflows
from .conditions import check_conditions
from .control_flow import head_of
from .encryption import stored_secret
from .errors import MISPLACED, InvalidWorkflow
from .layout import Layout
from .lowering import WorkflowLowering
from .run_access import cancellations, may_precede_row, with_cancellations
from .sequential import read_sequentially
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
    cancelling = set[Span]()
    for cell, reading in zip(program.live, sequential.live, strict=True):
        for flow, read in zip(*(sections(x, n.Workflow) for x in (cell, reading)), strict=True):
            try:
                _reject(problems_of(resolution, cell, flow))
                types = infer_workflows(sequential)
                (body,) = (x for x in types.signatures.graph.bodies if x.handler is read)
                check_conditions(sequential, body, flow)
                layout = Layout(resolution, cell, flow, StoredVariables(types, body))
                is_early = bool(layout.kept) and may_precede_row(
                    sequential, body, layout.kept, flow
                )
                cancelling |= (own := cancellations(sequential, body))
                secret = stored_secret(sequential, body, layout.fields)
                lowered[id(flow)] = WorkflowLowering(layout, is_early, bool(own), secret)
                _reject(migration_problems(layout, lowered[id(flow)].summary().spec.ends))
            except InvalidWorkflow as invalid:
                errors.append(_error(*invalid.args))
    if errors or not lowered:
        return program, errors

    def expanded(cell: n.Cell) -> n.Cell:
        """Put the workflows last, so that a cell's own machine stays its first."""
        kept = (section for section in cell.sections if id(section) not in lowered)
        added = (*lowered[id(flow)].sections for flow in sections(cell, n.Workflow))
        return with_cancellations(replace(cell, sections=(*kept, *added)), cancelling)

    cells = (*map(expanded, program.cells), *(flow.record for flow in lowered.values()))
    summaries = tuple(flow.summary() for flow in lowered.values())
    return replace(program.with_cells(cells), workflows=summaries, sequential=sequential), []


def _reject(problems: Problems) -> None:
    for problem in problems:
        raise InvalidWorkflow(MISPLACED, *problem)


def _error(code: str, message: str, node: n.Node, fix: str) -> Diagnostic:
    span = head_of(node) if isinstance(node, n.Workflow | n.Step | n.Undo) else node.span
    return Diagnostic(code, Severity.ERROR, message, span, fix=fix)
