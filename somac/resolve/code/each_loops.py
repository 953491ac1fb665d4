"""Detection of `each` loops, which split a handler into several transactions.

See design/execution.md.
"""

from collections.abc import Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk


def in_steps(root: n.Node) -> bool:
    """Return whether the tree at `root` contains an `each`."""
    return has_each(walk(root))


def has_each(nodes: Iterable[n.Node]) -> bool:
    """Return whether one of `nodes` is an `each`."""
    return n.Each in map(type, nodes)


def tail_each_nodes(root: n.Node) -> Iterator[n.Each]:
    """Yield the `each` nodes in tail position, which can end the handler's transaction.

    Nothing follows such a node except its own continuation.
    """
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
