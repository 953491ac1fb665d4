"""Recognizes a backfill that only fills optional fields, and so allows a rollback.

    backfill (key, row) in notes { notes.set(key, { ...row, token: row.token ?? uuid() }) }

fills `token`. This is only what the code appears to do: the runtime compares each write with the
row that it replaces (design/schemas.md).
"""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.declarations.backfills import WRITES, slot_operation
from ...frontend.program import Program, stored_name
from ..code.bodies import Body
from ..code.call_syntax import written_entries
from ..code.callgraph import call_graph
from .backfills import backfill_bodies


def filled_fields(program: Program, cell: n.Cell, migration: n.Migration) -> list[tuple[str, ...]]:
    """Return the stored fields that each backfill fills. None has any if a step does more."""
    pairs = zip(migration.backfills, backfill_bodies(cell, migration), strict=True)
    fields = [_filled_by(program, step.source, body) for step, body in pairs]
    if migration.steps or not all(fields):
        return [() for _ in fields]
    return fields


def _filled_by(program: Program, source: str, root: Body) -> tuple[str, ...]:
    assert root.handler is not None
    row_type = root.handler.params[0].type.name
    if (record := program.records.get(row_type)) is None:
        return ()
    bodies = call_graph(program).reachable([root])
    changed: set[str | None] = set()
    for body in bodies:
        for call in (node for node in walk(body.root) if isinstance(node, n.Call)):
            slot, operation = slot_operation(call) or ("", "")
            if (slot, operation) == (source, "set"):
                changed.update(_changed_fields(program, body, call.args[-1], set()))
            elif operation in WRITES:
                return ()
    optional = [field for field in record.fields if field.type.optional and field.name in changed]
    if len(optional) < len(changed):
        return ()
    if any(changed.intersection(_fields_computed_with(body, row_type)) for body in bodies):
        return ()
    return tuple(map(stored_name, optional))


def _changed_fields(
    program: Program, body: Body, row: n.Node, seen: set[int]
) -> Iterator[str | None]:
    """Yield the fields that an expression gives a new value, and None for a computed name."""
    if id(row) in seen:
        return
    seen.add(id(row))
    inputs: list[n.Node] = []
    match row:
        case n.Update(base=base):
            yield from (name for name, _ in written_entries(row))
            inputs = [base]
        case n.MapLit() | n.Record():
            yield from (name for name, value in written_entries(row) if not _copies(value, name))
        case n.Name(variable):
            bindings = (node for node in walk(body.root) if isinstance(node, n.Let | n.Assign))
            inputs = [binding.value for binding in bindings if binding.name == variable]
        case n.If():
            inputs = [branch for branch in (row.then, row.otherwise) if branch is not None]
        case n.Block((*_, result)) | n.ExprStmt(result) | n.Return(result):
            inputs = [result]
        case n.Call():
            for edge in call_graph(program).edges_at(body, row):
                yield from _changed_fields(program, edge.callee, edge.callee.root, seen)
    for node in inputs:
        yield from _changed_fields(program, body, node, seen)


def _copies(value: n.Node, field: str | None) -> bool:
    return isinstance(value, n.Field) and value.name == field


def _fields_computed_with(body: Body, row_type: str) -> Iterator[str]:
    """Yield the fields of the row that a body reads, other than to test or keep their values.

    `(row.cents ?? 0) * 100` converts a field, even if no stored row has a value there yet.
    """
    assert body.handler is not None
    rows = {param.name for param in body.handler.params if param.type.name == row_type}
    harmless: set[int] = set()
    for node in walk(body.root):  # a parent comes before its operands
        match node:
            case n.RecordBuilder(args=args):
                harmless.update(map(id, args))
            case n.Record(_, fields):
                harmless.update(id(value) for _, value in fields)
            case n.Let(value=n.Binary("??", kept)) | n.Binary("==" | "!=", kept, n.Unit()):
                harmless.add(id(kept))
            case n.Binary("??", kept) if id(node) in harmless:
                harmless.add(id(kept))
            case n.ExprStmt(kept):
                harmless.add(id(kept))
            case n.Field(n.Name(variable), field) if variable in rows and id(node) not in harmless:
                yield field
