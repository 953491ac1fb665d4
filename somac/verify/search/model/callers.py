"""The callers that can exist, by the ways in which a program identifies its users.

    sign_in(name)  sign_in(name, ["clerk"])    →    a user is a clerk or has no role, and no claims

API keys and identity providers can state any roles and claims. So can the deployment of a program
that has no login of its own.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from somart.core.context.call_context import OPERATOR_ROLE, Identity
from somart.core.model.program_spec import HandlerInfo
from somart.core.validation.dispatcher import Principal, denial

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect
from ....frontend.declarations.identity_handlers import (
    AUTHENTICATE,
    SESSION_ROLES,
    identity_handlers,
)
from ....frontend.declarations.settings import setting_read
from ....frontend.program import Program, per_program
from ....manifest import Manifest
from ....resolve import resolve
from ....resolve.code.bodies import Body, handler_body
from ....resolve.code.call_syntax import literal_string, written_fields
from ....resolve.code.effects import Operation, effects_of


class Login(NamedTuple):
    """A way to become a `user` with some `roles`. None stands for whatever the program computes."""

    user: str | None = None
    roles: tuple[str, ...] | None = None
    has_claims: bool = True


class Logins(NamedTuple):
    """The `ways` in which callers are identified.

    If it `has_session_roles`, that handler replaces the roles of a login. It also rejects users,
    unless the program `has_tokens` for an `[authenticate]` handler. `slots` may decide who gets
    which roles and claims at a login. A setting may give any user the `configured_roles`. The
    `[session_roles]` handler `goes_by_name` if it reads no slot.
    """

    ways: Sequence[Login] = (Login(),)
    has_session_roles: bool = False
    has_tokens: bool = False
    slots: frozenset[str] = frozenset()
    configured_roles: frozenset[str] = frozenset()
    goes_by_name: bool = False
    computes_roles: bool = False
    """Whether the program gives roles in combinations that the search does not know."""

    @property
    def give_claims(self) -> bool:
        """Whether any login states claims."""
        return any(login.has_claims for login in self.ways)

    @property
    def operator_roles(self) -> frozenset[str]:
        """The roles that whoever runs the nodes can give to anybody."""
        return self.configured_roles | {OPERATOR_ROLE}

    def closest(self, info: HandlerInfo, wanted: Identity) -> Identity:
        """Return the result of the login that is most like `wanted`, and may best call `info`."""
        if wanted.user is None:
            return wanted
        operator = [role for role in wanted.roles if role in self.operator_roles]
        callers = []
        for login in self.ways:
            roles = wanted.roles if login.roles is None else {*login.roles, *operator}
            callers.append(Identity(login.user or wanted.user, sorted(roles), wanted.claims))

        def distance(caller: Identity) -> tuple[bool, bool, int]:
            is_denied = not (self.has_session_roles or may_call(info, caller))
            return is_denied, caller.user != wanted.user, len({*caller.roles} ^ {*wanted.roles})

        return min(callers, key=distance)


def may_call(info: HandlerInfo, caller: Identity) -> bool:
    """Return whether a caller passes a handler's access rules, given any signature."""
    return denial(info, Principal(caller.user, caller.roles, lambda _senders: True)) is None


def logins_of(program: Program, manifest: Manifest) -> Logins:
    """Return the ways in which the callers of a program are identified."""
    if manifest.auth.keys or manifest.oidc or manifest.login:
        return Logins()
    effects = effects_of(program)
    sessions = [(use.body, login) for use in _login_calls(program) for login in _logins_by(use)]
    identifying = (handler_body(*handler) for handler in identity_handlers(program, AUTHENTICATE))
    tokens = [(body, login) for body in identifying for login in _logins_through(program, body)]
    has_session_roles = bool(identity_handlers(program, SESSION_ROLES))
    if any(login.roles != () for _, login in tokens):
        has_session_roles = False  # It does not apply to these callers.
    granting = [
        body
        for body, login in (*sessions, *tokens)
        if (login.roles != () and not has_session_roles)
        or (login.has_claims and claim_names(program))
    ]
    giving = [handler_body(*x) for x in identity_handlers(program, SESSION_ROLES)]
    configured = _configured_roles(program, giving) if has_session_roles else frozenset()
    granting += giving if configured else ()
    ways = list(dict.fromkeys(login for _, login in (*sessions, *tokens)))
    return Logins(
        ways or [Login()],
        has_session_roles,
        has_tokens=bool(tokens),
        slots=_slots_read(program, effects.graph.reaching(granting)),
        configured_roles=configured,
        goes_by_name=has_session_roles and not _slots_read(program, giving),
        computes_roles=not has_session_roles and any(login.roles is None for login in ways),
    )


