"""The inferred type of the variable or field under the cursor."""

from __future__ import annotations

from collections.abc import Sequence

from ..frontend import nodes as n
from ..frontend.program import Program
from ..resolve import resolve
from ..resolve.scopes import Scopes
from ..typecheck import infer


def typed_name(program: Program, path: str, offset: int, word: str) -> str:
    """Return `word: Type` for the variable or field at `offset`, or "" if there is none."""
    resolution = resolve(program)
    for body in resolution.bodies():
        if body.native or not _covers(body.root, path, offset):
            continue
        scopes, nodes = resolution.scopes(body), resolution.nodes(body)
        for node in reversed(nodes):  # inner nodes first
            value = _value(node, word, scopes, nodes) if _covers(node, path, offset) else None
            if value is not None:
                return f"{word}: {infer(program).of(value)}"
    return ""


def _covers(node: n.Node, path: str, offset: int) -> bool:
    return node.span.start <= offset <= node.span.end and node.span.source.path == path


def _value(node: n.Node, word: str, scopes: Scopes, nodes: Sequence[n.Node]) -> n.Node | None:
    """Return the expression that has the type of `word`, if `node` reads or declares it."""
    if isinstance(node, n.Field):
        return node if node.name == word else None
    var = scopes.var(node)
    if var is None or var.name != word:
        return None
    if isinstance(node, n.Let):
        return node.value
    if isinstance(node, n.Name):
        return node
    return next((use for use in nodes if isinstance(use, n.Name) and scopes.var(use) is var), None)
