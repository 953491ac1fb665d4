"""Decides whether a route reads a row for its owner, who may then receive the row's tokens."""

from collections.abc import Iterator

from somart.core.base.secret_text import is_secret_name

from ...flow import values as v
from ...flow.values import Value
from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import KEY
from ...frontend.declarations.tenant_slots import tenant_path
from ...frontend.program import Program
from ...resolve.access.policies import restricting
from ...resolve.access.rights import is_exempt
from ...resolve.code.bodies import Body
from . import condition_shapes as s
from .call_shapes import CallShapes, Step, call_shapes, is_ownership, is_privilege
from .condition_shapes import CALLER, INPUT, ITEM, Alternatives
from .insertions import is_new
from .value_shapes import alternatives_of


def is_for_owner(program: Program, route: Body, slot: n.Slot, read: n.Node, secret: str) -> bool:
    """Return whether the key of a read, a test or a policy ties a row to the caller.

    That a test exists is enough, as a false alarm would cost more than a test that is wrong.
    """
    call = call_shapes(program, route)
    reads = [step for step in call.steps if step.operation.node is read]
    if reads and all(map(_has_callers_key, reads)):
        return True
    if any(step.operation.name == "check_password" for step in call.steps):
        return True
    tests = (*call.code.known(call.code.position), *(*x.tests for x in call.code.outcomes))
    if any(_identifies_caller(call, test, slot, secret) for test in _equalities(*tests)):
        return True
    policies = [] if is_exempt(route) else restricting(program, slot)
    if policies and tenant_path(slot) == KEY:  # the row is the tenant's own, such as its webhook
        return True
    return any(_admits_only_owners(alternatives_of(program, policy)) for policy in policies)


def _has_callers_key(read: Step) -> bool:
    """Return whether a key is the caller's, was just made, or is an argument like `token`."""
    uses = read.uses
    # The caller's row may name other rows of its slot, and a List in it those of other users.
    is_own = uses.under(CALLER) and not uses.under(ITEM) and id(read.outcome.slot) not in uses.slots
    return (
        bool(is_own) or any(map(is_new, read.args)) or any(map(is_secret_name, uses.under(INPUT)))
    )


def _equalities(*tests: Value) -> Iterator[Value]:
    """Yield the equalities that help some tests to hold."""
    for test in tests:
        opposite = v.negation(test)
        if test.operator in ("&&", "||"):
            yield from _equalities(*test.operands)
        elif opposite.operator in ("&&", "||"):
            yield from _equalities(*map(v.negation, opposite.operands))
        elif test.operator == "==":
            yield test


def _identifies_caller(call: CallShapes, equality: Value, slot: n.Slot, secret: str) -> bool:
    """A caller who must present the secret has it already."""
    sides = [call.shape(side) for side in equality.operands]
    return any(
        id(slot) in stored.atom.slots
        and (other.path == s.USER or f".{secret}" in stored.atom.fields)
        for stored, other in (sides, sides[::-1])
    )


def _admits_only_owners(policy: Alternatives) -> bool:
    """Privileged callers may pass too, but a case for everybody makes the rows public."""
    others = [atoms for atoms in policy if not any(map(is_ownership, atoms))]
    are_privileged = (any(x.under(CALLER) and is_privilege(x) for x in atoms) for atoms in others)
    return len(others) < len(policy) and all(are_privileged)
