"""Reads the shape of a route's code: its tests, and the ways in which it turns a caller away."""

from collections.abc import Iterator, Sequence
from typing import cast

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.program import Program
from ..resolve.code.bodies import Body
from ..resolve.code.name_resolution import HandlerCall, resolve
from ..workflows import syntax as s
from .route_paths import Path, Work
from .syntax import InvalidPage

_FORBIDDEN = frozenset({401, 403})
_NOT_FOUND = 404
_FIX = (
    "test a value that is computed without those; if this is no check of access, such as a quota,"
    " reject with a status other than 401, 403 and 404"
)


def always_refuses(program: Program, body: Body, lines: Sequence[n.Node], depth: int = 3) -> bool:
    """Return whether some statements evidently end in a rejection or an error response."""
    *others, last = lines or [n.Unit()]
    if any(isinstance(node, n.Return) for line in others for node in walk(line)):
        return False
    match last.value if isinstance(last, n.Return | n.ExprStmt) else last:
        case n.Fail():
            return True
        case n.Call("response" | "html", (n.Int(status), *_)):
            return status >= 400
        case n.Call() as call if depth and (helper := helper_of(program, body, call)):
            return always_refuses(program, helper, helper.block.statements, depth - 1)
    return False


def helper_of(program: Program, body: Body, call: n.Node) -> Body | None:
    """Return the handler that a node calls, if it does."""
    target = resolve(program).function(body, call) if type(call) is n.Call else None
    return target.body if isinstance(target, HandlerCall) and target.body.handler else None


def refuse_if_about_access(route: Body, test: n.Node, guarded: n.Node, path: Path) -> None:
    """Raise InvalidPage if a `test` that cannot be copied seems to decide who has access.

    The rejections that it leads to are in `guarded`.
    """
    statuses = set(_statuses(guarded))
    # After its work, a route may read back a row, or choose where to go.
    is_personal = statuses <= {_NOT_FOUND} and path.uses_caller(test) and path.work is not Work.DONE
    if is_personal or statuses & _FORBIDDEN:
        message = (
            f"this check decides who may see the form of '{route.name}', but the form cannot run"
            " it: it depends on side effects, a loop, a `return` or a `?`"
        )
        raise InvalidPage(message, test, _FIX)


def _statuses(code: n.Node) -> Iterator[int]:
    for node in walk(code):
        match node:
            case n.Refusal(status) | n.Call("response" | "html", (n.Int(status), *_)):
                yield from [status] if status >= 400 else ()


def necessary_parts(test: n.Constraint, holds: bool = True) -> Iterator[n.Expr]:
    """Yield conditions that are all true if a test has the value `holds`.

    `a || !b` is false  →  `!a`, `b`
    """
    match test:
        case n.Unary("!", operand) | n.Not(operand):
            yield from necessary_parts(operand, not holds)
        case n.Binary(op, left, right) if op == ("&&" if holds else "||"):
            yield from (*necessary_parts(left, holds), *necessary_parts(right, holds))
        case _:
            yield test if holds else s.negated(test)


def certain_operands(node: n.Node) -> Sequence[n.Node]:
    """Return the children of a node that are evaluated whatever their values are."""
    match node:
        case n.Binary("&&" | "||" | "??", operand) | n.If(operand) | n.Match(operand):
            return [operand]
        case n.For(_, operand):
            return [operand]
        case n.Lambda() | n.Try() | n.While() | n.Each() | n.Require() | n.Str():
            return []
    return children(node)


def arm_statements(body: n.Node) -> Sequence[n.Stmt]:
    """Return the statements of the arm of a `match`."""
    if isinstance(body, n.Block):
        return body.statements
    if isinstance(body, n.Require | n.If):
        return [body]
    return [n.ExprStmt(cast("n.Expr", body), span=body.span)]
