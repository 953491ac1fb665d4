"""Judges the numbered migrations of a deploy. No I/O."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from somart.core.migrations.backfill_order import order_conflict
from somart.core.migrations.history import Fence, conflict, held_back, readiness_obstacle
from somart.core.migrations.row_types import type_as_read
from somart.core.model.migration_spec import ConversionSpec, MigrationSpec, stranding
from somart.core.model.stored_types import StoredTypes, parse_type
from somart.core.model.workflow_spec import is_generated
from somart.core.schema.difference import Impact
from somart.core.schema.model import SLOT, Schema
from somart.core.schema.scale_changes import STOP
from somart.core.schema.type_changes import TypeChange, TypeChanges
from somart.core.txn.cell import Cell

from .findings import (
    DEPENDS_ON_DATA,
    NOT_READY,
    MigrationFinding,
    Versions,
    version_finding,
    warning,
)


def migration_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Judge the migrations as a start does, on data where all old ones have run or are held."""
    deployed = versions.deployed.all_cells if versions.deployed else ()
    earlier = {cell.soma_path: cell.soma_migrations or () for cell in deployed}
    fences = {}
    for cell in (cell for cell in versions.spec.all_cells if cell.soma_path in earlier):
        before, after = earlier[cell.soma_path], cell.soma_migrations or ()
        last = max((migration.number for migration in before), default=0)
        done = min((migration.number - 1 for migration in before if migration.hold), default=last)
        own = versions.new.migrations.get(cell.soma_path, 0)
        undone = [migration for migration in before if own < migration.number <= done]
        if versions.is_rollback and undone and all(migration.is_rolling for migration in undone):
            lasting = next((x for x in undone if not x.only_fills), None)
            title = f"migration {(lasting or undone[0]).number} of '{cell.soma_name}'"
            event = "once it has started" if lasting else "only if it has replaced a value"
            text = f"{title} prevents a rollback {event}"
            yield MigrationFinding(
                "adds", text, f"{DEPENDS_ON_DATA} whether it has", caveat="depends on data"
            )
            done = own
        fences[cell.soma_path] = Fence(done, done, done)
        applied = {str(x.number): x.digests for x in before if x.number <= done}
        if problem := conflict(cell.soma_name, after, Fence(done, done, done), applied):
            yield version_finding(problem)
        else:
            yield from _pending_findings(versions, cell, done)
    declared = {cell.soma_path: cell.soma_migrations or () for cell in versions.spec.all_cells}
    if problem := order_conflict(declared, fences):
        yield version_finding(problem)


def _pending_findings(
    versions: Versions, cell: type[Cell], done: int
) -> Iterator[MigrationFinding]:
    migrations = cell.soma_migrations or ()
    held = held_back(migrations, done)
    yield from hold_findings(cell.soma_name, held)
    for migration in (migration for migration in migrations if migration.number > done):
        title = f"migration {migration.number} of '{cell.soma_name}'"
        for awaited in (*step.awaited for step in migration.rewrites):
            yield version_finding(f"{title} may strand entities: {stranding(*awaited)}")
        if not versions.old.was_enforced and cell.soma_scale is not None:
            advice = "stop all nodes, or first deploy the upgraded program without the migration"
            yield MigrationFinding(
                "stop", f"{title} cannot fence the nodes of a program without an edition", advice
            )
        else:
            yield rollout_finding(title, migration, migration in held, versions.new.types)
        has_rules = any(owner.soma_rules for owner in versions.spec.all_cells)
        if (
            has_rules
            and (migration.conversions or migration.backfills)
            and not migration.skip_rules
        ):
            hint = f"{DEPENDS_ON_DATA} whether one does"
            yield MigrationFinding(
                "adds", f"{title} stops if a row violates a rule", hint, caveat="depends on data"
            )


def parsing_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Warn of each new conversion that would parse Strings which their slot has kept so far."""
    types = versions.new.types
    for cell in versions.spec.all_cells:
        deployed, keeping = versions.old.migrations.get(cell.soma_path, 0), _keeping(versions, cell)
        pending = (x for x in cell.soma_migrations or () if x.number > deployed)
        for number, step in ((x.number, step) for x in pending for step in x.conversions):
            for slot, declared in ((step.source, step.old), *step.inputs):
                is_parsed = not types.keeps_strings(type_as_read(types, declared, step.new))
                if slot in keeping and parse_type(declared).name == "Any" and is_parsed:
                    yield warning(
                        f"migration {number} of '{cell.soma_name}' reads a row of '{slot}' that"
                        ' is a String of JSON, such as "[1]", as a List or Map',
                        "if the rows are Strings, declare the conversion's parameter as a `String`",
                    )
            keeping.discard(step.target)
            if types.keeps_strings(parse_type(step.new)):
                keeping.add(step.target)


def rekeying_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Say which states and runs each new conversion of keys takes along, or leaves."""
    for cell in versions.spec.all_cells:
        deployed = versions.old.migrations.get(cell.soma_path, 0)
        pending = (x for x in cell.soma_migrations or () if x.number > deployed)
        for number, slot in ((x.number, slot) for x in pending for slot in x.rekeyed):
            title = f"migration {number} of '{cell.soma_name}'"
            for machine in (x for x in cell.soma_machines.values() if x.followed_slot == slot):
                text = f"{title} gives the new keys of '{slot}' to the ids in '{machine.name}' too"
                if cell.soma_steps(machine.name):
                    hint = "its runs pass the new id to their later calls, also in `undo`"
                    yield warning(f"{text}, and does not start while a run is at a call", hint)
                else:
                    yield MigrationFinding("adds", text)
            for machine in cell.soma_machines.values():
                if machine.table in versions.old.tables and not machine.followed_slot:
                    yield warning(
                        f"{title} changes the keys of '{slot}', but not the ids in"
                        f" '{machine.name}', so a new key has the wrong state there",
                        f"if its ids are those keys, declare it as `[public, rows({slot})]`",
                    )


