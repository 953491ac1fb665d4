"""Decides whether a route reads a row for its owner, who may then receive the row's tokens."""

from somart.core.base.secret_text import is_secret_name

from ...frontend import nodes as n
from ...frontend.program import Program
from ...resolve.access.policies import restricting
from ...resolve.access.rights import is_exempt
from ...resolve.code.bodies import Body
from . import condition_shapes as s
from .call_shapes import Step, call_shapes, is_ownership
from .condition_shapes import CALLER, INPUT, ITEM, Atom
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
    tests = s.atoms_in(*call.known, *map(call.selections, reads))
    if any(_identifies_caller(test, slot, secret) for test in tests):
        return True
    policies = [] if is_exempt(route) else restricting(program, slot)
    return any(map(is_ownership, s.atoms_in(*(alternatives_of(program, x) for x in policies))))


def _has_callers_key(read: Step) -> bool:
    """Return whether a key comes from the caller's identity, or from an argument like `token`."""
    return bool(read.uses.under(CALLER)) or any(map(is_secret_name, read.uses.under(INPUT)))


def _identifies_caller(test: Atom, slot: n.Slot, secret: str) -> bool:
    """A caller who must present the secret has it already."""
    if not test.is_equality or id(slot) not in test.slots:
        return False
    is_own_field = test.slots == {id(slot)}
    presents_secret = f".{secret}" in test.fields or f"{ITEM}.{secret}" in test.paths
    return presents_secret or (is_own_field and s.USER in test.paths)
