"""Prepares the statements of a page or a route for a handler that repeats them."""

from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..workflows import syntax as s
from .syntax import names_in


def with_discards(lines: s.Lines, later: frozenset[str] = frozenset()) -> s.Lines:
    """Return copied statements without their unused values, which are still computed.

    Computing one may fail, and so guard what follows. `later` has the names that this uses.
    """
    kept: s.Lines = []
    used = later
    for line in reversed(lines):
        match line:
            case n.ExprStmt(value):
                line = n.Let("_", value, span=line.span)
            case n.Let(name) if name not in used:
                line = replace(line, name="_", type=None)
            case n.If(_, then, otherwise):
                branches = [then.statements, branch_of(otherwise)]
                first, second = (with_discards([*branch], used) for branch in branches)
                line = replace(s.when(line.condition, first, second or None), span=line.span)
        if not (isinstance(line, n.Let) and line.name == "_" and cannot_fail(line.value)):
            kept.insert(0, line)
            used |= names_in([line])
    return kept


def branch_of(otherwise: n.Block | n.If | None) -> tuple[n.Stmt, ...]:
    """Return the statements of an `else`."""
    if isinstance(otherwise, n.Block):
        return otherwise.statements
    return () if otherwise is None else (otherwise,)


def cannot_fail(value: n.Expr) -> bool:
    """Return whether an expression has no call, and neither rejects, returns nor assigns."""
    statements = n.Require | n.Return | n.Assign
    return not any(type(node) is n.Call or isinstance(node, statements) for node in walk(value))
