"""Follows a row into which a route merges its input, since its other fields stay known.

let row = { ...old, ...draft }      →   let row = old
require row.owner == req.user           require row.owner == req.user
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import Program
from ..resolve.code.bodies import Body
from ..workflows import syntax as s
from .declared_types import whole
from .route_paths import Origin, Path, RouteValues


def without_input(values: RouteValues, line: n.Stmt, path: Path) -> s.Lines | None:
    """Return the copy of a merge and advance the path, or return None for any other statement."""
    match line:
        case n.Let(name, value) | n.Assign(name, "=", value) if isinstance(value, n.Merge):
            first, *others = value.args
        case n.Let(name, value) | n.Assign(name, "=", value) if isinstance(value, n.Update):
            first, others = value, []
        case _:
            return None
    fields = [*_replaced_fields(values.program, values.body, first, others)]
    if not isinstance(first, n.Update) or None in fields or name in path.unknown:
        return None
    is_own = first.base == n.Name(name) and isinstance(line, n.Assign)
    is_known = is_own or values.origin(first.base, path) is Origin.KNOWN
    if not is_known or values.leaves_trace(walk(value)):
        return None
    if not is_own:
        path.bind([name], Origin.KNOWN, first.base)
    path.fields |= {(name, str(field)) for field in fields}
    if isinstance(line, n.Assign):
        return [] if is_own else [replace(line, value=first.base)]
    return [s.let(name, first.base)]


def _replaced_fields(
    program: Program, body: Body, first: n.Node, others: Sequence[n.Node]
) -> Iterator[str | None]:
    """Yield the fields that the parts of a merge set, or None for a part that may set any."""
    for part in (first, *others):
        if not isinstance(part, n.RecordBuilder):
            yield None
            continue
        yield from (key.value if type(key) is n.Str else None for key, _ in part.entries)
        if part is not first and part.base is not None:
            record = _record_of(program, body, part.base)
            yield from [field.name for field in record.fields] if record else [None]


def _record_of(program: Program, body: Body, value: n.Expr) -> n.RecordFields | None:
    """Return the record type of a parameter, or of a variable with the value of a form."""
    assert body.handler is not None
    types = {param.name: param.type for param in body.handler.params}
    lets = {node.name: node.value for node in walk(body.root) if isinstance(node, n.Let)}
    if isinstance(value, n.Name) and value.name not in types:
        value = lets.get(value.name, value)
    match value:
        case n.Name(name) if name in types:
            return program.records.get(whole(types[name]).name)
        case n.Propagate(n.Name(name) | n.Call("bind_form", (n.Name(name), *_))) if name in types:
            return program.records.get(next(iter(types[name].args), s.ANY).name)
    return None
