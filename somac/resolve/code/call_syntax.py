"""Helpers for the syntax of calls and their literal arguments."""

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


def written_entries(node: n.Node) -> list[tuple[str | None, n.Expr]]:
    """Return the entries that a literal or an update writes. A computed key has no name."""
    if isinstance(node, n.RecordBuilder):
        return [(literal_string(key), value) for key, value in node.entries]
    return list(node.fields) if isinstance(node, n.Record) else []


def written_fields(node: n.Node) -> dict[str, n.Expr]:
    """Return the values that a literal or an update gives to fields by their names."""
    return {name: value for name, value in written_entries(node) if name is not None}


def options(args: tuple[n.Node, ...]) -> dict[str, n.Expr]:
    """Return the entries with literal keys of a final `{ key: value }` argument."""
    return written_fields(args[-1]) if args and isinstance(args[-1], n.MapLit) else {}