def _slots_read(program: Program, bodies: Iterable[Body]) -> frozenset[str]:
    effects = effects_of(program)
    reads = effects.in_bodies(effects.graph.reachable(bodies), Effect.READ_SLOT)
    return frozenset(use.slot[1].name for use in reads if use.slot)


def _configured_roles(program: Program, handlers: Sequence[Body]) -> frozenset[str]:
    """Return the roles that `[session_roles]` names if it reads a setting, such as the admins.

    The search does not guess the value of that setting for which a user gets them.
    """
    effects = effects_of(program)
    nodes = [*effects.resolution.nodes(body) for body in effects.graph.reachable(handlers)]
    if not any(map(setting_read, nodes)):
        return frozenset()
    lists = (node for node in nodes if isinstance(node, n.ListLit))
    pushed = (*node.args[1:] for node in nodes if isinstance(node, n.Call))
    strings = map(literal_string, (*(*node.items for node in lists), *pushed))
    return frozenset(filter(None, strings)) - {OPERATOR_ROLE}


def identifying_bodies(program: Program) -> list[Body]:
    """Return the code that decides which callers exist."""
    handlers = identity_handlers(program, AUTHENTICATE, SESSION_ROLES)
    return [*(handler_body(*x) for x in handlers), *(use.body for use in _login_calls(program))]


def _login_calls(program: Program) -> list[Operation]:
    effects = effects_of(program)
    served = (body for body in effects.graph.bodies if body.cell.kind != "test")
    uses = effects.in_bodies(served)
    logins = (use for use in uses if use.name in ("sign_in", "issue_token"))
    return [use for use in logins if use.args and use.slot is None]


def _logins_by(call: Operation) -> list[Login]:
    """Return what a call of `sign_in` or `issue_token` can give."""
    user, roles, claims = (*call.args, n.Unit(), n.Unit())[:3]
    has_claims = not isinstance(claims, n.Unit)
    return [Login(literal_string(user), names, has_claims) for names in _role_lists(roles)]


def _role_lists(roles: n.Node | None) -> list[tuple[str, ...] | None]:
    """Return the Lists that an expression chooses from. None stands for a computed one."""
    match roles:
        case n.If(_, then, otherwise):
            return _role_lists(then) + _role_lists(otherwise)
        case n.Match(_, arms):
            return [*_role_lists(arm.body) for arm in arms]
        case n.Block((*_, last)) | n.ExprStmt(last):
            return _role_lists(last)
        case n.Unit() | None:
            return [()]
    items = roles.items if isinstance(roles, n.ListLit) else (roles,)
    names = [literal_string(item) for item in items]
    return [None if None in names else tuple(filter(None, names))]


def _logins_through(program: Program, authenticator: Body) -> list[Login]:
    """Return what an `[authenticate]` handler may give, by the fields that its code can produce."""
    effects = effects_of(program)
    code = effects.graph.reachable([authenticator])
    nodes = (*effects.resolution.nodes(body) for body in code)
    records = [fields for node in nodes if (fields := written_fields(node))]
    stored = set[str]()
    for use in effects.in_bodies(code):
        if use.effects & (Effect.PYTHON | Effect.NETWORK) or use.name == "from_json":
            return [Login()]
        if use.slot and use.slot[1].type.args:
            row = use.slot[1].type.args[-1].name
            if row in ("Any", "Map"):
                return [Login()]
            if row in program.records:
                stored.update(field.name for field in program.records[row].fields)
    callers = [fields for fields in records if "user" in fields or "roles" in fields]
    lists = [*_role_lists(fields.get("roles")) for fields in callers] or [()]
    has_claims = "claims" in stored.union(*records)
    return [Login(None, None if "roles" in stored else names, has_claims) for names in lists]


@per_program
def tested_roles(program: Program) -> list[str]:
    """Return the roles that policies and handlers look for among those of their caller."""
    roles = set()
    for node in _served_nodes(program):
        match node:
            case n.Call(_, (n.Field(_, "roles"), n.Str(role))):
                roles.add(role)
    return sorted(roles)


@per_program
def claim_names(program: Program) -> list[str]:
    """Return the claims that policies and handlers read from their caller."""
    names = set()
    for node in _served_nodes(program):
        match node:
            case n.Field(n.Field(_, "claims"), name):
                names.add(name)
            case n.Method(n.Field(_, "claims"), _, (n.Str(name), *_)):
                names.add(name)
    return sorted(names)


def _served_nodes(program: Program) -> Iterator[n.Node]:
    return (*resolve(program).written(cell) for cell in program.live)
