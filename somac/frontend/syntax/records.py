"""Builds the nodes for record literals, and for the calls that mean the same."""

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


def as_record_operation(call: n.Call) -> n.Call:
    """Return the node for `map("a", 1)`, `with(m, k, v)` or `merge(a, b)`, and other calls as is.

    `map(x, y)` stays a call, since only the type of `x` tells whether `y` is applied to its items.
    """
    name, args = call.name, call.args
    kind: type[n.MapLit | n.Update | n.Merge]
    if name == "map" and not call.piped and len(args) % 2 == 0:
        if len(args) == 2 and not isinstance(args[0], n.Literal):
            return call
        kind = n.MapLit
    elif name == "with" and len(args) % 2:
        kind = n.Update
    elif name == "merge" and len(args) == 2:
        kind = n.Merge
    else:
        return call
    return kind(args, piped=call.piped, stage=call.stage, span=call.span)
