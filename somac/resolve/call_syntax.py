"""Helpers for the syntax of plain and piped calls and their literal arguments."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from ..frontend import nodes as n


def calls(nodes: Iterable[n.Node]) -> Iterator[tuple[str, tuple[n.Expr, ...], n.Node]]:
    """Yield (name, arguments, callee node) for each call. A piped value is the first argument."""
    piped: set[int] = set()
    for node in nodes:
        if isinstance(node, n.Pipe):
            parts = pipe_parts(node)
            if parts is not None:
                callee, name, args = parts
                piped.add(id(callee))
                yield name, args, callee
        elif isinstance(node, n.Call) and id(node) not in piped:
            yield node.name, node.args, node


def pipe_parts(node: n.Pipe) -> tuple[n.Node, str, tuple[n.Expr, ...]] | None:
    """Return a pipe's callee node, name and arguments, or None if its right side is not a call."""
    if isinstance(node.right, n.Call):
        return node.right, node.right.name, (node.left, *node.right.args)
    if isinstance(node.right, n.Name):
        return node.right, node.right.name, (node.left,)
    return None


def is_piped(node: n.Node, args: Sequence[n.Node]) -> bool:
    """Return whether the first of `args` was piped in. `node` is the callee node."""
    return not isinstance(node, n.Call) or len(node.args) < len(args)


def literal_string(node: n.Node) -> str | None:
    """Return the value of a string literal without interpolations, or else None."""
    return node.value if isinstance(node, n.Str) and is_plain(node) else None


def is_plain(text: n.Str) -> bool:
    """Return whether a string literal has no interpolations."""
    return not any(isinstance(part, n.Hole) for part in text.parts)


def options(args: tuple[n.Node, ...]) -> dict[str, n.Node]:
    """Return the entries with literal keys of a final `map("key", value, …)` argument."""
    last = args[-1] if args else None
    if not isinstance(last, n.Call) or last.name != "map":
        return {}
    pairs = zip(last.args[::2], last.args[1::2], strict=False)
    return {key: value for k, value in pairs if (key := literal_string(k)) is not None}
