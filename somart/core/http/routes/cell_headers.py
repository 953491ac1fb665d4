"""The headers that cells add to all their responses: `cell Api [header("Name", "value")]`."""

from __future__ import annotations

from collections.abc import Mapping

from ..messages.message import Headers, Response


class CellHeaders:
    """`declared` has the headers of each cell that requests can reach."""

    def __init__(self, declared: Mapping[str, Headers]) -> None:
        self._declared = declared
        first, *others = declared.values()
        self._common = tuple(header for header in first if all(header in own for own in others))

    def add(self, cell: str, response: Response) -> None:
        """Add the headers that a response lacks. Without a `cell`, add those that all declare."""
        given = {name.lower() for name, _ in response.headers}
        declared = self._declared.get(cell, self._common)
        response.headers += tuple(header for header in declared if header[0].lower() not in given)
