"""The output of `soma describe` (a program's outline) and `soma props` (slot properties)."""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.program import sections


def promise_texts(cell: n.Cell) -> list[str]:
    """Return the promises in a cell's faces as written, without quotes."""
    declared = [d for face in sections(cell, n.Face) for d in face.declarations]
    values = [d.value for d in declared if isinstance(d, n.Promise)]
    return [value.value if isinstance(value, n.Str) else source_text(value) for value in values]


def source_text(node: n.Node) -> str:
    """Return the source text of a node, collapsed to one line."""
    written = node.span.source.text[node.span.start : node.span.end]
    return " ".join(written.split())
