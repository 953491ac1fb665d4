"""Reports the rights that a user can take or keep against the program's intent."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.identity_handlers import LOGIN, SESSION_ROLES, identity_handlers
from ...frontend.declarations.policies import ANY_CALLER
from ...frontend.diagnostics import Diagnostic
from ...resolve.access.policies import policies_of
from ...resolve.annotations.access_control import FIXED_ROLES
from ...resolve.code.bodies import handler_body
from ..context import CheckContext, error
from .user_names import names_user
lazy from ..access.fixed_roles import fixed_roles
lazy from ..access.self_grants import self_grants


def check_fixed_roles(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the roles from a slot that no `[session_roles]` handler reads again."""
    program, effects = context.program, context.effects
    reread: set[int] = set()
    for cell, handler in identity_handlers(program, SESSION_ROLES):
        reads = effects.reached(handler_body(cell, handler), Effect.READ_SLOT)
        reread |= {id(read.slot[1]) for read, _ in reads if read.slot}
        fields = (node for node in context.nodes(handler.body) if isinstance(node, n.Field))
        given = [n.Name(param.name) for param in handler.params]
        if reread and not any(x.name == "roles" and x.target in given for x in fields):
            return  # it replaces the roles of the login
    logins = [use for use in effects.in_bodies(context.bodies) if names_user(use)]
    logins = [use for use in logins if use.args[1:2] not in ((), (n.ListLit(()),))]
    if not (logins or identity_handlers(program, LOGIN)):
        return
    fixed = {id(x.node): x for x in fixed_roles(program, logins) if id(x.slot) not in reread}
    for node, body, slot in fixed.values():
        message = (
            f"these roles depend on '{slot.name}' only at the login, so a withdrawn role keeps"
            " working"
        )
        fix = (
            f"read them at each request, in `on roles_of(caller: Caller) -> List<String>"
            f" [{SESSION_ROLES}]`; if they may last as long as the session or token, add"
            f" `{FIXED_ROLES}` to '{body.name}'"
        )
        yield error("E612", "fixed_roles", message, node, fix)


def check_self_grants(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each write once, for the first route and field."""
    program, reported = context.program, set()
    if not (policies_of(program) or identity_handlers(program, SESSION_ROLES)):
        return
    for step, (slot, field, _, reader) in self_grants(program):
        write, route = step.operation, step.call.entry.name
        if id(write.node) in reported:
            continue
        reported.add(id(write.node))
        part = f"`{field}` in" if field else "a value of"
        message = (
            f"a client of '{route}' can choose {part} '{slot.name}', by which {reader} grants"
            " access"
        )
        fix = (
            f"take {f'`{field}`' if field else 'it'} from the stored row or a constant, or let only"
            f" privileged callers write it; if anybody may choose it, add `{ANY_CALLER}` to"
            f" '{write.body.name}'"
        )
        yield error("E613", "self_grant", message, write.node, fix)
