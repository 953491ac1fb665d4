"""Advice on progress streams that nothing publishes to (decision 063)."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import handlers_of
from ...resolve.progress_streams import stream_calls
from ..context import CheckContext, advice


def advise_progress(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on each cell that follows its streams but never publishes to them."""
    for cell in context.program.all_cells:
        found = dict(stream_calls(context.resolution, cell))
        if found.keys() == {"sse_progress"} and not _may_have_generator(cell):
            yield advice(
                "A338",
                f"cell '{cell.name}' never calls `progress`, so this stream stays empty",
                found["sse_progress"],
                "a stream belongs to one cell: call `sse_progress` in the cell that publishes",
            )


def _may_have_generator(cell: n.Cell) -> bool:
    nodes = (node for handler in handlers_of(cell).values() for node in walk(handler.body))
    return any(isinstance(node, n.PythonCall) for node in nodes)
