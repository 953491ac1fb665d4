"""Keeps a page, and what it calls, within one of its user's tenants (design/web-pages.md).

The scope is part of the caller's identity, so it changes with the rights: a policy's condition, a
rule and a `[bypass_policies]` helper have none, and a job does not inherit it.
"""

from collections.abc import Iterable, Iterator

from ..context.call_context import CallerIdentity, Identity, JobIdentity
from ..model.page_handlers import LEAVES_TENANT
from ..model.program_spec import HandlerInfo
from ..txn.transaction import CURRENT
from ..values import Value, text
from .rights import Rights, current_caller, is_restricted


class ScopedCaller(Identity):
    """The user `outer`, who writes only the rows of `tenant`, and may be shown only those."""

    outer: CallerIdentity
    tenant: str
    hides_rows: bool


def _scoped(outer: CallerIdentity, tenant: str, hides_rows: bool) -> ScopedCaller:
    caller = ScopedCaller(outer.user, outer.roles, outer.claims)
    caller.outer, caller.tenant, caller.hides_rows = outer, tenant, hides_rows
    return caller


def within_tenant(key: Value = None, *_: Value) -> None:
    """Hide the rows of other tenants until the calling handler returns. `()` shows them again."""
    cause, caller = CURRENT.get().cause, _in_all_tenants(current_caller())
    if cause is None or not is_restricted(caller) or isinstance(caller, JobIdentity):
        return
    is_key = key is not None and type(key) not in (dict, list)
    cause.caller = _scoped(caller, text(key), hides_rows=True) if is_key else caller


def _in_all_tenants(caller: CallerIdentity) -> CallerIdentity:
    return caller.outer if type(caller) is ScopedCaller else caller


def _reading_all_tenants(caller: CallerIdentity) -> CallerIdentity:
    if type(caller) is ScopedCaller and caller.hides_rows:
        return _scoped(caller.outer, caller.tenant, hides_rows=False)
    return caller


def scope_changes(handlers: Iterable[HandlerInfo]) -> Iterator[tuple[HandlerInfo, Rights]]:
    """Yield the handlers that do not simply run in the scope of their caller."""
    for info in handlers:
        if info.runs_as == "system":
            continue
        if info.tenant_scope == LEAVES_TENANT:
            yield info, _in_all_tenants
        elif info.route and info.route.method != "GET" and not info.route.page:
            # A hidden row could switch off a check, and a button must not do more than its route.
            yield info, _reading_all_tenants
        elif info.tenant_scope:
            yield info, lambda caller: caller  # the scope that it sets ends with it
