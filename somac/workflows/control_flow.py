"""Questions about the code of a workflow: where its steps are, where it ends and what it uses."""

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from somart.core.model.workflow_spec import ALL, CALL, DONE

from ..frontend import nodes as n
from ..frontend.ast_walk import bound_names, children, rewrite, walk
from ..frontend.source import Span

Boundary = n.Step | n.Undo | n.End
Code = tuple[Any, ...]
"""Statements, among which may be boundaries."""


def head_of(node: n.Node) -> Span:
    """Return the position of a construct's keyword and name, where its generated code is."""
    words = re.match(r"\w*(?:[ \t]+\w+)?", node.span.text)
    assert words is not None
    return Span(node.span.source, node.span.start, node.span.start + max(words.end(), 1))


def stored_name(node: n.Step | n.Handler | n.Cell) -> str:
    return node.was.name.rpartition(".")[2] if node.was else node.name


def steps_in(node: n.Node) -> list[n.Step]:
    return [inner for inner in walk(node) if isinstance(inner, n.Step)]


def has_boundary(node: n.Node) -> bool:
    return any(isinstance(inner, Boundary) for inner in walk(node))


def leaves(node: n.Node | None, at_steps: bool = False) -> bool:
    """Return whether the statement after this one is never reached, in the run or `at_steps`."""
    match node:
        case n.Block(statements):
            return any(leaves(statement, at_steps) for statement in statements)
        case n.If(_, then, otherwise):
            return leaves(then, at_steps) and leaves(otherwise, at_steps)
        case n.Step() | n.Undo():
            return at_steps
        case n.Fail():
            return True
    return isinstance(node, n.End | n.Break | n.Continue)


def up_to_boundaries(code: Code) -> n.Block:
    """Return the code that runs before the next step, `undo` or end. Each becomes an `End`."""

    def reachable(node: n.Node) -> n.Node:
        if isinstance(node, n.Block):
            ends = (at for at, x in enumerate(node.statements, 1) if leaves(x, at_steps=True))
            return replace(node, statements=node.statements[: next(ends, None)])
        return n.End(None, span=node.span) if isinstance(node, Boundary) else node

    return rewrite(n.Block(code), reachable)


def is_cleanup(step: n.Step, rest: Code, flow: n.Workflow) -> bool:
    """Return whether a step compensates for a failed call.

    It does in an `else` that has only calls, if the `rest` after it always ends in an abort.
    """
    calls = [other for other in steps_in(flow) if other.kind in (CALL, ALL)]
    blocks = ({x.span for x in steps_in(call.otherwise)} for call in calls if call.otherwise)
    if not any(step.span in block and block <= {x.span for x in calls} for block in blocks):
        return False
    reached = rest[: next((at for at, line in enumerate(rest, 1) if leaves(line)), None)]
    nodes = (*walk(statement) for statement in (step, *reached))
    return not any(isinstance(node, n.End) and node.state for node in nodes)


def handles_failure(step: n.Step) -> bool:
    """Return whether a call has an `else` in which nothing aborts the run."""
    if step.kind not in (CALL, ALL) or step.otherwise is None:
        return False
    return not any(map(_may_abort, walk(step.otherwise)))


def _may_abort(node: n.Node) -> bool:
    match node:
        case n.End(None) | n.Require() | n.Call("fail"):
            return True
    return False


def free_names(code: Iterable[n.Node]) -> set[str]:
    """Return the names that statements use before they declare them."""
    names, declared = set[str](), set[str]()
    for statement in code:
        names |= _names_in(statement) - declared
        match statement:
            case n.Let(name) | n.Step(result=n.Binding(name)):
                declared.add(name)
        if leaves(statement):
            break
    return names


def _names_in(node: n.Node) -> set[str]:
    match node:
        case n.Block(statements):
            return free_names(statements)
        case n.For(name, iterable, body):
            return _names_in(iterable) | (_names_in(body) - {name})
        case n.Lambda(name, result):
            return _names_in(result) - {name}
    names = {*_names_in(child) for child in children(node)}
    if isinstance(node, n.Arm):
        parts = (*walk(pattern) for pattern in node.patterns)
        return names - {*bound_names(part) for part in parts}
    return names | ({node.name} if isinstance(node, n.Name | n.Assign | n.Call) else set())


def own_returns(flow: n.Workflow) -> list[n.Return]:
    """Return the `return` statements that end a run, unlike those of its lambdas."""
    own = walk(flow.body, lambda node: not isinstance(node, n.Lambda))
    return [node for node in own if isinstance(node, n.Return)]


def with_explicit_ends(flow: n.Workflow) -> n.Block:
    """Return the body of a workflow, with an `End` for each `return` and each arm `-> abort`."""
    returns = {node.span for node in own_returns(flow)}

    def explicit(node: n.Node) -> n.Node:
        match node:
            case n.Return() if node.span in returns:
                return n.End(DONE, span=node.span)
            case n.Arm(body=n.Name("abort") as word):
                abort: Code = (n.End(None, span=word.span),)
                return replace(node, body=n.Block(abort, span=word.span))
        return node

    return rewrite(flow.body, explicit)
