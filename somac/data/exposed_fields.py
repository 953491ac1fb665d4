"""Finds new fields that a new version withholds from clients, but that old nodes would send.

An old node keeps the fields that it does not know, and only a declared result removes them.
"""

from collections.abc import Iterator

from ..frontend.program import Program
from ..resolve import resolve
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import calls
from ..typecheck import infer
from ..typecheck.model import Type, is_specific

_SENT_ARGUMENT = {"response": 1, "stream_jsonl": 0}


def exposed_fields(old: Program, new: Program) -> Iterator[str]:
    """Yield a warning for each route of `old` that would send a field which `new` withholds."""
    successors = _routes(new)
    for name, route in _routes(old).items():
        if _has_declared_result(old, route):
            continue
        sent = _sent_fields(new, successors[name]) if name in successors else set()
        intended = {field for _, field in sent}
        records = {record for record, _ in _sent_fields(old, route)}
        for record in sorted(records & old.records.keys() & new.records.keys()):
            known = intended | {field.name for field in old.records[record].fields}
            for field in new.records[record].fields:
                if field.name not in known and field.was is None:
                    yield (
                        f"old nodes may send the new field '{field.name}' of '{record}' from"
                        f" `{name}`, which has no declared result: first deploy a version that"
                        " declares it"
                    )


def _routes(program: Program) -> dict[str, Body]:
    return {
        f"{body.cell.name}.{body.name}": body
        for body in resolve(program).bodies()
        if body.handler and body.handler.routes
    }


def _has_declared_result(program: Program, route: Body) -> bool:
    declarations = infer(program).declarations
    return is_specific(declarations.type(declarations.result_ref(route)))


def _sent_fields(program: Program, route: Body) -> set[tuple[str, str]]:
    """Return the fields in a route's responses at any depth, each after the name of its record."""
    types = infer(program)
    pending: list[Type] = [types.result(route)]
    if not _has_declared_result(program, route):
        for call in calls(resolve(program).nodes(route)):
            if (at := _SENT_ARGUMENT.get(call.name)) is not None:
                pending += map(types.of, call.args[at : at + 1])
    fields: set[tuple[str, str]] = set()
    while pending:
        kind = pending.pop()
        pending += filter(None, (kind.item, *kind.parts, *kind.members))
        for name, inner in (types.declarations.fields(kind) or {}).items():
            field = kind.name or inner.owner, name
            if kind.kind != "Record" or field not in fields:  # records may be recursive
                fields.add(field)
                pending.append(inner)
    return fields
