"""Reports an identity provider that lets everybody in, unless soma.toml says that it should."""

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.declarations.identity_handlers import FIRST_LOGIN, LOGIN, identity_handlers
from ...frontend.diagnostics import Diagnostic, Severity
from ...manifest import LoginSection, OidcSection, span_of_key
from ...resolve.access.rights import client_handlers
from ...resolve.annotations.access_control import access_of
from ...resolve.code.bodies import handler_body
from ..context import CheckContext

_PUBLIC_ISSUER = re.compile(
    r"(https://)?(accounts\.google\.com|appleid\.apple\.com|gitlab\.com"
    r"|token\.actions\.githubusercontent\.com)/?"
)
"""The issuers that give anybody a token for any audience. Others are the program's own tenant."""


def check_open_logins(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each login that nothing restricts, and each public issuer of bearer tokens."""
    manifest = context.manifest
    if not (manifest.login or manifest.oidc) or not _serves_any_user(context):
        return
    if not _may_reject_login(context):
        for name in (name for name, login in manifest.login.items() if _is_open(login)):
            yield _open_provider(context, f"auth.login.{name}", " or a `[login]` handler")
    for provider in filter(_is_open, manifest.oidc):
        issuers = (
            provider.issuer if isinstance(provider.issuer, tuple) else (provider.issuer or "",)
        )
        if any(map(_PUBLIC_ISSUER.fullmatch, issuers)):
            yield _open_provider(context, "auth.oidc", "")


def _is_open(provider: LoginSection | OidcSection) -> bool:
    # Anybody can verify an address of their own.
    required = (claim for claim in provider.require_claims or () if not claim.endswith("_verified"))
    return not (provider.allow_everyone or provider.tenants or any(required))


def _serves_any_user(context: CheckContext) -> bool:
    """Return whether a login without a role may be worth more than none."""
    for body in client_handlers(context.program):
        if body.handler is not None:
            access = access_of(body.handler)
            is_personal = (access and access.user) or context.program.requests(body.handler)
            if is_personal and not (access and (access.roles or access.signed)):
                return True
    return False


def _may_reject_login(context: CheckContext) -> bool:
    for cell, handler in identity_handlers(context.program, LOGIN, FIRST_LOGIN):
        if handler.returns is not None and handler.returns.optional:
            return True
        for body in context.effects.graph.reachable([handler_body(cell, handler)]):
            nodes = context.resolution.nodes(body)
            calls = (node.name for node in nodes if isinstance(node, n.Call))
            if "response" in calls or any(isinstance(node, n.Require) for node in nodes):
                return True
    return False


def _open_provider(context: CheckContext, section: str, handler: str) -> Diagnostic:
    source = context.manifest.source
    message = f"soma.toml: everybody who has an account at the provider of [{section}] is a user"
    fix = (
        f'admit only your own users, with `require_claims = {{ hd = "example.org" }}`{handler}; if'
        " all of them may log in, write `allow_everyone = true`"
    )
    span = span_of_key(source, section, None) if source else None
    return Diagnostic("E615", Severity.ERROR, message, span, "open_login", fix=fix)
