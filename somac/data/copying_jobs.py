"""Finds handwritten code that copies the values of a slot elsewhere, row by row. No I/O.

Nothing records whether such code has run, so removing its source may lose data.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.declarations.backfills import WRITES, slot_operation
from ..frontend.program import Program, handlers_of, stored_name
from ..resolve.code.bodies import Body, handler_body
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.callgraph import call_graph
from ..resolve.code.effects import effects_of
from ..resolve.stored.backfills import backfill_bodies, backfills_of
from ..resolve.stored.stored_names import stored_names

_LOOKUPS = ("get", "has", "len")


class CopyingJob(NamedTuple):
    """A handler or timer, and the stored names of the slots that it uses, the listed ones first."""

    name: str
    slots: tuple[str, ...]


def copying_jobs(program: Program, table: str, field: str) -> Iterator[CopyingJob]:
    """Yield the loops that read a field of a slot, and write rows. Both have stored names.

    Without a `field`, they must write another slot.
    """
    effects = effects_of(program)
    names = stored_names(program)
    for body in effects.graph.bodies:
        if not _repeats(program, body):
            continue
        bodies = effects.graph.reachable([body], lambda caller: _successors(program, caller))
        operations = effects.in_bodies(bodies, Effect.READ_SLOT | Effect.WRITE_SLOT)
        uses = [(names.of(*use.slot), use) for use in operations if use.slot]
        reads = [(slot, use.name) for slot, use in uses if use.effects & Effect.READ_SLOT]
        listed = [slot for slot, operation in reads if operation not in _LOOKUPS]
        written = {slot for slot, use in uses if use.name in ("set", "append")}
        copies = written and _mentions(program, bodies, field) if field else written - {table}
        # Many ordinary handlers look up a field in a loop over their arguments.
        if copies and table in dict(reads) and (listed or not field):
            first = table if table in listed or not listed else listed[0]
            yield CopyingJob(body.name, (*dict.fromkeys([first, *(slot for slot, _ in uses)]),))


def is_backfilled(program: Program, table: str, field: str) -> bool:
    """Return whether a backfill reads a slot, and the `field` if one is given."""
    backfills = backfills_of(program)
    for identity, slots in backfills.slots.items():
        cell, migration = backfills.migrations[identity]
        bodies = call_graph(program).reachable(backfill_bodies(cell, migration))
        if migration.holes or (field and not _mentions(program, bodies, field)):
            continue
        uses = filter(None, (slot_operation(node) for body in bodies for node in walk(body.root)))
        read = {slot for slot, operation in uses if operation not in WRITES}
        read.update(step.source for step in migration.backfills)
        for slot in (slot for slot in slots if slot.local_name in read):
            if f"{slot.use.cell or migration.cell}.{slot.use.name}" == table:
                return True
    return False


def _repeats(program: Program, body: Body) -> bool:
    """Return whether a body is a timer, has a loop, or calls or enqueues itself."""
    lambdas = (node for node in walk(body.root) if isinstance(node, n.Lambda))
    if body.kind == "every" or any(_writes(program, body, node) for node in lambdas):
        return True
    if any(isinstance(node, n.Each | n.For | n.While) for node in walk(body.root)):
        return True
    return any(successor.root is body.root for successor in _successors(program, body))


def _writes(program: Program, body: Body, function: n.Lambda) -> bool:
    effects = effects_of(program)
    for node in walk(function):
        operation = effects.at(body, node)
        called = (effects.summary(edge.callee) for edge in effects.graph.edges_at(body, node))
        own = Effect.NONE if operation is None else operation.effects
        if any(effect & Effect.WRITE_SLOT for effect in (own, *called)):
            return True
    return False


def _successors(program: Program, body: Body) -> Iterator[Body]:
    """Yield what a body calls or enqueues, since a loop may start a job for each row."""
    yield from call_graph(program).callees(body)
    jobs = {node.name.rpartition(".")[2] for node in walk(body.root) if isinstance(node, n.Later)}
    for cell in program.all_cells:
        yield from (handler_body(cell, x) for name, x in handlers_of(cell).items() if name in jobs)


def _mentions(program: Program, bodies: Sequence[Body], stored: str) -> bool:
    """Return whether some code reads a field, as `row.name` or `row["name"]`."""
    fields = (*record.fields for record in program.records.values())
    names = {stored, *(field.name for field in fields if stored_name(field) == stored)}
    for node in (*walk(body.root) for body in bodies):
        if isinstance(node, n.Field) and node.name in names:
            return True
        if isinstance(node, n.Method) and node.args and literal_string(node.args[0]) in names:
            return True
    return False
