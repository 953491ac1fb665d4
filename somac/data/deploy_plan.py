"""What a deploy will do, and whether it can roll out and back (`soma migrate`). No I/O."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from somart.core.migrations.history import held_back
from somart.core.model.index_spec import parse_index
from somart.core.model.migration_spec import MigrationSpec
from somart.core.schema.coexistence import since_migrations
from somart.core.schema.difference import Impact
from somart.core.schema.model import SLOT, Declaration, Schema, converted_tables, schema_of
lazy from somart.core.txn.cell import Cell
lazy from somart.core.txn.program import ProgramSpec

from ..plan.descriptions import column_text
from .access_findings import exposure
from .conversion_findings import rollout_finding
from .findings import MigrationFinding, Versions
from .rollback_plan import rollback_of


@dataclass(frozen=True)
class PlanStep:
    """Work on stored data. Only an index is built before the completion."""

    action: str
    subject: str
    rows: int | None = None


@dataclass(frozen=True)
class DeployPlan:
    """`downtime` is the first reason against a rolling deploy, or "".

    `exposure` is what old nodes may show although the new version hides it. If the plan
    `assumes_unused_names`, only a dry run can tell that no withdrawn version has taken them.
    """

    steps: tuple[PlanStep, ...]
    downtime: str
    rollback: str
    exposure: str
    assumes_unused_names: bool


@dataclass(frozen=True)
class Deployed:
    """The running version, the last migration that has `started` in each cell, and table sizes."""

    schema: Schema
    started: Mapping[str, int]
    rows: Mapping[str, int]

    @classmethod
    def from_source(cls, spec: ProgramSpec) -> Deployed:
        """Assume that all migrations have run, unless they are held."""
        schema = schema_of(spec)
        held = ((cell, held_back(cell.soma_migrations or (), 0)) for cell in spec.all_cells)
        waiting = {cell.soma_path: pending[0].number - 1 for cell, pending in held if pending}
        return cls(schema, {**schema.migrations, **waiting}, {})


def plan_of(old: Deployed, versions: Versions, findings: Sequence[MigrationFinding]) -> DeployPlan:
    """Return the plan for a deploy, given all its findings."""
    new, spec = versions.new, versions.spec
    migrations, steps, obstacles = [*_pending(old, spec)], [*_index_steps(old, new)], [*findings]
    for cell, migration, is_held in migrations:
        title = f"migration {migration.number} of '{cell.soma_name}'"
        obstacles.append(rollout_finding(title, migration, is_held, new.types))
        if is_held:
            title += ", once [hold] is removed"
        steps += _migration_steps(old, spec, cell, migration, title)
    steps += _validation_steps(old, new)
    reasons = [finding.text for finding in obstacles if finding.weight != "adds"]
    if old.schema.declarations is None and old.schema.tables:
        reasons.append("data from before Soma 0.4 cannot tell; compare with the deployed source")
    running = [migration for _, migration, is_held in migrations if not is_held]
    return DeployPlan(
        (*dict.fromkeys(steps),),
        next(iter(reasons), ""),
        rollback_of(versions, running),
        exposure(new, old.schema),
        versions.deployed is not None and not versions.is_rollback and _has_new_names(versions),
    )


def _has_new_names(versions: Versions) -> bool:
    """Return whether the new version stores a field or table that the old one lacks."""
    old, new = versions.old, versions.new
    return any(
        change.impact == Impact.ORPHANED_DATA and (change.subject or change.table not in old.tables)
        for change in since_migrations(new, old)
        if new.tables[change.table].kind == SLOT
    )


def _pending(old: Deployed, spec: ProgramSpec) -> Iterator[tuple[type[Cell], MigrationSpec, bool]]:
    """Yield the migrations that have not started, and whether each is held."""
    for cell in (cell for cell in spec.all_cells if cell.soma_path in old.schema.cells):
        started, own = old.started.get(cell.soma_path, 0), cell.soma_migrations or ()
        held = held_back(own, started)
        yield from ((cell, step, step in held) for step in own if step.number > started)


def _index_steps(old: Deployed, new: Schema) -> Iterator[PlanStep]:
    for name, was in (old.schema.declarations or {}).items():
        now = (new.declarations or {}).get(name, Declaration())
        added = [f"({_columns(index)})" for index in now.indexes if index not in was.indexes]
        for prop in now.properties:
            if prop.startswith("unique(") and prop not in was.properties:
                added.append(prop.removeprefix("unique"))
        if old.schema.tables[name].kept:
            for columns in added:
                yield PlanStep(
                    "build index", f"{columns} of {new.tables[name]}", old.rows.get(name)
                )


def _columns(index: str) -> str:
    """Return `customer, at desc` for `.customer:Int, .at:Int desc`."""
    return ", ".join(column_text(str(column)) for column in parse_index(index).columns)


def _migration_steps(
    old: Deployed, spec: ProgramSpec, cell: type[Cell], migration: MigrationSpec, title: str
) -> Iterator[PlanStep]:
    steps = (*migration.conversions, *migration.rewrites)
    work = [("backfill", cell.soma_table(step.source)) for step in migration.backfills]
    work += [("convert", name) for step in steps for name in converted_tables(spec, cell, step)]
    work += [("drop", drop.tables(cell.soma_path)[0]) for drop in migration.drops]
    for action, name in work:
        if name in old.schema.tables:
            yield PlanStep(action, f"{old.schema.tables[name]} by {title}", old.rows.get(name))


def _validation_steps(old: Deployed, new: Schema) -> Iterator[PlanStep]:
    for name, table in new.tables.items():
        if (was := old.schema.tables.get(name)) and was.kept:
            for title in table.gained(was):
                yield PlanStep("validate", f"{title} on {table}", old.rows.get(name))
            if table.ttl != was.ttl:
                yield PlanStep("convert", f"the expiry times in {table}", old.rows.get(name))
