"""The combined settings of a cell's `scale` sections."""

from __future__ import annotations

from collections.abc import Collection

from ..frontend import nodes as n
from ..frontend.program import sections


def scale_entries(cell: n.Cell) -> dict[str, n.ScaleEntry]:
    """Return the entries of all `scale` sections by key. The last of a duplicate key wins."""
    return {e.key: e for scale in sections(cell, n.Scale) for e in scale.entries}


def scale_of(cell: n.Cell) -> dict[str, int | str] | None:
    """Return a cell's `scale` settings, or None if it has no `scale` section."""
    if not sections(cell, n.Scale):
        return None
    return {key: entry.value for key, entry in scale_entries(cell).items()}


def consistency_of(cell: n.Cell) -> str | None:
    """Return a cell's consistency level, or None if it has no `scale` section."""
    scale = scale_of(cell)
    return None if scale is None else str(scale.get("consistency", "strong"))


def is_replicated(cell: n.Cell, properties: Collection[str]) -> bool:
    """Return whether a slot is replicated. `properties` must include the implied ones."""
    return scale_of(cell) is not None and not {"ephemeral", "local"}.intersection(properties)