def copy_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Warn of the copies of rows that skip a new conversion, because they fit its result too."""
    changes = TypeChanges(versions.new.types, versions.new.types)
    for cell in versions.spec.all_cells:
        deployed = versions.old.migrations.get(cell.soma_path, 0)
        pending = [x for x in cell.soma_migrations or () if x.number > deployed]
        converted = {step.source for x in pending for step in x.rewrites if step.kind == "jobs"}
        for number, step in ((x.number, step) for x in pending for step in x.conversions):
            slot = cell.soma_slots.get(step.source)
            table = versions.old.tables.get(slot.table) if slot else None
            misfits = changes.between(parse_type(step.old), parse_type(step.new), TypeChange(""))
            if not table or step.source != step.target or any(x.needs_conversion for x in misfits):
                continue
            record = parse_type(table.type).row.name
            if holders := sorted({*_holders(versions.old, record)} - converted):
                yield warning(
                    f"migration {number} of '{cell.soma_name}' converts '{step.source}', but each"
                    f" {record} in a waiting job or run keeps its values: see {', '.join(holders)}",
                    "if a field changes its meaning, give it a new name without `was` and write"
                    " the migration again, or let those jobs and runs finish first",
                )


def _holders(schema: Schema, record: str) -> Iterator[str]:
    """Yield the names of the job handlers and workflows that store a record type."""
    stored: list[tuple[str, Iterable[str]]] = []
    for table in schema.tables.values():
        handlers = (schema.handlers[name] for name, _ in table.calls)
        stored += [(x.name, x.types) for x in handlers if not is_generated(x.name)]
        if flow := table.workflow:
            for step in flow.steps:
                arguments = (x.types for x in schema.handlers.values() if x.name == step.callee)
                stored.append((flow.name, chain(step.variables.values(), *arguments)))
    for name, types in stored:
        parts = (*schema.types.reachable(parse_type(text)) for text in types)
        if record in schema.types.records and any(part.name == record for part in parts):
            yield name


def _keeping(versions: Versions, cell: type[Cell]) -> set[str]:
    """Return the deployed slots of a cell whose `get` leaves a String of JSON unchanged."""
    old, names = versions.old, {slot.table: name for name, slot in cell.soma_slots.items()}
    return {
        names.get(path, path.rpartition(".")[2])
        for path, table in old.tables.items()
        if (table.kind, table.cell) == (SLOT, cell.soma_path)
        and old.types.keeps_strings(parse_type(table.type).row)
    }


def hold_findings(cell: str, held: Sequence[MigrationSpec]) -> Iterator[MigrationFinding]:
    """Yield a finding if held migrations would keep the new nodes from becoming ready."""
    if obstacle := readiness_obstacle(cell, held):
        text = f"{NOT_READY}, because {obstacle.reason}"
        yield MigrationFinding("stop", text, obstacle.advice, caveat="not ready")


def _has_later_values(types: StoredTypes, step: ConversionSpec) -> bool:
    """Return whether a slot's type has gained values since a migration file was written."""
    later, written = parse_type(step.later or step.new), parse_type(step.new)
    changes = TypeChanges(types, types).between(later, written, TypeChange(""))
    return any(x.impact != Impact.RENAMED_RECORD and not x.is_legacy for x in changes)


def rollout_finding(
    title: str, migration: MigrationSpec, is_held: bool, types: StoredTypes
) -> MigrationFinding:
    if migration.is_offline:
        text = f"{title} runs once the old nodes have stopped, before the new ones serve"
        if all(step.kind == "jobs" for step in migration.rewrites):
            text += ", since its jobs are cancelled, or enqueued under another `consistency`"
        return MigrationFinding(
            "stop", text, f"{DEPENDS_ON_DATA} whether every row converts", caveat="depends on data"
        )
    if migration.superseded_by:
        successor = "it" if migration.superseded_by == title else migration.superseded_by
        text = (
            f"the backfill in {title} runs once the old nodes have stopped, before the new ones"
            f" serve, because {successor} then changes its slots"
        )
        hint = "for a rolling deploy, first deploy a version with the backfill but not that change"
        return MigrationFinding("stop", text, hint)
    for slot in migration.irreversible:
        effect = "writes may fail under [hold]" if is_held else "old nodes must stop first"
        text = f"{title} has no way back for '{slot}', so {effect}"
        return MigrationFinding("stop", text, f"add `revert {slot}(row: …) {{ … }}`, or {STOP}")
    is_partial = migration.reverts or any(
        step.source != step.target or _has_later_values(types, step)
        for step in migration.conversions
    )
    effect = "gets status 422" if is_held else "gets status 503 until the deploy is complete"
    hint = f"a write that has no exact old form {effect}" if is_partial else ""
    if migration.backfills and not hint:
        hint = "until its backfill is done, handlers also see rows that it has not reached"
    text = f"{title} will run"
    if is_held:
        text += " once [hold] is removed"
    if migration.only_fills:
        return MigrationFinding("adds", f"{text}, and fill optional fields", hint)
    return MigrationFinding(
        "adds",
        f"{text}; after that, there is no rollback",
        hint,
        caveat="no old form" if is_partial else None,
    )
