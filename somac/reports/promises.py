"""The promises of a cell as text, which a compiled program keeps for display."""

from ..frontend import nodes as n
from ..frontend.program import sections


def promise_texts(cell: n.Cell) -> list[str]:
    """Return the promises in a cell's faces as written, without quotes."""
    declared = [*face.declarations for face in sections(cell, n.Face)]
    values = [d.value for d in declared if isinstance(d, n.Promise)]
    return [value.value if isinstance(value, n.Str) else _source_text(value) for value in values]


def _source_text(node: n.Node) -> str:
    """Return the source text of a node, collapsed to one line."""
    written = node.span.source.text[node.span.start : node.span.end]
    return " ".join(written.split())
