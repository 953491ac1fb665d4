"""Checks that a button's post changes only what its route does, and what its user has changed.

The prover and the access table rely on the first, and skip these posts (design/page-lowering.md).
"""

from __future__ import annotations

from collections.abc import Iterator

from somart.core.base.secret_text import is_secret_field

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.form_records import BIND_FORM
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
            if node.name == BIND_FORM:
                yield from _unfilled_fields(context, *node.args)
            if combined(context.effects.within(body, [node])) & Effect.CHANGES:
                message = "this changes something, and only the route of a button may do that"
                yield error("E631", "invalid_route", message, node, "move it into the route")


def _unfilled_fields(context: CheckContext, form: n.Node, row: n.Node) -> Iterator[Diagnostic]:
    """Report a `from` row that lacks fields of the form. Saving would reset them."""
    if isinstance(row, n.Call) and (row.sugar or row.name == "without"):
        return  # the author has chosen the fields
    types, fields = context.types, context.types.declarations.fields
    given, value = fields(types.of(row).present), (fields(types.of(form)) or {}).get("value")
    if given is None or value is None:
        return
    for name, kind in (fields(value.present) or {}).items():
        is_asked_anew = is_secret_field(name) and kind == kind.present
        if name not in given and not is_asked_anew:
            message = f"this row has no field '{name}', so saving its form would reset that"
            fix = f"use the stored row, or state the value: `{{ ...{row.span.text}, {name}: … }}`"
            yield error("E630", "invalid_page", message, row, fix)
            return
