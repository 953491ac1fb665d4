"""Structural termination checking of handlers.

A loop over a finite value terminates. Mutually recursive handlers terminate if the arguments
decrease lexicographically on every call, where only `param - k` with a positive literal k counts as
smaller. A cycle without a base case is rejected even then. So is a cycle through a guard, effect or
invariant, which has no arguments. Lower bounds are not checked; a run that misses its base case
ends at the recursion limit.

A lambda sees only what was defined before it, so it can call itself only if it is passed to itself,
as in `let f = g => { g(g) }  f(f)`. A lambda that passes a function to its own parameter is
therefore rejected.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import Program
from ..resolve.bodies import Body, handler_bodies
from ..resolve.call_syntax import calls
from ..resolve.callgraph import CallEdge, call_graph
from .report import CheckResult, CheckSubject, advisory, passed, warned

FOR = "for-loop with unbounded iterator (add [loop_bound(N)] or use range(0, N) with literal N)"
WHILE = (
    "while-loop without provable termination bound (consider replacing with a bounded for-loop or"
    " adding a max-iteration guard)"
)
RECURSION = "recursive call without provable decreasing argument"
UNSURE = "which may not terminate"


class TerminationChecker:
    """Termination checker for the cells of one program, which share a call graph."""

    def __init__(self, program: Program) -> None:
        self._graph = call_graph(program)
        self._bodies = [body for body in self._graph.bodies if not body.is_test]

    @cached_property
    def _reasons(self) -> dict[int, list[str]]:
        """The reasons why a body's own loops or recursion may not terminate, by id of its root."""
        graph = self._graph
        found = {id(b.root): list(_loops(graph.resolution.written(b.root))) for b in self._bodies}
        for component in graph.components():
            roots = {id(body.root) for body in component}
            cycle = [e for b in component for e in graph.steps(b) if id(e.callee.root) in roots]
            if cycle and not _decreases(component, cycle):
                for root in roots:
                    found[root].append(RECURSION)
        return found

    def checks(self, cell: n.Cell) -> Iterator[CheckResult]:
        """Yield one pass for all handlers of a cell, or one warning per possible problem."""
        handlers = handler_bodies(cell)
        problems = [
            f"handler `{body.name}`: {reason}"
            for body in self._bodies
            if body.cell is cell
            for reason in self._reasons[id(body.root)]
        ]
        problems = problems or list(self._inconclusive_callees(cell))
        if problems:
            for problem in problems:  # `for` is only an advisory, since every list is finite.
                yield (advisory if problem.endswith(FOR) else warned)(problem)
        elif handlers:
            text = f"termination: all {len(handlers)} handlers structurally terminate"
            yield passed(text, CheckSubject("all handlers terminate"))

    def _inconclusive_callees(self, cell: n.Cell) -> Iterator[str]:
        """Report the cell's bodies that call a possibly non-terminating body of another cell."""
        suspects = [body for body in self._bodies if self._reasons[id(body.root)]]
        for body in self._bodies if suspects else ():
            if body.cell is cell:
                reached = {id(one.root) for one in self._graph.reachable([body])}
                if found := next((one for one in suspects if id(one.root) in reached), None):
                    yield f"handler `{body.name}`: calls `{found.cell.name}.{found.name}`, {UNSURE}"


def _loops(nodes: Sequence[n.Node]) -> Iterator[str]:
    for node in nodes:
        if isinstance(node, n.While):
            yield WHILE
        elif isinstance(node, n.For) and node.loop_bound is None:
            finite = isinstance(node.iterable, n.Name | n.Field | n.Method | n.Call)
            if not finite:
                yield FOR
    if _passes_functions(nodes):
        yield RECURSION


def _passes_functions(nodes: Sequence[n.Node]) -> bool:
    """Return whether a lambda calls a function parameter with a function as an argument."""
    lambdas = [node for node in nodes if isinstance(node, n.Lambda)]
    if not lambdas:
        return False
    called = {name for name, _, _ in calls(nodes)}
    bound = [node for node in nodes if isinstance(node, n.Let | n.Assign)]
    functions = called | {node.name for node in bound if isinstance(node.value, n.Lambda)}
    given = {node.param for node in lambdas} & called
    return any(
        isinstance(part, n.Name) and part.name in functions
        for node in lambdas
        for name, args, _ in calls(walk(node.body))
        if name in given
        for arg in args
        for part in walk(arg)
    )


def _decreases(bodies: Sequence[Body], cycle: list[CallEdge]) -> bool:
    """Return whether a cycle has a base case and its arguments decrease lexicographically."""
    if not any(map(_has_base_case, bodies)):
        return False
    fixed = {id(body.root): _unchanged_params(body) for body in bodies}
    left = list(cycle)
    while left:
        width = min(len(call.caller.params) for call in left)
        steps = [
            [_step(call, position, fixed[id(call.caller.root)]) for call in left]
            for position in range(width)
        ]
        best = next((s for s in steps if -1 in s and 1 not in s), None)
        if best is None:
            return False
        left = [call for call, step in zip(left, best, strict=True) if step == 0]
    return True


def _step(call: CallEdge, position: int, params: list[str]) -> int:
    """Return -1 if the argument is the parameter minus a positive literal, 0 if it is the parameter
    itself, or else 1.
    """
    if position >= len(call.args) or not params[position]:
        return 1
    arg, name = call.args[position], params[position]
    if isinstance(arg, n.Name) and arg.name == name:
        return 0
    if isinstance(arg, n.Binary) and arg.op == "-" and isinstance(arg.left, n.Name):
        smaller = isinstance(arg.right, n.Int) and arg.right.value > 0
        return -1 if arg.left.name == name and smaller else 1
    return 1


def _unchanged_params(body: Body) -> list[str]:
    """Return the parameter names by position, with "" for each one that the body rebinds."""
    bound: set[str] = set()
    for node in walk(body.root):
        if isinstance(node, n.Let | n.Assign | n.For | n.Binding):
            bound.add(node.name)
        elif isinstance(node, n.Lambda):
            bound.add(node.param)
        elif isinstance(node, n.PrefixPattern):
            bound.add(node.rest)
    return ["" if name in bound else name for name in body.params]


def _has_base_case(body: Body) -> bool:
    """Return whether a body has conditional code, so that a recursive call may be skipped."""
    for node in walk(body.root):
        if isinstance(node, n.If | n.IfExpr | n.Match | n.Require | n.Ensure | n.For | n.Lambda):
            return True
        if isinstance(node, n.Binary) and node.op in ("&&", "||", "??"):
            return True
    return False
