"""Checks the path in `require … at PATH`."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.diagnostics import Diagnostic
from ...resolve.web.blamed_paths import blamed_path
from ..context import CheckContext, error


def check_blamed_inputs(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each `at` that names no variable, field or row of a List."""
    resolution = context.resolution
    for body in context.bodies:
        for node in resolution.nodes(body):
            if not isinstance(node, n.Refusal) or node.at is None:
                continue
            path = blamed_path(node.at) or ()
            indexes = (context.types.of(step) for step in path if not isinstance(step, str))
            has_numbers = all(kind.kind == "Int" or kind.dynamic for kind in indexes)
            if not (path and has_numbers) or any(resolution.slot(body, x) for x in walk(node.at)):
                message = "`at` takes a variable, or a field of one"
                fix = (
                    "write it like `at draft.qty` or `at draft.lines[i].qty`, without `?.` or calls"
                )
                yield error("E603", "invalid_rejection", message, node.at, fix)
