"""What the `scale` sections of a cell say, taken together."""

from __future__ import annotations

from collections.abc import Collection

from ..frontend import nodes as n
from ..frontend.program import sections


def scale_entries(cell: n.Cell) -> dict[str, n.ScaleEntry]:
    """The entries of all `scale` sections of a cell by key; of two equal keys the last counts."""
    return {e.key: e for scale in sections(cell, n.Scale) for e in scale.entries}


def scale_of(cell: n.Cell) -> dict[str, int | str] | None:
    """What a cell's `scale` sections declare; None for a cell that has none."""
    if not sections(cell, n.Scale):
        return None
    return {key: entry.value for key, entry in scale_entries(cell).items()}


def consistency_of(cell: n.Cell) -> str | None:
    """How the nodes that share a cell's memory agree; None for a cell of one node."""
    scale = scale_of(cell)
    return None if scale is None else str(scale.get("consistency", "strong"))


def is_replicated(cell: n.Cell, properties: Collection[str]) -> bool:
    """Whether a slot with these properties, the implied ones among them, is one of all nodes."""
    return scale_of(cell) is not None and not {"ephemeral", "local"}.intersection(properties)
