"""Finds handwritten code that goes through a slot and copies its values elsewhere. No I/O.

Nothing records whether such code has run, so removing its source may lose data.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program, handlers_of, stored_name
from ..resolve.code.bodies import Body, handler_body
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.callgraph import call_graph
from ..resolve.code.effects import effects_of
from ..resolve.stored.backfills import backfill_bodies, backfills_of
from ..resolve.stored.stored_names import stored_names

_LOOKUPS = ("get", "has", "len")


class CopyingJob(NamedTuple):
    """A handler or timer, and the stored names of all slots that it uses."""

    name: str
    slots: tuple[str, ...]


def copying_jobs(program: Program, table: str, field: str) -> Iterator[CopyingJob]:
    """Yield the loops that list a slot, read a field, and write rows. Both have stored names.

    Without a `field`, they must write another slot.
    """
    effects = effects_of(program)
    names = stored_names(program)
    for body in effects.graph.bodies:
        if not any(isinstance(node, n.Each | n.For | n.While) for node in walk(body.root)):
            continue
        bodies = effects.graph.reachable([body], lambda caller: _successors(program, caller))
        operations = effects.in_bodies(bodies, Effect.READ_SLOT | Effect.WRITE_SLOT)
        uses = [(names.of(*use.slot), use) for use in operations if use.slot]
        reads = {use.name for slot, use in uses if slot == table and use.effects & Effect.READ_SLOT}
        written = {slot for slot, use in uses if use.name in ("set", "append")}
        copies = written and _mentions(program, bodies, field) if field else written - {table}
        if copies and not reads.issubset(_LOOKUPS):
            yield CopyingJob(body.name, (*dict.fromkeys([table, *(slot for slot, _ in uses)]),))


def is_backfilled(program: Program, table: str, field: str) -> bool:
    """Return whether a backfill goes through a slot and reads the `field`, if one is given."""
    for (path, _), (cell, migration) in backfills_of(program).migrations.items():
        for step, body in zip(migration.backfills, backfill_bodies(cell, migration), strict=True):
            if f"{path}.{step.source}" != table or migration.holes:
                continue
            if not field or _mentions(program, call_graph(program).reachable([body]), field):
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
    fields = (field for record in program.records.values() for field in record.fields)
    names = {stored, *(field.name for field in fields if stored_name(field) == stored)}
    for node in (node for body in bodies for node in walk(body.root)):
        if isinstance(node, n.Field) and node.name in names:
            return True
        if isinstance(node, n.Method) and node.args and literal_string(node.args[0]) in names:
            return True
    return False
