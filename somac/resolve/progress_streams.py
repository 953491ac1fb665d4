"""The uses of a cell's progress streams (decision 063)."""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.builtins import PROGRESS
from .bodies import all_bodies
from .call_syntax import calls
from .name_resolution import BuiltinCall, Resolution


def stream_calls(resolution: Resolution, cell: n.Cell) -> Iterator[tuple[str, n.Node]]:
    """Yield the name and node of each call of `progress` and `sse_progress` in a cell."""
    for body in all_bodies(cell):
        for name, args, node in calls(resolution.nodes(body)):
            if name in PROGRESS and isinstance(
                resolution.call(body, node, name, args), BuiltinCall
            ):
                yield name, node
