"""Reports on termination, which the cost analysis decides (`plan/termination.py`)."""

from collections.abc import Iterator

from ....frontend import nodes as n
from ....frontend.program import Program
from ....plan.termination import FOR, open_repetitions
from ....resolve.code.bodies import handler_bodies
from ....resolve.code.callgraph import call_graph
from ..results.report import CheckResult, CheckSubject, advisory, passed, warned

UNSURE = "which may not terminate"


class TerminationChecker:
    """Termination checker for the cells of one program, which share a call graph."""

    def __init__(self, program: Program) -> None:
        self._graph = call_graph(program)
        self._bodies = [body for body in self._graph.bodies if not body.is_test]
        self._reasons = open_repetitions(program)

    def checks(self, cell: n.Cell) -> Iterator[CheckResult]:
        """Yield one pass for all handlers of a cell, or one warning per possible problem."""
        handlers = handler_bodies(cell)
        # Lowering copies a workflow's loop for each step.
        by_position: dict[object, CheckResult] = {}
        for body in (body for body in self._bodies if body.cell is cell):
            for reason, node in self._reasons[id(body.root)]:
                position = node.span if isinstance(node, n.While) else len(by_position)
                result = advisory if reason == FOR else warned  # Every list is finite.
                by_position.setdefault(position, result(f"handler `{body.name}`: {reason}"))
        problems = list(by_position.values() or map(warned, self._inconclusive_callees(cell)))
        if problems:
            yield from problems
        elif handlers:
            text = f"termination: all {len(handlers)} handlers structurally terminate"
            yield passed(text, CheckSubject("all handlers terminate"))

    def _inconclusive_callees(self, cell: n.Cell) -> Iterator[str]:
        """Report the cell's bodies that call a possibly non-terminating body of another cell."""
        suspects = [body for body in self._bodies if self._reasons[id(body.root)]]
        if not suspects:
            return
        for body in self._bodies:
            if body.cell is cell:
                reached = {id(one.root) for one in self._graph.reachable([body])}
                if found := next((one for one in suspects if id(one.root) in reached), None):
                    yield f"handler `{body.name}`: calls `{found.cell.name}.{found.name}`, {UNSURE}"
