"""Checks that a button's post changes only what its route does, and what its user has changed.

The prover and the access table rely on the first, and skip these posts (design/web-pages.md).
"""

from collections.abc import Container, Iterator

from somart.core.base.secret_text import is_secret_field

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.form_records import BIND_FORM
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.effects import combined
from ...typecheck.model import Type
from ..context import CheckContext, error


def check_button_posts(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each call or operation with a change, other than the call of the route."""
    for body in context.bodies:
        if body.handler is None or body.handler.page_role != n.BUTTON_POST:
            continue
        nodes = context.effects.resolution.nodes(body)
        *_, route_call = filter(None, map(_result_call, nodes))
        for node in nodes:
            if not isinstance(node, n.Call | n.Method):
                continue
            # A rejected selection repeats the call, to find the row that is at fault.
            if (node.name, node.span) == (route_call.name, route_call.span):
                continue
            if node.name == BIND_FORM:
                route = context.effects.resolution.callee(body, route_call)
                is_post = bool(route and route.handler and route.handler.routes[0].method == "POST")
                yield from _unfilled_fields(context, node.args[0], node.args[1], is_post)
            if combined(context.effects.within(body, [node])) & Effect.CHANGES:
                message = "this changes something, and only the route of a button may do that"
                yield error("E631", "invalid_route", message, node, "move it into the route")


def _result_call(node: n.Node) -> n.Call | None:
    """Return the call in a statement of the kind with which a post calls its route."""
    match node:
        case n.Let("result", n.Call() as call) | n.Let("_outcome", n.Try(n.Call() as call)):
            return call
    return None


def _unfilled_fields(
    context: CheckContext, form: n.Node, row: n.Node, is_post: bool
) -> Iterator[Diagnostic]:
    """Report a `from` row that lacks fields of the form. Saving would reset them."""
    dropped: list[str] = []
    while isinstance(row, n.Call) and row.name == "without":
        if not row.is_builtin:  # the generated one leaves out the suggestions
            strings = (x for name in row.args[1:] for x in walk(name) if isinstance(x, n.Str))
            dropped += filter(None, map(literal_string, strings))
        row = row.args[0]
    if is_post and isinstance(row, n.MapLit):  # the first values of a new row
        return
    types = context.types
    value = (types.declarations.fields(types.of(form)) or {}).get("value")
    lacking = _lacking_fields(context, types.of(row), value, dropped) if value else ()
    if missing := ", ".join(f"'{name}'" for name in lacking):
        message = f"this row lacks {missing}, which saving its form would reset"
        fix = 'use the stored row, or add a field that is not stored: `{ ...row, reason: "" }`'
        yield error("E630", "invalid_page", message, row, fix)


def _lacking_fields(
    context: CheckContext, row: Type, wanted: Type, dropped: Container[str] = ()
) -> Iterator[str]:
    """Yield the paths of the fields that a row's type is known to lack, or that are `dropped`."""
    given, fields = (context.types.declarations.fields(x.present) for x in (row, wanted))
    if given is None or fields is None or (row.present == wanted.present and not dropped):
        return
    for name, kind in fields.items():
        if name in given and name not in dropped:
            yield from (f"{name}.{inner}" for inner in _lacking_fields(context, given[name], kind))
        elif not (is_secret_field(name) and kind == kind.present):
            yield name
