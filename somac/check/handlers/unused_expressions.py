"""Foreign syntax that parses as Soma: `xs[0, 1]` is two statements, `"%d" % n` fails."""

import re
from collections.abc import Iterator
from itertools import pairwise

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.syntax.foreign_syntax import Hint, hints
from ...frontend.syntax.pipes import as_written
from ..context import CheckContext, diagnose

_DECREMENT = re.compile(r"--\s")
_SWIFT_INTERPOLATION = re.compile(r"(?<!\\)\\\([\w.]+\)")


def check_stray(context: CheckContext) -> Iterator[Diagnostic]:
    """Report attempted indexing, and on operators and calls used as in other languages."""
    builtin = "range" not in context.handler_names
    for body in context.bodies:
        for block in context.nodes(body.root):
            if isinstance(block, n.Block):
                for before, after in pairwise(block.statements):
                    if _touches(before, after):
                        yield from _indexing(after)
            elif isinstance(block, n.Str) and _SWIFT_INTERPOLATION.search(
                block.span.source.text, block.span.start, block.span.end
            ):
                message = "`\\(…)` is not string interpolation"
                yield foreign_idiom(block, message, hints()["interpolation"])
            elif isinstance(block, n.ListLit):
                for first, second in pairwise(block.items):
                    if isinstance(second, n.ListLit) and first.span.end == second.span.start:
                        yield from _indexing(second)
            elif isinstance(block, n.Binary) and block.op in ("%", "*"):
                yield from _string_arithmetic(block)
            elif isinstance(block, n.Binary) and block.op == "-":
                if _DECREMENT.match(block.span.source.text, block.left.span.end):
                    message = "`--` is parsed as two minus signs, which apply to the next value"
                    yield foreign_idiom(block, message, hints()["increment"])
            elif isinstance(block, n.Binary) and block.op == "||":
                yield from _default(block)
            elif isinstance(block, n.Call) and builtin and not block.piped:
                yield from _single_argument_calls(block)


def _touches(before: n.Stmt, after: n.Stmt) -> bool:
    if not isinstance(after, n.ExprStmt) or before.span.end != after.span.start:
        return False
    first = as_written(after.value)  # `m["a"] || 1` also starts with the list
    while isinstance(first, n.Binary | n.Pipe | n.Field | n.Method):
        first = as_written(first.left if isinstance(first, n.Binary | n.Pipe) else first.target)
    return isinstance(first, n.ListLit)


def _default(node: n.Binary) -> Iterator[Diagnostic]:
    """Report `name || "nobody"`, which is always `true`."""
    sure = isinstance(node.left, n.Name | n.Field | n.Method | n.Call | n.Binary)
    if isinstance(node.left, n.Binary) and node.left.op not in ("||", "+"):
        sure = node.left.op == "&&" and _is_string(node.left.right)  # Lua: `c and "a" or "b"`
    if sure and (isinstance(node.right, n.Int | n.Float | n.ListLit) or _is_string(node.right)):
        yield foreign_idiom(
            node, "`||` returns a Bool, not one of its operands", hints()["default"]
        )


def _indexing(node: n.Node) -> Iterator[Diagnostic]:
    message = "these brackets are parsed as a separate List, because an index must be one value"
    yield diagnose("A340", message, node, "write one index in each pair of brackets: `grid[1][2]`")


def _single_argument_calls(node: n.Call) -> Iterator[Diagnostic]:
    """Report `range(3)`, which other languages allow."""
    if node.name == "range" and len(node.args) == 1:
        yield foreign_idiom(node, "`range` fails with only one argument", hints()["range"])


def _string_arithmetic(node: n.Binary) -> Iterator[Diagnostic]:
    """Report `%` and `*` applied to a string or List, which always fails."""
    if node.op == "%" and _is_string(node.left):
        yield foreign_idiom(node, "cannot apply `%` to a String", hints()["interpolation"])
    elif node.op == "*" and (_is_string(node.left) or _is_string(node.right)):
        yield foreign_idiom(node, "cannot apply `*` to a String", hints()["repeat"])
    elif node.op == "*" and isinstance(node.left, n.ListLit):
        yield foreign_idiom(node, "cannot apply `*` to a List", hints()["repeat"])


def foreign_idiom(node: n.Node, message: str, hint: Hint) -> Diagnostic:
    """Return the error for code that is valid Soma, but means something else in other languages."""
    return hint.added_to(diagnose("A342", message, node, ""))


def _is_string(node: n.Node) -> bool:
    return isinstance(node, n.Str)
