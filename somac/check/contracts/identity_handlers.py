"""Checks of the handlers that identify a caller or give its roles, and of login paths."""

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.identity_handlers import (
    AUTHENTICATE,
    CALLER_TYPE,
    FIRST_LOGIN,
    IDENTITY_KINDS,
    LOGIN,
    SESSION_ROLES,
    identity_handlers,
    identity_kind,
    users_slot,
)
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ...resolve.annotations.access_control import credential_source, names_of
from ...resolve.annotations.routes import has_effects, is_published, routed_handlers
from ...resolve.code.bodies import handler_body
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import OUTSIDE
from ..context import CheckContext, error

Problems = Iterator[tuple[str, str]]

_KIND = "invalid_properties"
_FOR_ROLES = Effect.REPEATABLE | Effect.INDIRECT_CALL | Effect.PRINT
_HTTP_TOKEN = re.compile(r"[A-Za-z0-9_.-]+")


def check_identity_handlers(context: CheckContext) -> Iterator[Diagnostic]:
    """Report invalid handlers, and the handlers and routes that `[auth.login]` leaves unused."""
    program, providers = context.program, context.manifest.login
    yield from identity_errors(program)
    yield from _ignored_roles(context)
    if not providers:
        for _, handler in identity_handlers(program, LOGIN, FIRST_LOGIN):
            message = f"handler '{handler.name}' never runs: soma.toml has no login provider"
            fix = (
                "add `[auth.login.NAME]` with `issuer` and `client_id`; "
                "to require a user, write `user`"
            )
            yield error("E406", _KIND, message, handler, fix)
    paths = {f"/auth/{name}/{step}" for name in providers for step in ("login", "callback")}
    for route in (handler.routes[0] for _, handler in routed_handlers(program)):
        if route.path in paths:
            message = f"the path {route.path} belongs to a login provider in soma.toml"
            yield error("E406", _KIND, message, route, "choose another path")


