"""Finds an error handler's searches in `error.message`, for words that only `detail` has."""

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import has_trait
from ...frontend.program import Program
from ..annotations.routes import ERROR_HANDLER
from ..code.bodies import Body
from ..code.call_syntax import literal_string
from ..code.callgraph import call_graph
from ..code.name_resolution import resolve

_RUNTIME_WORDING = re.compile(
    r"require failed|violated|invariant|invalid transition|unique\\?\(|of slot|a policy of"
    r"|another row has|guard failed"
)
"""What the runtime says of a rejection, and never to a client."""


def searched_messages(program: Program) -> list[n.Field]:
    """Return each `.message` in which the error handler or a helper seeks the runtime's wording."""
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
    """Yield the operands of each search or comparison that has the runtime's wording."""
    for node in resolve(program).nodes(body):
        match node:
            case n.Call(name, operands) if has_trait(name, "searches") or name.startswith("regex_"):
                sought = list(map(literal_string, operands))
            case n.Binary("==" | "!=", left, right):
                operands = left, right
                sought = list(map(literal_string, operands))
            case n.Match(subject, arms):
                operands = (subject,)
                patterns = (*arm.patterns for arm in arms)
                sought = [_pattern_text(part) for pattern in patterns for part in walk(pattern)]
            case _:
                continue
        if any(text and _is_runtime_wording(program, text) for text in sought):
            yield from operands


def _pattern_text(part: n.Node) -> str | None:
    return part.prefix if isinstance(part, n.PrefixPattern) else literal_string(part)


def _is_runtime_wording(program: Program, text: str) -> bool:
    """Return whether a text has the runtime's words, and no rejection of the program has it."""
    if not _RUNTIME_WORDING.search(text):
        return False
    nodes = (*resolve(program).nodes(body) for body in call_graph(program).bodies)
    rejections = (node for node in nodes if isinstance(node, n.Require))
    return not any(text in rejection.span.text for rejection in rejections)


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
