"""Reports a record that may replace a stored row, and lacks some of its fields.

members.set(id, { user, role })                 erases `note`, if a member has one
members.set(id, { ...members[id], role })       keeps it
members.set(next_id(), { user, role })          replaces nothing
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import partial, reduce

from ...flow import values as v
from ...flow.values import Value
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.identity_handlers import FIRST_LOGIN
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.bodies import Body
from ...resolve.code.jobs import job_calls
from ...resolve.web.served_handlers import is_served
from ..context import CheckContext, diagnose
lazy from ...flow.calls import Outcome, field_of, parts
lazy from ..access.call_shapes import Step, call_shapes
lazy from ..access.insertions import inserts


def check_erased_fields(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each record that erases fields once, whichever calls lead to its write."""
    reported: set[int] = set()
    for entry in _entries(context):
        for write in call_shapes(context.program, entry).steps:
            slot = write.outcome.slot
            if write.operation.name != "set" or slot is None or len(write.args) != 2:
                continue
            if not _is_route(context, entry) and _is_constant(write):
                continue  # a script or `init` may seed a slot
            for path, optional in _optional_fields(context, slot):
                row = reduce(field_of, path, write.args[1])
                for node, fields, facts in _records(context, write, row, ()):
                    erased = [field for field in optional if field.name not in fields]
                    if erased and id(node) not in reported and not inserts(write, facts):
                        reported.add(id(node))
                        yield _erasure(write, slot, node, erased)


def _optional_fields(
    context: CheckContext, slot: n.Slot
) -> list[tuple[tuple[str, ...], list[n.Param]]]:
    """Return the fields that a row may omit, and those of the records that each row contains."""
    program = context.program
    record = program.records.get(slot.type.args[-1].name) if slot.type.args else None
    if not record or program.is_generated(slot.name) or slot_annotations(program, slot).immutable:
        return []
    records = {(): record} | {
        (field.name,): program.records[field.type.name]
        for field in record.fields
        if field.type.name in program.records and not field.type.optional
    }
    optional = ((path, [x for x in y.fields if x.may_be_missing]) for path, y in records.items())
    return [(path, fields) for path, fields in optional if fields]


def _entries(context: CheckContext) -> list[Body]:
    """Return the bodies that the runtime starts, and that may replace a row with such fields."""
    graph, enqueuers = context.effects.graph, defaultdict(list)
    for job in job_calls(context.program):
        for handler in filter(None, (job.callee, job.done, job.failed)):
            enqueuers[id(handler.root)].append(job.caller)

    def callers(body: Body) -> list[Body]:
        bodies = [*(edge.caller for edge in graph.callers(body)), *enqueuers[id(body.root)]]
        return [x for x in bodies if not _is_test(x) and x.root is not body.root]

    is_route = partial(_is_route, context)
    writers = [
        write.body
        for write in context.effects.in_bodies(graph.bodies, Effect.WRITE_SLOT)
        if write.name == "set" and write.slot and _optional_fields(context, write.slot[1])
    ]
    # What a page or another handler passes to a route, a client can pass too.
    reaching = graph.reachable(writers, lambda body: [] if is_route(body) else callers(body))
    entries = (x for x in reaching if is_route(x) or not (callers(x) or x.name.startswith("_")))
    return [body for body in entries if not _is_test(body) and not _is_first_login(body)]


def _is_route(context: CheckContext, body: Body) -> bool:
    return body.handler is not None and is_served(context.program, body.handler)


def _is_constant(write: Step) -> bool:
    return not (write.uses.paths or any(isinstance(x, Outcome) for x in parts(*write.args)))


def _is_test(body: Body) -> bool:
    return body.is_test or body.cell.kind == "test"


def _is_first_login(body: Body) -> bool:
    return body.handler is not None and FIRST_LOGIN in body.handler.annotations


def _records(
    context: CheckContext, write: Step, row: Value, facts: Sequence[Value]
) -> Iterator[tuple[n.Node, Collection[str], Sequence[Value]]]:
    """Yield the records that a row may be, each with its fields and with what holds if it is."""
    records, maker = partial(_records, context, write), write.call.code.makers.get(row.digest)
    match row.operator, row.operands:
        case "if", (test, then, otherwise):
            yield from records(then, (*facts, test))
            yield from records(otherwise, (*facts, v.negation(test)))
        case "with", (base, *entries):
            added = [entry.operator.removesuffix(":") for entry in entries]
            for node, fields, holding in records(base, facts):
                is_literal = isinstance(node, n.MapLit | n.Record)
                yield node if is_literal else maker or node, {*fields, *added}, holding
        case "merge", (first, second):
            for node, fields, holding in records(first, facts):
                for _, later, both in records(second, holding):
                    yield maker or node, {*fields, *later}, both
        case _ if maker and (given := _fields(context, maker)) is not None:
            yield maker, given, facts


def _fields(context: CheckContext, maker: n.Node) -> Collection[str] | None:
    """Return the fields that a record has before any conversion fills in the others."""
    if isinstance(maker, n.Record):
        return [name for name, _ in maker.fields]
    types = context.types
    given = types.declarations.type(maker.type) if isinstance(maker, n.Param) else types.of(maker)
    return types.declarations.fields(given.present)


def _erasure(write: Step, stored: n.Slot, record: n.Node, erased: Sequence[n.Param]) -> Diagnostic:
    slot, key = stored.name, write.operation.args[0].span.text
    if isinstance(record, n.Param):
        record = write.operation.args[1]
    names = ", ".join(f"`{field.name}`" for field in erased)
    message = f"this record may replace a row of '{slot}', and then erases its {names}"
    written = ", ".join(f"{x.name}: {x.default.span.text if x.default else '()'}" for x in erased)
    fix = (
        f"begin it with the stored row, as in `{{ ...old, … }}`, or insert only after"
        f" `require !{slot}.has({key})`; if you mean to erase, write `{written}`"
    )
    return diagnose("E650", message, record, fix)
