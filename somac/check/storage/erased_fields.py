"""Reports a record that may replace a stored row, and lacks some of its fields.

members.set(id, { user, role })                 erases `note`, if a member has one
members.set(id, { ...members[id], role })       keeps it
members.set(next_id(), { user, role })          replaces nothing
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import partial

from ...flow import values as v
from ...flow.row_uses import ARGUMENT, NEW, ROW, ROWS, RowEvaluator, RowWrite, facts_of, slot_value
from ...flow.values import UNIT, Value
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.identity_handlers import FIRST_LOGIN
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.bodies import Body
from ...resolve.code.jobs import job_calls
from ...resolve.web.served_handlers import is_served
from ..context import CheckContext, diagnose

_NOTHING = (UNIT.digest, v.apply("number 0").digest, v.apply("list").digest)


def check_erased_fields(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each record that erases fields once, whichever calls lead to its write."""
    reported: set[int] = set()
    for entry in _entries(context):
        code = RowEvaluator(context.program)
        code.evaluate(entry)
        is_route = _is_route(context, entry)
        for write in code.writes:
            if not is_route and _is_constant(write.key) and _is_constant(write.row):
                continue  # a script or `init` seeds the slot
            optional = _optional_fields(context, write.slot)
            for node, fields, facts in _records(code, write.row, write.facts):
                erased = [field for field in optional if field.name not in fields]
                if erased and id(node) not in reported and not _is_new(code.writes, write, facts):
                    reported.add(id(node))
                    yield _erasure(write, node, erased)


def _optional_fields(context: CheckContext, slot: n.Slot) -> list[n.Param]:
    """Return the fields that a record may omit when it replaces a row."""
    program = context.program
    record = program.records.get(slot.type.args[-1].name) if slot.type.args else None
    if not record or program.is_generated(slot.name) or slot_annotations(program, slot).immutable:
        return []
    return [field for field in record.fields if field.may_be_missing]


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
    entries = (body for body in reaching if is_route(body) or not callers(body))
    return [body for body in entries if not _is_test(body) and not _is_first_login(body)]


def _is_route(context: CheckContext, body: Body) -> bool:
    return body.handler is not None and is_served(context.program, body.handler)


def _is_constant(value: Value) -> bool:
    is_input = value.operator.startswith((ARGUMENT, "request", "python", "read_", ROW, ROWS))
    return not is_input and all(map(_is_constant, value.operands))


def _is_test(body: Body) -> bool:
    return body.is_test or body.cell.kind == "test"


def _is_first_login(body: Body) -> bool:
    return body.handler is not None and FIRST_LOGIN in body.handler.annotations


def _records(
    code: RowEvaluator, row: Value, facts: Sequence[Value]
) -> Iterator[tuple[n.Node, Collection[str], Sequence[Value]]]:
    """Yield the records that a row may be, each with its fields and with what holds if it is."""
    known = code.records.get(row.digest)
    match row.operator, row.operands:
        case "if", (test, then, otherwise):
            yield from _records(code, then, (*facts, *facts_of(test)))
            yield from _records(code, otherwise, (*facts, *facts_of(v.negation(test))))
        case "with", (base, *entries):
            added = [entry.operator.removesuffix(":") for entry in entries]
            for node, fields, holding in _records(code, base, facts):
                is_literal = isinstance(node, n.MapLit | n.Record)
                yield node if is_literal or not known else known.node, {*fields, *added}, holding
        case "merge", (first, second):
            for node, fields, holding in _records(code, first, facts):
                for _, later, both in _records(code, second, holding):
                    yield known.node if known else node, {*fields, *later}, both
        case _ if known:
            yield known.node, known.fields, facts


# --- Keys that no row has -------------------------------------------------------------------------


def _is_new(writes: Sequence[RowWrite], write: RowWrite, facts: Sequence[Value]) -> bool:
    """Return whether a write is meant to insert. If that is doubtful, it is."""
    slot = slot_value(write.slot).digest
    lookup = v.apply(ROW, slot_value(write.slot), write.key)
    if any(fact.digest == v.negation(v.equality(lookup, UNIT)).digest for fact in facts):
        return False
    # The key of a row that this call inserts into another slot is new in this one too.
    inserted = {v.apply(ROW, slot_value(x.slot), x.key).digest: x.key for x in writes}
    new_keys = set()
    for read in filter(None, map(_empty_read, facts)):
        if read.operands[0].digest == slot:
            return True
        if read.digest in inserted:
            new_keys.add(inserted[read.digest].digest)
    return _is_new_key(write.key, new_keys)


def _empty_read(fact: Value) -> Value | None:
    """Return the read of a slot of which a fact says that it has found nothing."""
    if fact.operator == "==":
        found = [side for side in fact.operands if side.digest not in _NOTHING]
        result = found[0] if len(found) == 1 else UNIT
    else:
        result = fact.operands[0] if fact.operator == "!" else UNIT
    if result.operator == ROW:
        return result
    # This follows a query, such as `any(filter(users.values, …), …)`, to its slot.
    while result.operator.isidentifier() and result.operands and result.operator != "if":
        result = result.operands[0]
    return result if result.operator == ROWS else None


def _is_new_key(key: Value, new_keys: Collection[str]) -> bool:
    if key.operator == NEW or key.digest in new_keys:
        return True
    if key.operator in (ROW, ROWS):
        return False
    if key.operator == "if":
        options = (x for x in key.operands[1:] if x is not UNIT)
        return all(_is_new_key(option, new_keys) for option in options)
    is_counter = key.operator == "+" and any(x.operator == "number 1" for x in key.operands)
    return is_counter or any(_is_new_key(operand, new_keys) for operand in key.operands)


def _erasure(write: RowWrite, record: n.Node, erased: Sequence[n.Param]) -> Diagnostic:
    slot, key = write.slot.name, write.operation.args[0].span.text
    names = ", ".join(f"`{field.name}`" for field in erased)
    message = f"this record may replace a row of '{slot}', and then erases its {names}"
    written = ", ".join(f"{x.name}: {x.default.span.text if x.default else '()'}" for x in erased)
    fix = (
        f"begin it with the stored row, as in `{{ ...old, … }}`, or insert only after"
        f" `require !{slot}.has({key})`; if you mean to erase, write `{written}`"
    )
    return diagnose("E650", message, record, fix)
