"""Checks the backfills of migration files: their slots, their order and their effects."""

from collections.abc import Callable, Iterator

from somart.core.migrations.backfill_order import REWRITE
from somart.core.model.stored_types import parse_type
from somart.core.schema.type_changes import TypeChanges

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.backfills import local_name
from ...frontend.declarations.migrations import type_after
from ...frontend.declarations.settings import setting_read
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, sections, slots_of
from ...resolve.annotations.scale_settings import consistency_of, is_shared
from ...resolve.annotations.slot_annotations import slot_annotations, written_annotations
from ...resolve.stored.backfills import (
    MigrationId,
    UsedSlot,
    backfill_bodies,
    backfills_of,
    changes_slot,
)
from ...resolve.stored.runtime_types import runtime_type
from ...resolve.stored.stored_forms import stored_types
from ...resolve.stored.stored_names import stored_names
from ..context import CheckContext, error
from .snapshots import key_misreadings, misreadings

_ALLOWED = Effect.BACKFILL | Effect.NEXT_ID | Effect.CLOCK | Effect.RANDOM

SlotProblem = Callable[[n.Cell, str], str | None]
"""Says why no migration can use a slot of a cell by its keys, if none can."""


def backfill_errors(
    cell: n.Cell, migration: n.Migration, context: CheckContext, slot_problem: SlotProblem
) -> Iterator[Diagnostic]:
    """Check a migration that has a backfill."""
    program = context.program
    backfills = backfills_of(program)
    identity = backfills.id_of(cell, migration)
    if backfills.migrations[identity][1] is not migration:  # its number is taken, which is an error
        return
    yield from _unknown_versions(migration, program)
    for slot in backfills.slots[identity]:
        if problem := _slot_problem(cell, migration, slot, context, slot_problem):
            reason, fix = problem
            yield _error(f"the backfill cannot use '{slot.use.name}': {reason}", slot.use, fix)
        else:
            yield from _outdated_snapshot(backfills.title(identity), slot, program)
    yield from _order_errors(identity, migration, program)
    yield from _effect_errors(cell, migration, context)


def _error(message: str, node: n.Node, fix: str) -> Diagnostic:
    return error("E415", "other", message, node, fix)


def _unknown_versions(migration: n.Migration, program: Program) -> Iterator[Diagnostic]:
    for use in (use for use in migration.uses if use.cell):
        if (owner := stored_names(program).cells.get(use.cell)) is None:
            fix = "use the cell's stored name, or declare it again, even if it is empty"
            yield _error(f"no cell is stored as '{use.cell}'", use, fix)
            continue
        last = max((other.number for other in sections(owner, n.Migration)), default=0)
        if use.after and use.after > last:
            fix = f"restore it, or write `[after {last}]`"
            yield _error(f"cell '{owner.name}' has no migration {use.after}", use, fix)


def _slot_problem(
    cell: n.Cell,
    migration: n.Migration,
    slot: UsedSlot,
    context: CheckContext,
    slot_problem: SlotProblem,
) -> tuple[str, str] | None:
    """Return the reason and the fix if a backfill of `cell` cannot use a slot."""
    steps = (*later.steps for later in slot.later_migrations)
    drops = [step for step in steps if isinstance(step, n.Drop) and step.stored == slot.name]
    if not drops and (problem := slot_problem(slot.cell, slot.name)):
        fix = "name a persistent Map as it is stored; if it was removed, run `soma migrate --write`"
        return problem, fix
    if slot.cell is cell:
        if slot.is_written and changes_slot(migration, slot.name):
            fix = "move the other step for that slot into a migration of its own"
            return "it writes the slot, which the same migration converts or drops", fix
        return None
    if any(step.source == local_name(migration, slot.use) for step in migration.backfills):
        fix = "empty this migration and the earlier ones, once they have run everywhere"
        return f"it has moved to cell '{slot.cell.name}'", fix
    placements = {(consistency_of(x), is_shared(context.program, x)) for x in (cell, slot.cell)}
    if len(placements) > 1:
        return (
            f"cell '{slot.cell.name}' is replicated in another way",
            "give both cells one `scale`",
        )
    if drops:
        annotations = written_annotations(drops[0])
    else:
        annotations = slot_annotations(context.program, slots_of(slot.cell)[slot.name])
    if annotations.encrypted:  # an error may quote a row, and is stored in the backfill's cell
        return "it is encrypted and in another cell", f"write the backfill for {slot.cell.name}"
    return None


def _outdated_snapshot(title: str, slot: UsedSlot, program: Program) -> Iterator[Diagnostic]:
    """Report how the next conversion, or else the program, would misread the declared slot."""
    changes = TypeChanges(stored_types(program), stored_types(program))
    declared = parse_type(runtime_type(slot.use.type))
    misread = []
    if key := type_after(slot.cell, "keys", slot.name, slot.after):
        misread += key_misreadings(changes, declared.key, parse_type(runtime_type(key)))
    if row := type_after(slot.cell, "rows", slot.name, slot.after):
        misread += misreadings(changes, declared.row, parse_type(runtime_type(row)))
    fix = "run `soma migrate --write`; if that adds nothing, correct the types in this file"
    if any(changes_slot(later, slot.name) for later in slot.later_migrations):
        fix = f"of this migration and the next, write the one that has not run again with {REWRITE}"
    for change in misread:
        message = f"'{slot.name}' has changed since {title}: {change.text}"
        yield error("E395", "other", message, slot.use, fix)


def _order_errors(
    identity: MigrationId, migration: n.Migration, program: Program
) -> Iterator[Diagnostic]:
    backfills = backfills_of(program)
    title = backfills.title(identity)
    earlier = backfills.predecessors(identity)
    if identity in earlier:
        fix = "in the one that has not run, raise `[after]` to the number of the other"
        message = f"{title} and a migration of another cell wait for each other"
        yield error("E416", "other", message, migration, fix)
    for other in backfills.slots:
        shared = [slot for slot in backfills.slots[identity] if backfills.contends(other, slot)]
        if not shared or other >= identity or other in earlier:
            continue
        if identity not in backfills.predecessors(other):
            message = (
                f"{title} and {backfills.title(other)} use '{shared[0].name}' in no fixed order"
            )
            fix = "in the later one, `use` any slot of the other's cell, `[after]` its number"
            yield error("E416", "other", message, migration, fix)
    if successor := backfills.superseded_by(identity):
        for _, held in (backfills.migrations[other] for other in sorted({*earlier, identity})):
            if held.hold:
                message = (
                    f"this migration is held, but the backfill of {title} must finish before the"
                    f" node serves, because {successor} changes its slots"
                )
                yield error("E416", "other", message, held, "remove `[hold]`")


def _effect_errors(
    cell: n.Cell, migration: n.Migration, context: CheckContext
) -> Iterator[Diagnostic]:
    for body in backfill_bodies(cell, migration):
        for operation, _ in context.effects.reached(body, Effect.IMPURE & ~_ALLOWED):
            if operation.slot is not None:
                message = f"the migration does not declare '{operation.slot[1].name}'"
                fix = "declare it with `use`, as `soma migrate --write --backfill` does"
            else:
                name = setting_read(operation.node) or operation.name
                message = f"a backfill cannot use `{name}`"
                fix = "compute the rows from the migration's slots, ids, random values and the time"
            yield _error(message, operation.node, fix)
