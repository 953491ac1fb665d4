"""Idioms of web frameworks and of SQL that are valid in Soma, but mean something else."""

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import options
from ..context import CheckContext
from .findings import builtin_uses, trap
from .statements import tails

_ERROR_STATUSES = range(400, 600)
_END = re.compile(r"(^|_)(end|stop|until|upto|to|last|high|hi)($|_)")


def check_framework_habits(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report `return (body, 404)` in a route, and `take(limit) |> drop(offset)`."""
    # In a declared record, such as the result of a link checker, a status is data.
    is_record = bool(context.types.declarations.result(body).name)
    if body.handler and body.handler.routes and not is_record:
        returned = (node.value for node in context.nodes(body.root) if type(node) is n.Return)
        for result in (*tails(value) for value in (body.root, *returned)):
            if (status := _status_in(result)) in _ERROR_STATUSES:
                message = (
                    f"this {status} is a part of the body, and the status is that of a success"
                )
                fix = f"write `fail({status}, …)`; if it is data, declare a record as the result"
                yield trap("A517", message, result, fix)
    for use in builtin_uses(context, body):
        match use.node:
            case n.Call("drop", (n.Call("take", (_, n.Name() as limit)), n.Name() as offset)):
                lets = (let for let in context.nodes(body.root) if isinstance(let, n.Let))
                is_end = any(let.name == limit.name and offset in walk(let) for let in lets)
                if not (is_end or _END.search(limit.name)):
                    message = "this drops from what `take` has left, so later pages are empty"
                    fix = "call `drop` first, and then `take`; for two positions, use `slice`"
                    yield trap("A517", message, use.node, fix)


def _status_in(result: n.Node) -> int | None:
    """Return the number in `(body, 404)` or in `{ status: 404, body }`."""
    match result:
        case n.ListLit((n.Call() | n.Str() | n.Record(), n.Int(status)), is_tuple=True):
            return status
    fields = options((result,))
    number = fields.get("status") or fields.get("status_code") or fields.get("statusCode")
    return number.value if isinstance(number, n.Int) else None
