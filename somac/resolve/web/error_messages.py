"""Finds an error handler's searches in `error.message`, which rely on the runtime's own wording."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import has_trait
from ...frontend.program import Program, per_program
from ..annotations.routes import ERROR_HANDLER
from ..code.bodies import Body
from ..code.callgraph import call_graph
from ..code.name_resolution import resolve


@per_program
def searched_messages(program: Program) -> list[n.Field]:
    """Return each `.message` that the error handler or its helpers compare or take apart."""
    graph, resolution = call_graph(program), resolve(program)
    bodies = [x for x in graph.bodies if x.handler and ERROR_HANDLER in x.handler.annotations]
    for body in bodies:  # grows during iteration
        bodies += [callee for callee in graph.callees(body) if callee not in bodies]
    return [
        node
        for body in bodies
        for node in resolution.nodes(body)
        if isinstance(node, n.Field)
        and node.name == "message"
        and isinstance(node.target, n.Name)
        and node.target.name in body.params
        and _is_searched(program, body, node, set())
    ]


def _is_searched(program: Program, body: Body, value: n.Node, seen: set[int]) -> bool:
    if id(value) in seen:
        return False
    seen.add(id(value))
    if any(operand is value for operand in _searched_operands(program, body)):
        return True
    return any(_is_searched(program, *copy, seen) for copy in _copies(program, body, value))


def _searched_operands(program: Program, body: Body) -> Iterator[n.Node]:
    for node in resolve(program).nodes(body):
        match node:
            case n.Call(name, args) if has_trait(name, "searches") or name.startswith("regex_"):
                yield from args
            case n.Binary(op="==" | "!="):
                yield from (node.left, node.right)
            case n.Match():
                yield node.subject


def _copies(program: Program, body: Body, value: n.Node) -> Iterator[tuple[Body, n.Node]]:
    """Yield the expressions that `value` is passed on to."""
    resolution = resolve(program)

    def uses(owner: Body, name: str) -> list[tuple[Body, n.Node]]:
        return [(owner, node) for node in resolution.nodes(owner) if node == n.Name(name)]

    for node in resolution.nodes(body):
        if isinstance(node, n.Let | n.Assign) and node.value is value:
            yield from uses(body, node.name)
        elif isinstance(node, n.Binary) and node.op == "??" and node.left is value:
            yield body, node
        elif isinstance(node, n.Call) and any(arg is value for arg in node.args):
            if callee := resolution.callee(body, node):
                passed = zip(callee.params, node.args, strict=False)
                yield from uses(callee, next((name for name, arg in passed if arg is value), ""))
            elif has_trait(node.name, "keeps"):
                yield body, node
