"""Redirects whose host a client can choose, which lend a site's name to phishing links."""

from __future__ import annotations

from collections.abc import Iterator

from somart.core.values.response_marker import REDIRECT_STATUSES

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ..context import CheckContext
from .findings import BuiltinUse, builtin_uses, trap
from .host_flow import HostFlow
from .untrusted_urls import is_stored_by_client


def check_redirects(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each redirect without a fallback whose address may come from a request."""
    for body in context.bodies:
        if body.native:
            continue
        for use in builtin_uses(context, body):
            addresses = _unchecked_addresses(use)
            if any(_is_chosen_by_client(context, body, address) for address in addresses):
                message = "a client can choose the site to which this redirects"
                fix = (
                    'write `redirect(…, "/")`, which uses "/" for an address on another site; if'
                    " you have checked it against a list of your own, wrap it in `external_url(…)`"
                )
                # No edit: it would break a redirect to another site that the program has checked.
                yield trap("A496", message, use.node, fix)


def _is_chosen_by_client(context: CheckContext, body: Body, address: n.Expr) -> bool:
    if isinstance(address, n.Call) and address.name == "external_url":
        return False
    return HostFlow(context).reaches(body, address) or is_stored_by_client(context, body, address)


def _unchecked_addresses(use: BuiltinUse) -> list[n.Expr]:
    """Return the address of `redirect(address)` or of `response(302, …, "Location", address)`."""
    if use.name == "redirect":
        is_status = len(use.args) == 2 and any(x.kind == "Int" for x in use.type(1).options)
        return [use.args[0]] if len(use.args) == 1 or is_status else []
    if use.name != "response" or use.integer(0) not in REDIRECT_STATUSES:
        return []
    names = range(2, len(use.args) - 1, 2)
    return [use.args[at + 1] for at in names if (use.string(at) or "").lower() == "location"]
