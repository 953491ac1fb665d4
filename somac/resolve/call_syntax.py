"""How calls are written: plain and piped, with what is literal among their arguments."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from ..frontend import nodes as n
from ..frontend.builtins import IRREVOCABLE

READING = frozenset({"GET", "HEAD", "OPTIONS"})
"""Methods of HTTP that ask and change nothing."""


def calls(nodes: Iterable[n.Node]) -> Iterator[tuple[str, tuple[n.Expr, ...], n.Node]]:
    """Plain and piped calls: name, arguments (the piped value first), and where."""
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
    """Callee node, its name and all arguments of a pipe; None when the right side is no call."""
    if isinstance(node.right, n.Call):
        return node.right, node.right.name, (node.left, *node.right.args)
    if isinstance(node.right, n.Name):
        return node.right, node.right.name, (node.left,)
    return None


def is_piped(node: n.Node, args: Sequence[n.Node]) -> bool:
    """Whether a call with these arguments got its first one by a pipe. `node` carries its name."""
    return not isinstance(node, n.Call) or len(node.args) < len(args)


def is_irrevocable(name: str, args: Sequence[n.Node]) -> bool:
    """Whether a call of a builtin may do something outside of the program that stays done."""
    if name == "http_request" and args:
        return (literal_string(args[0]) or "").upper() not in READING
    return name in IRREVOCABLE


def literal_string(node: n.Node) -> str | None:
    """The text of a string literal without holes."""
    return node.value if isinstance(node, n.Str) and is_plain(node) else None


def is_plain(text: n.Str) -> bool:
    """Whether a string has no holes."""
    return not any(isinstance(part, n.Hole) for part in text.parts)


def options(args: tuple[n.Node, ...]) -> dict[str, n.Node]:
    """The literal keys of a last argument `map("key", value, …)`."""
    last = args[-1] if args else None
    if not isinstance(last, n.Call) or last.name != "map":
        return {}
    pairs = zip(last.args[::2], last.args[1::2], strict=False)
    return {key: value for k, value in pairs if (key := literal_string(k)) is not None}