def _ignored_roles(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the roles of a login that a `[session_roles]` handler would replace unread."""
    handlers = identity_handlers(context.program, SESSION_ROLES)
    if not handlers or _may_read_roles(handler := handlers[0][1]):
        return
    for use in context.effects.in_bodies(context.bodies):
        match use.args:
            case (_, n.ListLit(()) | n.Unit(), *_):
                continue
            case (_, roles, *_) if use.name in ("sign_in", "issue_token"):
                message = f"these roles are ignored, because '{handler.name}' gives the roles"
                fix = f"pass `[]`, or let '{handler.name}' read them as `caller.roles`"
                yield error("E406", _KIND, message, roles, fix)


def _may_read_roles(handler: n.Handler) -> bool:
    """Return whether a handler uses more of its caller than the user and the claims."""
    nodes = list(walk(handler.body))
    others = {id(x.target) for x in nodes if isinstance(x, n.Field) and x.name != "roles"}
    names = {x.name for x in nodes if isinstance(x, n.Name) and id(x) not in others}
    return any(param.name in names for param in handler.params)


def identity_errors(program: Program) -> Iterator[Diagnostic]:
    """Yield the first error of each handler. These also keep a program from running."""
    for cell, handler in identity_handlers(program, *IDENTITY_KINDS):
        kind = identity_kind(program, handler)
        if problem := next(_problems(program, cell, handler, kind), None):
            message = f"[{kind}] handler '{handler.name}' {problem[0]}"
            yield error("E406", _KIND, message, handler, problem[1])


def _problems(program: Program, cell: n.Cell, handler: n.Handler, kind: str) -> Problems:
    if is_published(handler):
        yield "cannot have a route or an access rule", "to require a login, write only `user`"
    if not any(cell is live for live in program.live):
        yield "is not in a top-level cell", "move it there"
    if kind == SESSION_ROLES and SESSION_ROLES not in handler.annotations:
        yield "names roles in its annotation", "to require a role, write `role(…)` on a route"
    if sum(note.partition("(")[0] in IDENTITY_KINDS for note in handler.annotations) > 1:
        yield "has a second annotation of this sort", "write one handler for each"
    effects = effects_of(program).summary(handler_body(cell, handler))
    if kind == AUTHENTICATE:
        yield from _credential_problems(program, handler)
        if effects & (Effect.SESSION | Effect.WRITE_STREAM | Effect.COMMIT):
            fix = "move `sign_in`, `sign_out`, `progress` and `each` into a route or a job"
            yield "must be one transaction that leaves the session alone", fix
        if effects & Effect.TRANSACTIONAL and not has_effects(handler):
            fix = "add `effects` to its annotations, or move the write into a route"
            yield "may write, but also runs for GET requests", fix
    elif kind == SESSION_ROLES:
        yield from _hook_problems(program, handler, kind)
        if not _is_role_list(handler.returns):
            yield "must return the roles", "write `-> List<String>`"
        if effects & ~_FOR_ROLES or OUTSIDE in handler.annotations:
            fix = "store the roles in a slot from a route or a job, and only read them here"
            yield "runs in every request, so it may only read slots, settings and the clock", fix
    else:
        yield from _hook_problems(program, handler, kind)
        yield from _login_problems(program, cell, handler, kind)
        if effects & Effect.SIGN_IN:
            yield "calls `sign_in`", "remove it: a [login] handler returns the session's Caller"
        if effects & Effect.COMMIT or OUTSIDE in handler.annotations:
            yield "must be one transaction", "move `each` and `[outside]` work into a job"


def _credential_problems(program: Program, handler: n.Handler) -> Problems:
    source, name = credential_source(program, handler)
    schemes = names_of(handler, AUTHENTICATE)
    types = [param.type.name for param in program.given(handler).params]
    if len(schemes) > 1 or not _HTTP_TOKEN.fullmatch(name):
        yield "does not name one valid scheme, header or cookie", 'write `authenticate("Token")`'
    if source not in ("scheme", "header", "cookie", "request"):
        yield f"cannot take a [{source}] parameter", "take `req: Request`, and read it there"
    if schemes and source != "scheme":
        yield "has a scheme, but no parameter for its token", "add `token: String`"
    if (source, name.lower()) == ("scheme", "basic"):
        if types != ["String", "String"]:
            yield "must take two Strings", "write `(name: String, password: String)`"
    elif not handler.params or types not in ([], ["String"]):
        yield "must take a String, the request, or both", "write `(token: String)`"
    if not _is_caller(program, handler.returns):
        yield "must return the caller", f"write `-> {CALLER_TYPE}?`, or `user` to require a login"


def _hook_problems(program: Program, handler: n.Handler, kind: str) -> Problems:
    """Check a handler of which a program has one, and which takes the caller."""
    if (first := identity_handlers(program, kind)[0][1]) is not handler:
        yield f"duplicates '{first.name}'", "keep only one"
    if len(handler.params) != 1 or not _is_caller(program, handler.params[0].type):
        yield "must take only the caller", f"write `on {handler.name}(caller: {CALLER_TYPE})`"


def _is_role_list(declared: n.TypeRef | None) -> bool:
    if declared is None or declared.optional:
        return False
    return declared.name == "List" and [item.name for item in declared.args] == ["String"]


def _login_problems(program: Program, cell: n.Cell, handler: n.Handler, kind: str) -> Problems:
    if kind == LOGIN:
        if names_of(handler, LOGIN):
            yield "runs for every provider", "write `[login]`, and test `caller.claims.iss`"
        if not _is_caller(program, handler.returns):
            yield "must return the session's caller", f"write `-> {CALLER_TYPE}`"
    elif users_slot(cell, handler) is None:
        fix = "write `first_login(users)` with a `Map<String, …>` of this cell, keyed by user"
        yield "does not name the slot that has the known users", fix
    elif handler.returns is not None:
        yield "has no result", "to change the session's user or roles, add a [login] handler"


def _is_caller(program: Program, declared: n.TypeRef | None) -> bool:
    """Return whether a type is `Caller`, or a record of the program's own with a `user`."""
    record = None if declared is None else program.records.get(declared.name)
    fields = () if record is None else record.fields
    return any((field.name, field.type.name) == ("user", "String") for field in fields)
