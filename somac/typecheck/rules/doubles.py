"""The typing rules of `stub`, `calls` and `passthrough`. The runtime checks computed targets."""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.catalogue.builtins import Effect, builtins_with
from ...frontend.program import Program, per_program, python_of
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.jobs import is_outside
from ...resolve.code.name_resolution import resolve
from .. import model as t
from ..context import BodyContext
from ..model import Type

DOUBLES = ("stub", "calls", "passthrough")
_CONNECTIONS = {name for name in builtins_with(Effect.NETWORK) if not name.startswith("http_")}


def double_call(context: BodyContext, name: str, args: Sequence[n.Expr]) -> Type:
    """Check the target and the results of a double, and return the type of the call."""
    callee = _handler(context, args[0])
    if callee is not None and name == "stub":
        wanted = context.declarations.result(callee)
        if wanted.dynamic and context.signatures.result(callee).kind in (*t.SCALARS, "Record"):
            wanted = context.signatures.result(callee)
        for result in args[1:]:
            found = context.type(result)
            if not (is_outside(callee) and (found.is_error or found.is_response)):
                context.expect(result, wanted, f"result of '{callee.name}'", converts=False)
    if callee is None:
        for reply in args[1:]:
            context.send(reply)
    return t.LIST if name == "calls" else t.UNIT


@per_program
def _replaceable(program: Program) -> dict[str, Body]:
    return {
        written: body
        for body in resolve(program).bodies()
        if is_outside(body) or (body.handler and python_of(body.handler))
        for written in (body.name, f"{body.cell.name}.{body.name}")
    }


def _handler(context: BodyContext, target: n.Expr) -> Body | None:
    name = literal_string(target)
    if name is None or " " in name or name == "*" or name in _CONNECTIONS:
        return None
    known = _replaceable(context.resolution.program)
    if name not in known:
        near = nearest(name, known)
        fix = f'write "{near}"' if near else 'name one, or a request such as "POST https://…"'
        context.reject(target, f"'{name}' is not an [outside] or Python handler", fix)
    return known.get(name)
