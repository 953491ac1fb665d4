"""Advice on foreign syntax that parses as Soma: `xs[0, 1]` is two statements, `"%d" % n` fails."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.foreign_syntax_loader import foreign_syntax_at
from .context import CheckContext, advice


def check_stray(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on attempted indexing, and on operators and calls used as in other languages."""
    builtin = "range" not in context.handler_names
    for body in context.bodies:
        piped = {id(x.right) for x in context.nodes(body.root) if isinstance(x, n.Pipe)}
        for block in context.nodes(body.root):
            if isinstance(block, n.Block):
                for before, after in pairwise(block.statements):
                    if _touches(before, after):
                        yield from _indexing(after)
            elif (
                isinstance(block, n.Str)
                and "\\(" in block.span.source.text[block.span.start : block.span.end]
            ):
                yield from suggest_foreign_syntax(block, "`\\(…)` is no hole of a text")
            elif isinstance(block, n.ListLit):
                for first, second in pairwise(block.items):
                    if isinstance(second, n.ListLit) and first.span.end == second.span.start:
                        yield from _indexing(second)
            elif isinstance(block, n.Binary) and block.op in ("%", "*"):
                yield from _string_arithmetic(block)
            elif isinstance(block, n.Binary) and block.op == "-":
                if block.span.source.text.startswith("--", block.left.span.end):
                    message = "`--` is two minus signs, which take what follows"
                    yield from suggest_foreign_syntax(block, message, block.left.span.end)
            elif isinstance(block, n.Binary) and block.op == "||":
                yield from _default(block)
            elif isinstance(block, n.Call) and builtin and id(block) not in piped:
                yield from _single_argument_calls(block)


def _touches(before: n.Stmt, after: n.Stmt) -> bool:
    if not isinstance(after, n.ExprStmt) or before.span.end != after.span.start:
        return False
    first: n.Node = after.value  # `m["a"] || 1` also starts with the list
    while isinstance(first, n.Binary | n.Pipe | n.Field | n.Method):
        first = first.left if isinstance(first, n.Binary | n.Pipe) else first.target
    return isinstance(first, n.ListLit)


def _default(node: n.Binary) -> Iterator[Diagnostic]:
    """Advise on `name || "nobody"`, which is always `true`."""
    sure = isinstance(node.left, n.Name | n.Field | n.Method | n.Call | n.Binary)
    if isinstance(node.left, n.Binary) and node.left.op not in ("||", "+"):
        sure = node.left.op == "&&" and _is_string(node.left.right)  # Lua: `c and "a" or "b"`
    if sure and (isinstance(node.right, n.Int | n.Float | n.ListLit) or _is_string(node.right)):
        place = node.span.source.text.find("||", node.left.span.end)
        yield from suggest_foreign_syntax(
            node, "`||` gives a truth value, never one of its sides", place
        )


def _indexing(node: n.Node) -> Iterator[Diagnostic]:
    message = "these brackets are a separate List, because an index is exactly one value"
    yield advice("A340", message, node, "write one index in each pair of brackets: `grid[1][2]`")


def _single_argument_calls(node: n.Call) -> Iterator[Diagnostic]:
    """Advise on calls with other languages' arguments: `range(3)`, `max(xs)`, `list(m.keys())`."""
    if len(node.args) != 1:
        return
    inner = node.args[0]
    if node.name == "range":
        yield from _failing(node, "`range` takes two numbers", node.span.start)
    elif node.name in ("min", "max"):
        yield from suggest_foreign_syntax(
            node, f"`{node.name}` takes two numbers: one value is given back as it is"
        )
    elif node.name == "list" and isinstance(inner, n.Method) and inner.name in ("keys", "values"):
        yield from suggest_foreign_syntax(node, "this List has one item: another List")


def _string_arithmetic(node: n.Binary) -> Iterator[Diagnostic]:
    """Advise on `%` and `*` applied to a string or List, which always fails."""
    if node.op == "%" and _is_string(node.left):
        yield from _failing(node, "a text and a number have no `%`", node.left.span.start)
    elif node.op == "*":
        place = node.span.source.text.find("*", node.left.span.end)
        if _is_string(node.left) or _is_string(node.right):
            yield from _failing(node, "a text has no `*`", place)
        elif isinstance(node.left, n.ListLit):
            yield from _failing(node, "a List has no `*`", place)


def _failing(node: n.Node, what: str, place: int) -> Iterator[Diagnostic]:
    return suggest_foreign_syntax(node, f"{what}: this fails when it is reached", place)


def suggest_foreign_syntax(node: n.Node, message: str, place: int = -1) -> Iterator[Diagnostic]:
    """Yield advice if the source at `place` is foreign syntax with a known Soma equivalent."""
    suggestion = foreign_syntax_at(node.span.source.text, node.span.start if place < 0 else place)
    if suggestion is not None and suggestion.edits:
        yield Diagnostic(
            "A342",
            Severity.WARNING,
            message,
            node.span,
            hint=suggestion.hint or suggestion.message,
            fix=suggestion.fix,
            counted=False,
            edits=suggestion.edits,
        )


def _is_string(node: n.Node) -> bool:
    return isinstance(node, n.Str)
