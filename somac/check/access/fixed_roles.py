"""Finds the roles that a login takes from a slot, and that its session keeps when the row changes.

    sign_in(name, if admins.has(name) { ["admin"] } else { [] })

See design/access-control.md.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ...flow import values as v
from ...flow.values import UNIT, Value
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.identity_handlers import LOGIN, identity_handlers
from ...frontend.program import Program
from ...resolve.annotations.access_control import FIXED_ROLES
from ...resolve.code.bodies import Body, handler_body
from ...resolve.code.effects import Operation
from .call_shapes import Step, call_shapes, steps_of, writes_to
from .insertions import inserts
from .privileges import is_administrative
from .stored_parts import StoredPart, field_in_branches, stored_parts


class FixedRoles(NamedTuple):
    """Roles at a `node` of a `body`, which rest on a `slot`."""

    node: n.Node
    body: Body
    slot: n.Slot


def fixed_roles(program: Program, logins: list[Operation]) -> Iterator[FixedRoles]:
    """Yield those of the `logins`, which give out roles, and of the `[login]` handler."""
    for step in steps_of(program, logins):
        if any(map(_accepts, (step.call.entry, *step.running))):
            continue
        sources = [part for part in _sources(step) if not _is_revoked(program, part)]
        sources += (part for part in _guards(step) if not all(_withdrawals(program, part)))
        if sources:
            yield FixedRoles(step.operation.args[1], step.operation.body, sources[0].slot)
    for cell, handler in identity_handlers(program, LOGIN):
        body = handler_body(cell, handler)
        caller = call_shapes(program, body).result
        user, roles = (field_in_branches(caller, name) for name in ("user", "roles"))
        sources = [x for x in stored_parts(roles, apart_from=user) if not _is_revoked(program, x)]
        if sources and not _accepts(body):
            yield FixedRoles(handler, body, sources[0].slot)


def _accepts(body: Body) -> bool:
    return body.handler is not None and FIXED_ROLES in body.handler.annotations


def _roles(login: Step) -> Value:
    has_roles = login.args[1:] and login.args[1].digest != UNIT.digest
    return login.args[1] if has_roles else v.apply("list")


def _sources(login: Step) -> Iterator[StoredPart]:
    """Yield what decides the roles of a login, also by choosing between it and another one."""
    roles = _roles(login)
    if roles.digest == v.apply("list").digest:
        return
    others = (x for x in login.call.steps if x.operation.name == login.operation.name)
    paths = (other.position.path for other in others if _roles(other).digest != roles.digest)
    opposites = {v.negation(test.value).digest for path in paths for test in path}
    tests = (test.value for test in login.position.path if test.value.digest in opposites)
    yield from stored_parts(roles, *tests, apart_from=login.args[0])


def _guards(login: Step) -> Iterator[StoredPart]:
    """Yield the rows of the user that a login requires before it gives a role that they confer.

    Any login needs an account, so only the names tell `admins.has(user)` from `accounts.has(user)`.
    """
    user, roles = login.args[0], _roles(login)
    names = [role.literal.lower() for role in (roles, *roles.operands) if role.literal]
    for part in stored_parts(*login.call.code.known(login.position), apart_from=user):
        place = f"{part.slot.name}.{part.field}".lower()
        confers = any(is_administrative(name) or name in place for name in names)
        if confers and user.digest in (key.digest for key in part.read.operands):
            yield part


def _is_revoked(program: Program, part: StoredPart) -> bool:
    """Return whether the program ends a user's sessions whenever it changes their roles."""
    withdrawals = list(_withdrawals(program, part))
    return bool(withdrawals) and all(withdrawals)


def _withdrawals(program: Program, part: StoredPart) -> Iterator[bool]:
    """Yield whether each write that may take a role away also calls `sign_out`."""
    for write in writes_to(program, part.slot):
        if write.operation.name == "delete" or _may_lower(write, part):
            yield any(x.operation.effects & Effect.SESSION for x in write.call.steps)


def _may_lower(write: Step, part: StoredPart) -> bool:
    """Return whether a write changes a part of a stored row."""
    row = write.args[-1]
    if part.read.operator == "has" or (write.args[1:] and inserts(write)):
        return False
    if not part.field:
        return row.operator not in ("with", "merge") and row.digest != v.TRUE.digest
    value = field_in_branches(row, part.field)
    is_kept = value.operator == f".{part.field}" and value.operands[0].operator != "merge"
    is_kept = is_kept and id(part.slot) in write.call.shape(value).atom.slots
    return not is_kept and value.digest != v.TRUE.digest
