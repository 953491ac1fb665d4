"""Reads the path in `require … at PATH`.

draft.lines[i].qty      →       ["draft", "lines", i, "qty"]
"""

from ...frontend import nodes as n
from ...frontend.ast_walk import walk

_IN_INDEX = n.Name | n.Int | n.Field | n.Binary
"""What an index may consist of. It is computed only for a rejection, so it has no calls."""


def blamed_path(node: n.Node) -> list[str | n.Expr] | None:
    """Return the names and the indexes of a path, or None for any other expression."""
    match node:
        case n.Name(name):
            return [name]
        case n.Field(target, name):
            outer = blamed_path(target)
            return outer and [*outer, name]
        case n.Method(target, n.INDEX, (index,)):
            is_plain = all(isinstance(part, _IN_INDEX) for part in walk(index))
            outer = blamed_path(target) if is_plain else None
            return outer and [*outer, index]
    return None
