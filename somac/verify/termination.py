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
from ..resolve import resolve
from ..resolve.bodies import Body, handler_bodies
from ..resolve.call_syntax import calls
from .callgraph import CallEdge, CallGraph
from .kripke import Kripke, components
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
        self.program = program

    @cached_property
    def graph(self) -> CallGraph:
        return CallGraph(self.program)

    @cached_property
    def recursive(self) -> set[int]:
        """The directly or mutually recursive bodies that have no termination proof."""
        unproven: set[int] = set()
        for circle in _cycles(self.graph):
            if not _decreases(self.graph.pieces, circle):
                unproven |= {call.caller for call in circle}
        return unproven

    @cached_property
    def _loops(self) -> list[list[str]]:
        """For each body, the reasons why its own code may not terminate."""
        written = resolve(self.program).written
        return [list(_loops(written(piece.root))) for piece in self.graph.pieces]

    def checks(self, cell: n.Cell) -> Iterator[CheckResult]:
        """Yield one pass for all handlers of a cell, or one warning per possible problem."""
        handlers = handler_bodies(cell)
        doubts = [
            f"handler `{piece.name}`: {reason}"
            for at, piece in enumerate(self.graph.pieces)
            if piece.cell is cell
            for reason in [*self._loops[at], *([RECURSION] if at in self.recursive else [])]
        ]
        doubts = doubts or list(self._inconclusive_callees(cell))
        if doubts:
            for doubt in doubts:  # `for` is only an advisory, since every list is finite.
                yield (advisory if doubt.endswith(FOR) else warned)(doubt)
        elif handlers:
            text = f"termination: all {len(handlers)} handlers structurally terminate"
            yield passed(text, CheckSubject("every handler ends"))

    def _inconclusive_callees(self, cell: n.Cell) -> Iterator[str]:
        """Report the cell's bodies that call a possibly non-terminating body of another cell."""
        pieces = self.graph.pieces
        for at, piece in enumerate(pieces):
            if piece.cell is cell:
                for other in self.graph.called_from(at):
                    found = pieces[other]
                    if other in self.recursive or self._loops[other]:
                        name = f"{found.cell.name}.{found.name}"
                        yield f"handler `{piece.name}`: calls `{name}`, {UNSURE}"
                        break


def _cycles(graph: CallGraph) -> Iterator[list[CallEdge]]:
    """Yield the calls within each recursive component of the call graph."""
    size = len(graph.pieces)
    if not size:
        return
    successors: list[list[int]] = [[] for _ in range(size)]
    for call in graph.calls:
        successors[call.caller].append(call.callee)
    kripke = Kripke([piece.name for piece in graph.pieces], successors)
    component_of = [0] * size
    for number, component in enumerate(components(kripke, bytearray(b"\x01" * size))):
        for at in component:
            component_of[at] = number
    circles: dict[int, list[CallEdge]] = {}
    for call in graph.calls:
        if component_of[call.caller] == component_of[call.callee]:
            circles.setdefault(component_of[call.caller], []).append(call)
    yield from circles.values()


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


def _decreases(pieces: Sequence[Body], circle: list[CallEdge]) -> bool:
    """Return whether a cycle has a base case and its arguments decrease lexicographically."""
    callers = {call.caller for call in circle}
    if not any(_has_base_case(pieces[at]) for at in callers):
        return False
    fixed = {at: _unchanged_params(pieces[at]) for at in callers}
    left = list(circle)
    while left:
        width = min(len(pieces[call.caller].params) for call in left)
        steps = [
            [_step(call, position, fixed[call.caller]) for call in left]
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


def _unchanged_params(piece: Body) -> list[str]:
    """Return the parameter names by position, with "" for each one that the body rebinds."""
    bound: set[str] = set()
    for node in walk(piece.root):
        if isinstance(node, n.Let | n.Assign | n.For | n.Binding):
            bound.add(node.name)
        elif isinstance(node, n.Lambda):
            bound.add(node.param)
        elif isinstance(node, n.PrefixPattern):
            bound.add(node.rest)
    return ["" if name in bound else name for name in piece.params]


def _has_base_case(piece: Body) -> bool:
    """Return whether a body has conditional code, so that a recursive call may be skipped."""
    for node in walk(piece.root):
        if isinstance(node, n.If | n.IfExpr | n.Match | n.Require | n.Ensure | n.For | n.Lambda):
            return True
        if isinstance(node, n.Binary) and node.op in ("&&", "||", "??"):
            return True
    return False
