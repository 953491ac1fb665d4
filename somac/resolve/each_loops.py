"""Where an `each` stands: a handler that has one is several transactions (decision 020)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ..frontend import nodes as n
from ..frontend.ast_walk import walk


def in_steps(root: n.Node) -> bool:
    """Whether a body has an `each`."""
    return has_each(walk(root))


def has_each(nodes: Iterable[n.Node]) -> bool:
    """Whether there is an `each` among the nodes of a body."""
    return n.Each in map(type, nodes)


def tail_each_nodes(root: n.Node) -> Iterator[n.Each]:
    """The `each` of a body after which nothing of the handler is left but their own rest: those can
    end its transaction."""
    if isinstance(root, n.Block) and root.statements:
        yield from tail_each_nodes(root.statements[-1])
    elif isinstance(root, n.Each):
        yield root
        yield from tail_each_nodes(root.following)
    elif isinstance(root, n.If):
        yield from tail_each_nodes(root.then)
        if root.otherwise is not None:
            yield from tail_each_nodes(root.otherwise)
    elif isinstance(root, n.ExprStmt) and isinstance(root.value, n.Match):
        for arm in root.value.arms:
            yield from tail_each_nodes(arm.body)
