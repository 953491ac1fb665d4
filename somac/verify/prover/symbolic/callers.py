"""The request of an arbitrary caller who passes a handler's guards."""

from collections.abc import Iterator

from ....frontend import nodes as n
from ....frontend.program import Program
from ....resolve.access.policies import policies_of
from ....resolve.access.rights import rights_of
from ....resolve.annotations.access_control import access_of
from ....resolve.annotations.claims import claims_record
from ....resolve.annotations.routes import ERROR_HANDLER, is_published
from ....resolve.code.bodies import Body
from ..memory_model import values as v
from ..smt import terms as t
from . import assumptions
from .declared_types import argument
from .execution import Caller, Execution

_ROLES = n.TypeRef("List", (n.TypeRef("String"),))


def request_to(run: Execution, program: Program, handler: n.Handler) -> v.Value:
    """Return the request of a step. Each call for one execution gives the same value."""
    name = f"{run.name} the caller"
    is_known = _needs_user(handler)
    run.assumptions |= {assumptions.CALLERS: None} if is_known else {}
    user = argument(program, f"{name} user", n.TypeRef("String", optional=not is_known))
    roles = argument(program, f"{name} roles", _ROLES)
    # Only a handler that takes the request rejects a caller without the declared claims.
    record = claims_record(program)
    declared = record if program.requests(handler) else None
    claims = any_claims(f"{name} claims")
    if declared:
        claims = argument(program, f"{name} claims", n.TypeRef(declared))
    run.arguments |= {f"{name} claims": n.TypeRef(record)} if record else {}
    if policies_of(program):
        for has_role in _role_conditions(run, handler, roles):
            run.assume(has_role)
    claims = v.choice(user.is_(v.UNIT), v.of_map({}, t.ZERO), claims)
    request = argument(program, name, n.TypeRef("Map"))
    return v.of_map({"user": user, "roles": roles, "claims": claims}, request.size, request)


def any_claims(name: str) -> v.Value:
    """Return a Map of any claims. They come from JSON, so the model knows all their types."""
    modelled = tuple(kind for kind in v.ANY if kind != v.OTHER)

    def read(path: t.Path, part: str, sort: t.Sort, at: tuple[t.Term, ...]) -> t.Term:
        return t.apply(t.Symbol("input", name, path, part), sort, *at)

    return v.symbolic(read, lambda path: modelled if path else (v.MAP,))


def passes_guards(run: Execution, handler: n.Handler, request: v.Value) -> t.Term:
    """Return what the guards of a handler guarantee about a request."""
    has_user = request.field("user").is_(v.STRING) if _needs_user(handler) else t.TRUE
    return t.and_(has_user, *_role_conditions(run, handler, request.field("roles")))


def _needs_user(handler: n.Handler) -> bool:
    access = access_of(handler)
    return access is not None and bool(access.user or access.roles)


def _role_conditions(run: Execution, handler: n.Handler, roles: v.Value) -> Iterator[t.Term]:
    if (access := access_of(handler)) is None:
        return
    for guard in (access, *access.also):
        if guard.roles:
            at = run.fresh("String")
            named = (t.eq(roles.item(at).atom, t.string(role)) for role in guard.roles)
            yield t.and_(roles.member(at), t.or_(*named))


def caller_of(run: Execution, program: Program, body: Body) -> Caller | None:
    """Return the caller that policies see in an external call, or None for the system."""
    if body.handler is None or not rights_of(program).is_restricted(body):
        return None
    if ERROR_HANDLER in body.handler.annotations:  # It is anonymous, whatever its request.
        return Caller(_identity(run, {"user": v.NULL}))
    request = request_to(run, program, body.handler)
    fields = {name: request.field(name) for name in ("user", "roles", "claims")}
    # A handler without a route or a guard may well be meant for `soma run`.
    is_system = t.FALSE if is_published(body.handler) else run.fresh("Bool")
    return Caller(_identity(run, fields), is_system)


def job_caller(run: Execution, program: Program, body: Body) -> Caller | None:
    """Return any caller who may have enqueued a job, for the job or one of its callbacks."""
    rights = rights_of(program)
    if not (rights.is_restricted(body) or rights.is_confined(body)):
        return None
    fields = {"user": run.unknown((v.UNIT, v.STRING)), "claims": run.unknown((v.MAP,))}
    fields["roles"] = argument(program, f"{run.name} roles", _ROLES)
    is_system = (
        run.fresh("Bool") if rights.may_be_system(body) or rights.is_scripted(body) else t.FALSE
    )
    identity, kept = _identity(run, fields), rights.kept_slots(body)
    if not rights.is_confined(body):
        return Caller(identity, is_system, kept)
    is_confined = run.fresh("Bool")
    if not rights.is_restricted(body):  # no user enqueues it
        is_system = t.not_(is_confined)
    return Caller(identity, is_system, kept, is_confined, run.fresh("String"))


def _identity(run: Execution, fields: dict[str, v.Value]) -> v.Value:
    rest = run.unknown((v.MAP,))
    return v.of_map(fields, rest.size, rest)
