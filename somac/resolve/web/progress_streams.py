"""The uses of a cell's progress streams (design/jobs.md)."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ..code.bodies import all_bodies
from ..code.effects import effects_of
from ..code.name_resolution import Resolution


def stream_calls(resolution: Resolution, cell: n.Cell) -> Iterator[tuple[str, n.Node]]:
    """Yield the name and node of each call of `progress` and `sse_progress` in a cell."""
    found = effects_of(resolution.program).in_bodies(all_bodies(cell), Effect.STREAM)
    return ((one.name, one.node) for one in found)
