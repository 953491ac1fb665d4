"""Checks that the post of a button changes nothing but what its route does (design/page-lowering.md).

The prover and the access table rely on that, and skip these posts.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.effects import combined
from ..context import CheckContext, error


def check_button_posts(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each call or operation with a change, other than the call of the route."""
    for body in context.bodies:
        if body.handler is None or body.handler.page_role != n.BUTTON_POST:
            continue
        nodes = context.effects.resolution.nodes(body)
        *_, route_call = (x.value for x in nodes if isinstance(x, n.Let) and x.name == "result")
        for node in nodes:
            if node is route_call or not isinstance(node, n.Call | n.Method):
                continue
            if combined(context.effects.within(body, [node])) & Effect.CHANGES:
                message = "this changes something, and only the route of a button may do that"
                yield error("E631", "invalid_route", message, node, "move it into the route")
