"""Reports where a program can give somebody the name of an identity provider's user."""

from collections.abc import Iterator

lazy from somart.core.model.user_prefixes import is_reserved

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.identity_handlers import AUTHENTICATE, LOGIN, identity_handlers
from ...frontend.diagnostics import Diagnostic
from ...manifest import ProviderSection
from ...resolve.access.rights import client_handlers
from ...resolve.code.bodies import Body, handler_body
from ...resolve.code.call_syntax import literal_string, written_entries
from ...resolve.code.effects import Operation
from ..context import CheckContext, diagnose
from .password_paths import PASSWORD_BUILTINS, may_skip_password

_NAMING = ("sign_in", "issue_token")


def check_user_names(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the handlers whose users the runtime does not keep apart from a provider's."""
    if not (providers := list(_providers(context))):
        return
    for entry, node, start, is_enforced in _names(context):
        for title, provider in providers:
            has_prefix = is_reserved(provider.user_prefix or "")
            is_shared = entry.name in (provider.shared_with or ())
            if (
                is_shared
                or (is_enforced and has_prefix)
                or _differs(start, is_reserved(start), provider)
            ):
                continue
            how = "" if isinstance(node, n.Handler) else " with `sign_in` or `issue_token`"
            message = f"'{entry.name}' can give a caller the name of a user of {title}{how}"
            yield diagnose("W409", message, node, _fix(entry.name, title, has_prefix))


def names_user(operation: Operation) -> bool:
    """Return whether an operation gives a client a session or a token."""
    return operation.name in _NAMING and bool(operation.args) and operation.slot is None


def _fix(handler: str, title: str, has_prefix: bool) -> str:
    fix = 'begin its names with a fixed text such as "local:"'
    if not has_prefix:
        fix = f'if the provider has no users yet, give it `user_prefix = "NAME:"`; or else {fix}'
    return f'{fix}. If they are the same users, write `shared_with = ["{handler}"]` in {title}'


def _providers(context: CheckContext) -> Iterator[tuple[str, ProviderSection]]:
    """Yield the providers. One whose users the `[login]` handler renames keeps no prefix."""
    manifest = context.manifest
    yield from (("[auth.oidc]", provider) for provider in manifest.oidc)
    logins = (handler_body(*pair) for pair in identity_handlers(context.program, LOGIN))
    is_renamed = any(
        not (isinstance(user, n.Field) and user.name == "user")
        for body in logins
        for user in _user_fields(context, body)
    )
    for name, provider in manifest.login.items():
        renamed = ProviderSection(user_claim="", shared_with=provider.shared_with)
        yield f"[auth.login.{name}]", renamed if is_renamed else provider


def _names(context: CheckContext) -> Iterator[tuple[Body, n.Node, str, bool]]:
    """Yield each handler that names a user other than its caller, with the node that does so.

    The known start of the name follows, and whether the runtime rejects reserved prefixes there.
    """
    effects = context.effects
    for entry in client_handlers(context.program):
        operations = [operation for operation, _ in effects.reached(entry, Effect.ANY)]
        has_password = any(operation.name in PASSWORD_BUILTINS for operation in operations)
        for body, node, _, _, args, _ in filter(names_user, operations):
            user = _definition(context, body, args[0])
            if not _is_caller(context, body, user):
                is_enforced = has_password and not may_skip_password(effects.graph, entry, node)
                yield entry, node, _known_start(user), is_enforced
    for cell, handler in identity_handlers(context.program, AUTHENTICATE):
        entry = handler_body(cell, handler)
        starts = {_known_start(user) for user in _user_fields(context, entry)}
        yield entry, handler, starts.pop() if len(starts) == 1 else "", False


def _user_fields(context: CheckContext, entry: Body) -> Iterator[n.Node]:
    """Yield the values of `user` in the records that a handler and its helpers build."""
    for body in context.effects.graph.reachable([entry]):
        for node in context.resolution.nodes(body):
            values = (value for name, value in written_entries(node) if name == "user")
            yield from (_definition(context, body, value) for value in values)


def _definition(context: CheckContext, body: Body, value: n.Node) -> n.Node:
    """Return the only value of a local variable, or else the expression itself."""
    if not isinstance(value, n.Name) or value.name in body.params:
        return value
    nodes = context.resolution.nodes(body)
    match [x for x in nodes if isinstance(x, n.Let | n.Assign) and x.name == value.name]:
        case [n.Let(_, only)]:
            return only
    return value


def _is_caller(context: CheckContext, body: Body, user: n.Node) -> bool:
    match user:
        case n.Field(n.Name(name), "user") if body.handler:
            return name in context.program.requests(body.handler)
    return False


def _known_start(user: n.Node) -> str:
    match user:
        case n.Str(parts=(str(start), *_)):
            return start
        case n.Binary("+", left, _):
            return _known_start(left)
    return literal_string(user) or ""


def _differs(start: str, is_prefix: bool, provider: ProviderSection) -> bool:
    """Return whether no user of a provider has a name that begins with `start`."""
    if prefix := provider.user_prefix:
        return not (start.startswith(prefix) or prefix.startswith(start))
    return is_prefix and provider.user_claim in (None, "sub")  # nobody chooses a `sub`
