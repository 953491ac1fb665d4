"""Braces in strings that do not do what they appear to."""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.diagnostics import Diagnostic
from ...frontend.parser.ast_builder import interpolate
from ...frontend.parser.literals import string_value
from ...frontend.source import Span
from ...frontend.syntax.regex_patterns import pattern_of
from ..context import CheckContext
from .findings import trap

_REPEATABLE = re.compile(r"(?:[\])]|\\[dDwWsS])\Z")
_LOST_COUNT = "repetition count is interpolated, so the pattern loses its braces"
_LITERAL = "write `{{` and `}}` for literal braces"


def check_strings(context: CheckContext) -> Iterator[Diagnostic]:
    """Check every string literal."""
    program = context.program
    for body in context.bodies:
        for node in context.nodes(body.root):
            if _interpolates_count(node):
                fix = f"write the pattern in the call, or {_LITERAL}"
                yield trap("A425", f"this {_LOST_COUNT}", node, fix)
    items = [*walk(module, _has_items) for module in program.modules]
    yield from _counts_in_defaults(context, items)
    for item in items:
        nodes = () if _has_items(item) else context.nodes(item)
        if not [one for one in nodes if type(one) is n.Str and "{" in one.span.text]:
            continue
        for span in _patterns_with_braces(nodes):
            if holes := _holes(span):
                message = "a string in a pattern is not interpolated"
                yield trap("A425", message, holes[0], f"use `+`, or {_LITERAL}")


def _has_items(node: n.Node) -> bool:
    return isinstance(node, n.Module | n.Cell | n.Interior)


def _patterns_with_braces(nodes: Sequence[n.Node]) -> Iterator[Span]:
    for node in nodes:
        match node:
            case n.LiteralPattern(value=n.Str(type=None) as literal) if "{" in literal.value:
                yield literal.span


def _holes(literal: Span) -> list[n.Hole]:
    parts = interpolate(literal.source, *string_value(literal.text, literal.start))
    return [part for part in parts if isinstance(part, n.Hole)]


def interpolation_fix(hole: n.Hole) -> str:
    """Return how to get the value of an interpolation that is not evaluated."""
    if found := re.fullmatch(r"\s*(.+):,?\.(\d+)f\s*", hole.text):
        return f"write `{{format_number({found[1]}, {found[2]})}}`"
    if padded := re.fullmatch(r"\s*(.+):0(\d+)d?\s*", hole.text):
        return f'write `{{pad_start({padded[1]}, {padded[2]}, "0")}}`'
    return f"write one expression between the braces, or {_LITERAL}"


def _interpolates_count(node: n.Node) -> bool:
    """Return whether a node is a string in which the `{3}` of `[0-9]{3}` becomes `3`."""
    return type(node) is n.Str and any(
        isinstance(hole, n.Hole) and hole.text.isdigit() and _REPEATABLE.search(before)
        for before, hole in pairwise(node.parts)
        if isinstance(before, str)
    )


def _counts_in_defaults(context: CheckContext, items: Sequence[n.Node]) -> Iterator[Diagnostic]:
    """Report them from the source, because loading has already folded such a default."""
    constants = {item.name: item for item in items if isinstance(item, n.Const)}
    for owner in filter(_has_items, items):
        own = {item.name: item for item in children(owner) if isinstance(item, n.Const)}
        members = (item for item in children(owner) if not _has_items(item))
        for param in (*context.nodes(item) for item in members):
            default = param.default if isinstance(param, n.Param) else None
            if default and any(map(_interpolates_count, _values_in(default, constants | own))):
                yield trap("A493", f"in this default, a {_LOST_COUNT}", default, _LITERAL)


def _values_in(default: n.Expr, constants: Mapping[str, n.Const]) -> Iterator[n.Node]:
    """Yield the nodes of a default and of its constants, except for the patterns of calls."""
    pending: list[n.Node] = [default]
    expanded: set[str] = set()
    while pending:
        yield (node := pending.pop())
        name = node.name if isinstance(node, n.Name | n.Field) else ""
        if name in constants and name not in expanded:
            expanded.add(name)
            pending.append(constants[name].value)
        pattern = pattern_of(node) if isinstance(node, n.Call) else None
        pending += (child for child in children(node) if child is not pattern)
