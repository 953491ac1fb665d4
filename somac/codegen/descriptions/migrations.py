"""Collects what `templates/cell.py.j2` renders for a cell's migrations."""

from collections.abc import Iterator
from typing import NamedTuple

from somart.core.model.migration_spec import ConversionSpec
from somart.core.model.stored_types import parse_type

from ...frontend import nodes as n
from ...frontend.declarations.migrations import (
    next_conversion,
    signature_name,
    steps_of,
    type_after,
)
from ...frontend.program import Program, handlers_of, sections, slots_of
from ...frontend.syntax.printer import type_text
from ...plan.program_plans import plans_of
from ...resolve.annotations.job_conversions import is_converted_on_read
from ...resolve.annotations.scale_settings import consistency_of
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.data_flow.state_exits import awaited_jobs
from ...resolve.stored.backfills import backfills_of
from ...resolve.stored.copied_fields import copied_fields, irreversible_slots, unwritable_slots
from ...resolve.stored.filled_fields import filled_fields
from ...resolve.stored.meaning import migration_digests
from ...resolve.stored.runtime_types import runtime_type
from ...resolve.stored.stored_forms import stored_types
from ...resolve.stored.stored_names import stored_names
from ..naming.routines import Routines
from ..python.literals import value_of
from .plan_file import PlanFileWriter


class Drop(NamedTuple):
    name: str
    properties: list[tuple[object, ...]]


class BackfillSlot(NamedTuple):
    """A `BackfillSlotSpec` whose `layout` is a Python expression, or ""."""

    name: str
    cell: str
    slot: str
    type: str
    is_written: bool
    layout: str


class Migration(NamedTuple):
    number: int
    conversions: dict[str, list[ConversionSpec]]
    """The members of `MigrationSpec` that have any, by their names."""
    drops: list[Drop]
    hold: bool
    skip_rules: bool
    digests: list[str]
    irreversible: list[str]
    unwritable: list[str]
    backfill_slots: list[BackfillSlot]
    superseded_by: str
    waits_for: list[tuple[str, int]]


def migrations_of(
    routines: Routines, cell: n.Cell, plan_file: PlanFileWriter
) -> list[Migration] | None:
    """Return a cell's migrations, or None if no version of it can have any."""
    declared = sections(cell, n.Migration)
    if cell.kind != "cell":
        return None
    if consistency_of(cell) not in (None, "strong"):
        return None
    slots = slots_of(cell).values()
    if not (declared or any(slot_annotations(routines.program, x).persistent for x in slots)):
        return None
    backfills = backfills_of(routines.program)
    return [
        Migration(
            migration.number,
            _Conversions(routines, cell, migration).groups(),
            [
                Drop(step.name, [(p.name, *map(value_of, p.args)) for p in step.properties])
                for step in migration.steps
                if isinstance(step, n.Drop)
            ],
            migration.hold,
            migration.skip_rules,
            migration_digests(routines.program, cell, migration),
            irreversible_slots(routines.program, cell, migration),
            unwritable_slots(routines.program, cell, migration),
            list(_backfill_slots(routines.program, cell, migration, plan_file)),
            backfills.superseded_by(backfills.id_of(cell, migration)),
            sorted(backfills.waits_for[backfills.id_of(cell, migration)]),
        )
        for migration in declared
    ]


def _backfill_slots(
    program: Program, cell: n.Cell, migration: n.Migration, plan_file: PlanFileWriter
) -> Iterator[BackfillSlot]:
    plans = plans_of(program)
    for slot in backfills_of(program).slots_of(cell, migration):
        owner = stored_names(program).path(slot.cell)
        declared = runtime_type(slot.use.type)
        snapshot = slot.cell, slot.snapshot
        title = f"{slot.local_name} in migration {migration.number} of {cell.name}"
        indexes = plans.layout(snapshot).indexes
        layout = plan_file.layout(title, {}, indexes, plans.packaged(snapshot))
        yield BackfillSlot(slot.local_name, owner, slot.name, declared, slot.is_written, layout)


def drops_workflow(cell: n.Cell) -> bool:
    """Return whether a migration needs the cell's outbox, to delete the jobs of a workflow."""
    steps = (*migration.steps for migration in sections(cell, n.Migration))
    return any(isinstance(step, n.Drop) and step.kind == "workflow" for step in steps)


