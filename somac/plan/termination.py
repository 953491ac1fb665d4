"""Finds the loops and recursions that may not end, for the verdicts on cost and on termination.

A loop over a finite value terminates. Mutually recursive handlers terminate if the arguments
decrease lexicographically on every call, where only `param - k` with a positive literal k counts as
smaller. A cycle without a base case is rejected even then. So is a cycle through a guard, effect or
invariant, which has no arguments. Lower bounds are not checked; a run that misses its base case
ends at the recursion limit.

A lambda sees only what was defined before it, so it can call itself only if it is passed to itself,
as in `let f = g => { g(g) }  f(f)`. A lambda that passes a function to its own parameter is
therefore rejected.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import Program, per_program
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import calls
from ..resolve.code.callgraph import CallEdge, call_graph
from .workflow_loops import is_single_round

FOR = "for-loop with unbounded iterator (add [loop_bound(N)] or use range(0, N) with literal N)"
WHILE = (
    "while-loop without provable termination bound (consider replacing with a bounded for-loop or"
    " adding a max-iteration guard)"
)
RECURSION = "recursive call without provable decreasing argument"


class Repetition(NamedTuple):
    """A loop or a recursion that is not known to end."""

    reason: str
    node: n.Node


@per_program
def open_repetitions(program: Program) -> dict[int, list[Repetition]]:
    """Return each body's own repetitions that may not end, by the id of its root."""
    graph = call_graph(program)
    by_root = {
        id(body.root): list(_loops(program, body, graph.resolution.written(body.root)))
        for body in graph.bodies
    }
    for component in graph.components():
        roots = {id(body.root) for body in component}
        cycle = [e for b in component for e in graph.steps(b) if id(e.callee.root) in roots]
        if cycle and not _decreases(component, cycle):
            for body in component:
                by_root[id(body.root)].append(Repetition(RECURSION, body.root))
    return by_root


def _loops(program: Program, body: Body, nodes: Sequence[n.Node]) -> Iterator[Repetition]:
    for node in nodes:
        if isinstance(node, n.While) and not is_single_round(program, node):
            yield Repetition(WHILE, node)
    if _passes_functions(nodes):
        yield Repetition(RECURSION, body.root)


def _passes_functions(nodes: Sequence[n.Node]) -> bool:
    """Return whether a lambda calls a function parameter with a function as an argument."""
    lambdas = [node for node in nodes if isinstance(node, n.Lambda)]
    if not lambdas:
        return False
    called = {call.name for call in calls(nodes)}
    bound = [node for node in nodes if isinstance(node, (n.Let, n.Assign))]
    functions = called | {node.name for node in bound if isinstance(node.value, n.Lambda)}
    given = {node.param for node in lambdas} & called
    return any(
        isinstance(part, n.Name) and part.name in functions
        for node in lambdas
        for call in calls(walk(node.body))
        if call.name in given
        for arg in call.args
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
        if isinstance(node, n.If | n.Match | n.Require | n.Ensure | n.For | n.Lambda):
            return True
        if isinstance(node, n.Binary) and node.op in ("&&", "||", "??"):
            return True
    return False
