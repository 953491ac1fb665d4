"""AST traversal in source order.

The fields that can hold nodes are determined once per class, from its annotations, so a traversal
inspects no others. Traversal is iterative, and the parser limits the depth of the tree.
"""

import re
from annotationlib import type_repr
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import replace
from functools import cache
from itertools import chain
from typing import Any, cast

from . import nodes as n
from .nodes import Node

_PLAIN = frozenset({"str", "int", "float", "bool", "None", "tuple", "Span"})
_WORD = re.compile(r"\w+")


_CHILD_FIELDS: dict[type[Node], tuple[str, ...]] = {}


def child_fields(kind: type[Node]) -> tuple[str, ...]:
    """Return the names of a node class's fields that can hold nodes, in source order."""
    known = _CHILD_FIELDS.get(kind)
    if known is None:
        known = _CHILD_FIELDS[kind] = _find_child_fields(kind)
    return known


def _find_child_fields(kind: type[Node]) -> tuple[str, ...]:
    return tuple(
        name
        for name, written in kind.kinds.items()
        if name != "span" and any(w not in _PLAIN for w in _WORD.findall(type_repr(written)))
    )


def children(node: Node) -> list[Node]:
    """Return the direct children of a node, including those in pairs such as record fields."""
    below = node.cached_children
    return list((_last_to_first(node) if below is None else below)[::-1])


def _last_to_first(node: Node) -> Sequence[Node]:
    cached: Sequence[Node] | None = node.cached_children
    if cached is not None:
        return cached
    found: list[Node] = []
    kind = type(node)
    for name in _CHILD_FIELDS.get(kind) or child_fields(kind):
        value = getattr(node, name)
        if isinstance(value, Node):
            found.append(value)
        elif isinstance(value, tuple):
            _gather(value, found)
    cached = tuple(reversed(found))
    object.__setattr__(node, "cached_children", cached)
    return cached


def _gather(items: tuple[object, ...], found: list[Node]) -> None:
    for item in items:
        if isinstance(item, Node):
            found.append(item)
        elif type(item) is tuple:
            _gather(item, found)


def walk(node: Node, enter: Callable[[Node], bool] | None = None) -> Iterator[Node]:
    """Yield a node and its descendants in pre-order.

    A node for which `enter` returns false is yielded, but its descendants are skipped.
    """
    if enter is not None:
        return _pre_order(node, enter)
    if node.cached_nodes is None:
        # Most passes change only some sections of a cell, and the others keep their lists.
        is_cell = type(node) is n.Cell
        nodes = chain([node], *map(walk, children(node))) if is_cell else _pre_order(node)
        object.__setattr__(node, "cached_nodes", tuple(nodes))
    cached: tuple[Node, ...] = node.cached_nodes
    return iter(cached)


def _pre_order(root: Node, enter: Callable[[Node], bool] | None = None) -> Iterator[Node]:
    stack = [root]
    while stack:
        top = stack.pop()
        yield top
        if enter is None or enter(top):
            below = top.cached_children
            stack += _last_to_first(top) if below is None else below


def rewrite[N: Node](root: N, change: Callable[[Node], Node], nodes: Sequence[Node] = ()) -> N:
    """Return a tree in which `change` has replaced each node, children first.

    Unchanged subtrees are shared. `nodes` is the result of `walk(root)`, if the caller has it.
    """
    changed: dict[int, Node] = {}

    def updated(value: Any) -> Any:
        if isinstance(value, tuple):
            return tuple(map(updated, value))
        return changed.get(id(value), value)

    changed_ids = changed.keys()
    for node in reversed(nodes or list(walk(root))):
        new, below = node, node.cached_children  # `walk` has set it
        if below and changed and not changed_ids.isdisjoint(map(id, below)):
            fields = {name: updated(getattr(node, name)) for name in child_fields(type(node))}
            new = replace(node, **fields)
        new = change(new)
        if new is not node:
            changed[id(node)] = new
    return cast(N, changed.get(id(root), root))


def cached_by_class[R](select: Callable[[Node], R]) -> Callable[[Node], R]:
    """Cache a function that looks only at the class of a node, so a long `match` costs a lookup."""
    selected: dict[type[Node], R] = {}

    def lookup(node: Node) -> R:
        if type(node) not in selected:
            selected[type(node)] = select(node)
        return selected[type(node)]

    return lookup


def bound_names(node: Node) -> tuple[str, ...]:
    """Return the names of the variables that `node` itself declares or assigns."""
    if not _is_binder(type(node)):
        return ()
    if isinstance(node, (n.Let, n.Assign, n.For, n.Binding)):
        return (node.name,)
    if isinstance(node, n.Lambda):
        return (node.param,)
    if isinstance(node, n.PrefixPattern):
        return (node.rest,)
    if isinstance(node, n.PropertyTest):
        return (node.variable,)
    return tuple(param.name for param in node.params) if isinstance(node, n.Handler) else ()


@cache
def _is_binder(kind: type[Node]) -> bool:
    statements = n.Let | n.Assign | n.For | n.PropertyTest | n.Handler
    return issubclass(kind, statements | n.Binding | n.Lambda | n.PrefixPattern)


def variable_starts(nodes: Iterable[n.Node]) -> dict[str, int]:
    """Return the offset from which each name that these nodes bind may be a variable."""
    starts: dict[str, int] = {}
    for node in nodes:
        for name in bound_names(node):
            start = {n.Let: node.span.end, n.Assign: 0}.get(type(node), node.span.start)
            starts[name] = min(start, starts.get(name, start))
    return starts


def conjuncts[N: Node](test: N) -> Iterator[N | n.Expr]:
    """Yield the operands of a chain of `&&`, or else the test itself."""
    if isinstance(test, n.Binary) and test.op == "&&":
        yield from conjuncts(test.left)
        yield from conjuncts(test.right)
    else:
        yield test
