"""Helpers for the syntax of calls and their literal arguments."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ...frontend import nodes as n


def calls(nodes: Iterable[n.Node]) -> Iterator[n.Call]:
    """Yield the calls among `nodes`."""
    return (node for node in nodes if isinstance(node, n.Call))


def is_pipe(node: n.Node) -> bool:
    """Return whether `node` is written with `|>`, which binds more loosely than any operator."""
    return isinstance(node, n.Pipe) or (isinstance(node, n.Call) and node.piped)


def literal_string(node: n.Node) -> str | None:
    """Return the value of a string literal without interpolations, or else None."""
    return node.value if isinstance(node, n.Str) and is_plain(node) else None


def is_plain(text: n.Str) -> bool:
    """Return whether a string literal has no interpolations."""
    return not any(isinstance(part, n.Hole) for part in text.parts)


def listed_keys(args: Iterable[n.Expr]) -> list[n.Expr]:
    """Return the keys that `without` gets, with the items in place of each List literal."""
    keys: list[n.Expr] = []
    for argument in args:
        keys += argument.items if isinstance(argument, n.ListLit) else [argument]
    return keys


def options(args: tuple[n.Node, ...]) -> dict[str, n.Node]:
    """Return the entries with literal keys of a final `map("key", value, …)` argument."""
    last = args[-1] if args else None
    if not isinstance(last, n.Call) or last.name != "map" or last.piped:
        return {}
    pairs = zip(last.args[::2], last.args[1::2], strict=False)
    return {key: value for k, value in pairs if (key := literal_string(k)) is not None}
