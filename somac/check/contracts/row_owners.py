"""Decides whether a route reads a row for its owner, who may then receive the row's tokens."""

from collections.abc import Iterator

from somart.core.base.secret_text import is_secret_name

from ...flow import values as v
from ...flow.row_uses import ARGUMENT, RowEvaluator
from ...flow.typed_values import any_request
from ...flow.values import Value
from ...frontend import nodes as n
from ...frontend.program import Program
from ...resolve.access.policies import restricting
from ...resolve.access.rights import is_exempt
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation, effects_of

_USER = v.field(any_request(), "user")


def is_for_owner(program: Program, route: Body, slot: n.Slot, read: n.Node, secret: str) -> bool:
    """Return whether the key of a read, a test or a policy ties a row to the caller.

    That a test exists is enough, as a false alarm would cost more than a test that is wrong.
    """
    code = RowEvaluator(program)
    code.evaluate(route)
    keys = code.keys.get(id(read), [v.UNIT])
    if all(v.CALLER in key.uses or _is_credential(key) for key in keys):
        return True
    if any(use.name == "check_password" for use in _operations(program, route)):
        return True
    record = program.records.get(slot.type.args[-1].name)
    fields = {f".{field.name}" for field in record.fields} if record else set()
    # A caller who must present the secret has it already.
    if any(side.operator == f".{secret}" for test in code.equalities for side in test.operands):
        return True
    if any(side.operator in fields for side in _compared_with_user(code)):
        return True
    policies = [] if is_exempt(route) else restricting(program, slot)
    for policy in policies:
        code = RowEvaluator(program)
        code.call(policy.body, [any_request(), v.apply("the key"), v.apply("the row")])
        if any(_compared_with_user(code)):
            return True
    return False


def _operations(program: Program, route: Body) -> list[Operation]:
    effects = effects_of(program)
    return effects.in_bodies(effects.graph.reachable([route]))


def _is_credential(key: Value) -> bool:
    """Return whether a key is made from an argument such as `token`."""
    if key.operator.startswith((ARGUMENT, ".")) and is_secret_name(key.operator):
        return True
    return any(map(_is_credential, key.operands))


def _compared_with_user(code: RowEvaluator) -> Iterator[Value]:
    for test in code.equalities:
        others = [side for side in test.operands if side.digest != _USER.digest]
        if len(others) == 1 and others[0] is not v.UNIT:
            yield others[0]