class _Conversions:
    """The steps of one migration, apart from its drops."""

    def __init__(self, routines: Routines, cell: n.Cell, migration: n.Migration) -> None:
        self._routines = routines
        self._cell = cell
        self._migration = migration

    def groups(self) -> dict[str, list[ConversionSpec]]:
        rows = [self._of_rows(*one) for one in self._steps("rows")]
        slots = {name for one in rows for name in (one.source, one.target)}
        found = {
            "backfills": list(self._backfills()),
            "conversions": rows,
            "reverts": [self._revert(*one, slots) for one in self._steps("revert")],
            "rewrites": list(self._rewrites()),
        }
        return {name: steps for name, steps in found.items() if steps}

    def _backfills(self) -> Iterator[ConversionSpec]:
        slots = backfills_of(self._routines.program).slots_of(self._cell, self._migration)
        current = {slot.local_name: slot.name for slot in slots}
        filled = filled_fields(self._routines.program, self._cell, self._migration)
        for step, fills in zip(self._migration.backfills, filled, strict=True):
            method = self._routines.names.of(self._cell).handlers[step.handler]
            yield ConversionSpec(current[step.source], current[step.source], method, fills=fills)

    def _steps(self, kind: str) -> list[tuple[n.Conversion, n.Handler]]:
        return steps_of(self._cell, self._migration, kind)

    def _spec(self, step: n.Conversion, handler: n.Handler) -> ConversionSpec:
        method = self._routines.names.of(self._cell).handlers[handler.name]
        new = "Any" if handler.returns is None else runtime_type(handler.returns)
        return ConversionSpec(
            step.source, step.target, method, type_text(handler.params[0].type), new
        )

    def _of_rows(self, step: n.Conversion, handler: n.Handler) -> ConversionSpec:
        copies = copied_fields(self._routines.program, self._cell, handler).items()
        kept = sorted(new[0] for new, old in copies if new == old and len(new) == 1)
        later = ""
        if step.result is not None:
            following = type_after(self._cell, "rows", step.target, self._migration.number)
            later = type_text(following or step.result)
            # Indexes and rules know today's fields, which may have other names or defaults.
            slot = slots_of(self._cell).get(step.target)
            current = self._fields(step.result) & self._fields(slot.type if slot else step.result)
            kept = [name for name in kept if any(name == field[0] for field in current)]
        return self._spec(step, handler)._replace(
            later=later,
            keeps=tuple(kept) if step.source == step.target else (),
            keyed=len(handler.params) > 1,
            moves=tuple((".".join(old), ".".join(new)) for new, old in copies),
            inputs=tuple(("", type_text(one.type)) for one in handler.params[1:]),
        )

    def _fields(self, ref: n.TypeRef) -> set[tuple[object, ...]]:
        """Return the name, stored name and default of each field of a record, or a slot's rows."""
        parts = stored_types(self._routines.program).parts(parse_type(type_text(ref)).row.name)
        return {
            (field.name, field.stored, field.default) for part in parts for field in part.fields
        }

    def _revert(self, step: n.Conversion, handler: n.Handler, slots: set[str]) -> ConversionSpec:
        inputs = (
            (p.name if p.name in slots else "", type_text(p.type)) for p in handler.params[1:]
        )
        return self._spec(step, handler)._replace(inputs=tuple(inputs))

    def _rewrites(self) -> Iterator[ConversionSpec]:
        cell, number = self._cell, self._migration.number
        for step, handler in self._steps("rows"):
            if step.source in slots_of(cell) and slots_of(cell)[step.source].type.name == "List":
                later = self._of_rows(step, handler).later
                yield self._spec(step, handler)._replace(kind="records", later=later)
        for step, handler in self._steps("keys"):
            result = step.result or type_after(cell, "keys", step.source, number)
            new = runtime_type(result or n.TypeRef("Any"))
            inputs = tuple((step.source, type_text(one.type)) for one in handler.params[1:])
            yield self._spec(step, handler)._replace(kind="keys", new=new, inputs=inputs)
        for step, handler in self._steps("jobs"):
            following = next_conversion(cell, "jobs", step.source, number)
            new = step.source if following is None else following.name
            new = signature_name(step) if signature_name(step) in handlers_of(cell) else new
            if step.source in handlers_of(cell):  # a file outlives its handler or machine
                spec = self._spec(step, handler)._replace(kind="jobs", old=handler.name, new=new)
                on_read = is_converted_on_read(self._routines.program, cell, step)
                yield spec._replace(on_read=on_read)
        machines = {machine.name for machine in sections(cell, n.Machine)}
        for one in self._migration.steps:
            if isinstance(one, n.RunConversion):
                yield self._of_runs(one)
            if isinstance(one, n.StateConversion) and one.machine in machines:
                yield ConversionSpec(
                    one.machine,
                    one.machine,
                    kind="state",
                    moves=one.moves,
                    awaited=(*self._awaited(one),),
                )

    def _of_runs(self, step: n.RunConversion) -> ConversionSpec:
        flow = self._routines.program.workflows_of(self._cell)[step.workflow]
        stored = {known.name: known.stored for known in flow.steps}
        moves = tuple((stored.get(move.source, move.source), move.target) for move in step.moves)
        method = self._routines.names.of(self._cell).handlers[step.handler]
        return ConversionSpec(flow.runs, flow.name, method, kind="runs", moves=moves)

    def _awaited(self, step: n.StateConversion) -> Iterator[tuple[str, str]]:
        for machine in sections(self._cell, n.Machine):
            for state in sorted(
                {target for _, target in step.moves if machine.name == step.machine}
            ):
                jobs = awaited_jobs(self._routines.program, self._cell, machine, state)
                yield from ((state, job) for job in jobs[:1])
