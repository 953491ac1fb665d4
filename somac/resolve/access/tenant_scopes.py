"""The code that enters or leaves the tenant of a page (design/web-pages.md)."""

from somart.core.model.page_handlers import LEAVES_TENANT, SETS_TENANT

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program
from ..code.bodies import Body
from ..code.effects import effects_of

WITHIN_TENANT = "within_tenant"
"""The builtin that hides the rows of other tenants for the rest of a handler."""
ALL_TENANTS = "all_tenants"
"""The annotation of a handler, and the option of a table or lookup, that is exempt."""


def scope_calls(program: Program, body: Body) -> list[n.Node]:
    """Return a body's own calls of `WITHIN_TENANT`."""
    uses = effects_of(program).own(body, Effect.ENVIRONMENT)
    return [use.node for use in uses if use.name == WITHIN_TENANT]


def tenant_scope(program: Program, body: Body) -> str:
    """Return the `HandlerInfo.tenant_scope` of a handler."""
    if body.handler is not None and ALL_TENANTS in body.handler.annotations:
        return LEAVES_TENANT
    return SETS_TENANT if scope_calls(program, body) else ""


def changes_scope(program: Program, caller: Body, callee: Body) -> bool:
    """Return whether a callee may read the rows of other tenants than its caller does."""
    routes = callee.handler.routes if callee.handler else ()
    if routes and routes[0].method != "GET" and scope_calls(program, caller):
        return True
    return bool(tenant_scope(program, callee))
