"""Builds the nodes for record literals."""

from collections.abc import Sequence
from functools import reduce

from .. import nodes as n
from ..source import Span


def map_literal(entries: Sequence[tuple[n.Str | None, n.Expr]], span: Span) -> n.Call:
    """Return the node of a record literal. A spread has no key."""
    parts: list[tuple[type[n.MapLit | n.Update], list[n.Expr]]] = []
    for key, value in entries:
        if key is None:
            parts.append((n.Update, [value]))
        else:
            parts = parts or [(n.MapLit, [])]
            parts[-1][1].extend((key, value))
    built: list[n.Call] = [kind(tuple(args), span=span) for kind, args in parts or [(n.MapLit, [])]]
    return reduce(lambda earlier, later: n.Merge((earlier, later), span=span), built)
