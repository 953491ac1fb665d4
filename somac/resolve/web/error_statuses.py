"""Finds the handlers whose call is rolled back if they return a status of 400 or above."""

from somart.core.values.response_marker import FIRST_ERROR_STATUS, STATUS

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, per_program
from ..annotations.routes import COMMIT_ON_ERROR
from ..code.bodies import Body
from ..code.effects import effects_of
from ..code.jobs import internal_handlers, is_outside


def status_argument(node: n.Node) -> n.Expr | None:
    """Return the status of a call of `response` or `html`, if it has one."""
    match node:
        case n.Call("response", (status, *_)) | n.Call("html", (status, _, *_)):
            return status
    return None


def rolls_back_on_error(program: Program, body: Body) -> bool:
    """Return whether a call from outside may write and then get an error status, which undoes that.

    The result of a helper is only a value: its caller decides.
    """
    handler = body.handler
    if handler is None or COMMIT_ON_ERROR in handler.annotations or is_outside(body):
        return False
    if body.name.startswith("_") or id(body.root) in internal_handlers(program):
        return False
    if id(body.root) not in _responding_with_errors(program):
        return False
    return bool(effects_of(program).summary(body) & Effect.TRANSACTIONAL)


@per_program
def _responding_with_errors(program: Program) -> frozenset[int]:
    graph = effects_of(program).graph
    building = (
        body for body in graph.bodies if any(map(_may_be_error, graph.resolution.nodes(body)))
    )
    return frozenset(id(body.root) for body in graph.reaching(building))


def _may_be_error(node: n.Node) -> bool:
    """A Map with the key `_status` is a response too, and a Python function may return one."""
    if (status := status_argument(node)) is not None:
        return not (isinstance(status, n.Int) and status.value < FIRST_ERROR_STATUS)
    return isinstance(node, n.PythonCall) or (isinstance(node, n.Str) and node.value == STATUS)
