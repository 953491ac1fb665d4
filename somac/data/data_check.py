"""Tries a program on a copy of stored data: its schema, its migrations and its rules."""

from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

import trio

from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.executor.job_binding import missing_for
from somart.core.jobs.transactions import transact
from somart.core.migrations.history import held_back
from somart.core.migrations.runner import run_pending
from somart.core.model.stored_types import StoredTypes, TypeName, parse_type
from somart.core.model.workflow_spec import is_generated
from somart.core.rules.constraint import Constraint
from somart.core.rules.registry import Rules
from somart.core.rules.status import Status, advance, listed_rows, problems
from somart.core.rules.type_check import TypeCheck
from somart.core.schema.check import SchemaCheck
from somart.core.schema.coexistence import since_migrations
from somart.core.schema.comparison import differences, is_validated_later
from somart.core.schema.deploy_record import DeployTable
from somart.core.schema.difference import Impact
from somart.core.schema.judge import Judge
from somart.core.schema.model import (
    JOBS,
    KEY,
    SLOT,
    Schema,
    SchemaRecord,
    decode_record,
    digest_of,
    schema_of,
)
from somart.core.schema.old_data import UncheckedData
from somart.core.schema.survey import Finding, Survey
from somart.core.schema.validation import suspect_stored_rows
from somart.core.storage.hints import pages, yield_to_requests
from somart.core.txn.outbox.job_outbox import decode_job
lazy from somart.core.executor.app import App

from .conversion_findings import hold_findings
from .deploy_plan import Deployed
from .findings import KEPT, REVIEW, MigrationFinding, Versions, finding_of, warning
from .layout_findings import scale_findings
from .unfinished_loops import unfinished_loops

EXAMPLES = 3
"""The keys of a violated constraint that are shown with their reasons."""
NAMED_RUNS = 10
"""The ids that are shown of the runs that would not go on from a step."""


class DataCheck:
    """The check of an app on its copy. `assumptions` gives those of the proof of each rule.

    `stored_tables` are the names of all tables in the copy, and `members` is the size of the
    embedded cluster that it comes from, or 0. Methods raise SomaError.
    """

    def __init__(
        self,
        app: App,
        assumptions: Callable[[], Mapping[str, Any]],
        stored_tables: Iterable[str],
        members: int,
    ) -> None:
        self._app = app
        self._assumptions = assumptions
        self._stored_tables = set(stored_tables)
        self._members = members
        self._schema = schema_of(app.spec)
        self._survey = Survey(app)
        self._is_rollback = False
        self._tolerated: set[Constraint] = set()
        """The field constraints that an earlier version already had, whatever rows violate them."""

    async def findings(self, old: Schema) -> list[MigrationFinding]:
        """Return what would go wrong. Rules are evaluated only if the rows can be read."""
        findings = list(dict.fromkeys([finding async for finding in self._of_schemas(old)]))
        findings += await unfinished_loops(self._app, old) + await self._violating_jobs(old)
        findings += await self._uncopied_data(old)
        self._is_rollback = self.versions(old).is_rollback
        for examine in (self._of_migrations, self._of_rules):
            if not any(finding.weight == "breaks" for finding in findings):
                findings += await examine()
        return sorted(findings, key=lambda finding: finding.weight != "breaks")

    def versions(self, old: Schema) -> Versions:
        """Return the deploy over the last completed version."""
        entry = self._app.engine.hints().get(self._app.schema_tables[0], KEY)
        accepted = decode_record(entry.value).accepted if entry else ()
        is_rollback = digest_of(self._schema) in {*accepted} - {digest_of(old)}
        return Versions(old, self._schema, self._app.spec, is_rollback=is_rollback)

    async def deployed(self) -> Deployed:
        """Describe the last completed version. Call it before `findings` migrates the copy."""
        app, deploys = self._app, DeployTable(self._app.schema_tables[0])
        hints = app.engine.hints()
        schema = deploys.last_completed(hints) or await self._inferred_schema()
        cells = app.migrations.cells if app.migrations else ()
        started = {cell.cell.soma_path: cell.fence(hints)[0].started for cell in cells}
        return Deployed(
            schema, started, {name: await self._survey.size(name) for name in schema.tables}
        )

    # --- schemas ----------------------------------------------------------------------------------

    async def _of_schemas(self, completed: Schema) -> AsyncIterator[MigrationFinding]:
        entry = self._app.engine.hints().get(self._app.schema_tables[0], KEY)
        if entry is None:
            record = SchemaRecord((await self._inferred_schema(),))
            for finding in await self._stranded_jobs():
                yield finding
        else:
            record = decode_record(entry.value)
            for finding in scale_findings(record.schemas[0], self._schema, self._members):
                yield finding
        check = SchemaCheck(self._app, print)
        check.admit_known_runs()
        judge = Judge(self._app, self._schema, await check.pending())
        verdict = await judge.verdict(record, digest_of(self._schema), None, completed)
        for counted in (*verdict.fatal, *verdict.tolerated, *verdict.continuing):
            difference = counted.difference
            old = next(old for old in record.schemas if difference.table in old.tables)
            finding = finding_of(old, self._schema, *counted)
            is_kept = counted in verdict.tolerated
            if difference.stops_runs:
                finding = replace(finding, hint=finding.hint + await self._run_ids(counted))
            elif is_kept and difference.impact in (Impact.ORPHANED_DATA, Impact.CHANGED_DEFAULT):
                finding = replace(finding, weight="adds", hint=KEPT, caveat=None)
            yield finding

    async def _violating_jobs(self, old: Schema) -> list[MigrationFinding]:
        """Return the jobs that start although a field of an argument violates a new constraint."""
        changes = since_migrations(old, self._schema)
        of_jobs = [
            x for x in changes if old.tables[x.table].kind == JOBS and is_validated_later(old, x)
        ]
        hint = "such a job fails if it stores the value; let it finish first"
        return [
            replace(warning(change.text, hint), rows=rows)
            for change, rows in await self._survey.findings(of_jobs)
        ]

    async def _uncopied_data(self, old: Schema) -> list[MigrationFinding]:
        """Warn of values that a migration removes, if the data has never had one of today's slots.

        A version in between may have copied them there, which nothing records.
        """
        new = self._schema
        targets = {
            cell.soma_table(step.target)
            for cell in self._app.spec.all_cells
            for migration in cell.soma_migrations or ()
            for step in migration.conversions
        }
        targets.update(
            self._app.cells[slot.cell].soma_table(slot.slot)
            for cell in self._app.spec.all_cells
            for migration in cell.soma_migrations or ()
            for slot in migration.backfill_slots
            if slot.is_written
        )
        empty_slots = [
            f"'{table.name}'"
            for name, table in new.tables.items()
            if table.kind == SLOT and table.kept and not is_generated(table.name)
            if name not in old.tables and name not in targets
        ]
        if not empty_slots:
            return []
        migrated = new.migrated(old.migrations)
        removals = [
            change
            for change in differences(old, new)
            if change.impact == Impact.ORPHANED_DATA and change.table in migrated
            if old.tables[change.table].kind == SLOT and not is_generated(change.table)
        ]
        advice = (
            f"this data has never had {', '.join(empty_slots)}. If a version in between has copied"
            " the values there, deploy that one first and let its job finish"
        )
        return [
            replace(warning(f"a migration discards values: {change.text}", advice), rows=rows)
            for change, rows in await self._survey.findings(removals)
        ]

    async def _run_ids(self, finding: Finding) -> str:
        """Return the end of a hint that names the first affected runs, if they can be read."""
        ids, affects = list[str](), finding.difference.affects
        if affects is None:
            return ""
        async for page in pages(self._app.engine, self._survey.tables[finding.difference.table][0]):
            ids += [f"'{key}'" for key, entry in page if affects(key, entry.value)]
            if len(ids) > NAMED_RUNS:
                ids[NAMED_RUNS:] = ["…"]
                break
        return f": {', '.join(ids)}"

    async def _inferred_schema(self) -> Schema:
        return await UncheckedData(self._app, self._schema).inferred_schema(self._stored_tables)

    async def _stranded_jobs(self) -> list[MigrationFinding]:
        stranded: Counter[str] = Counter()
        for outbox in self._app.outboxes.values():
            async for page in pages(self._app.engine, outbox):
                jobs = (decode_job(entry.value) for _, entry in page)
                stranded.update(filter(None, map(partial(missing_for, self._app), jobs)))
        hint = "keep the handler as it was, or give it `[was old]`"
        return [
            MigrationFinding("breaks", f"pending jobs would never run: {why}", hint, rows=count)
            for why, count in stranded.items()
        ]

    async def _of_migrations(self) -> list[MigrationFinding]:
        """Run the pending migrations, and return the outcome of each."""
        lines: list[str] = []
        found: list[MigrationFinding] = []
        try:
            suspect_stored_rows(self._app, is_copy=True)
            self._tolerated = set(self._earlier_constraints())
            if self._app.migrations is not None:
                for one in self._app.migrations.cells:
                    fence, _ = one.fence(self._app.engine.hints())
                    held = held_back(one.migrations.values(), fence.started)
                    found += hold_findings(one.cell.soma_name, held)
                await run_pending(self._app, lines.append)
        except SomaError as error:
            hint = "correct the row, or let the migration handle it"
            return [MigrationFinding("breaks", f"dry run: {error.message}", hint)]
        last = {line.partition(":")[0]: line for line in lines}
        return found + [MigrationFinding("adds", f"dry run: {line}") for line in last.values()]

    def _earlier_constraints(self) -> Iterator[Constraint]:
        """Yield the row types that have no more constraints than the slot has had before.

        The stored schema shows those, and so do the old types of the pending conversions.
        """
        app, hints = self._app, self._app.engine.hints()
        stored = DeployTable(app.schema_tables[0]).last_completed(hints)
        earlier: defaultdict[str, list[Counter[object]]] = defaultdict(list)
        if stored:
            for name, table in stored.tables.items():
                assert stored is not None
                earlier[name].append(
                    _constraints(stored.types, parse_type(table.constrained or table.type).row)
                )
        if app.migrations:
            for cell in app.migrations.cells:
                pending = (x for n, x in cell.migrations.items() if n > cell.fence(hints)[0].done)
                for step in (step for x in pending for step in (*x.conversions, *x.rewrites)):
                    if step.target in cell.slots and step.kind in ("", "records"):
                        known = earlier[cell.slots[step.source].table.name]
                        known = [*known, _constraints(app.spec.types, parse_type(step.old))]
                        earlier[cell.slots[step.target].table.name] += known
        if not app.rules:
            return
        for constraint, slot in app.rules.types.items():
            own = _constraints(app.spec.types, slot.declared.row)
            if any(own <= known for known in earlier[slot.table]):
                yield constraint

    # --- rules ------------------------------------------------------------------------------------

    async def _of_rules(self) -> list[MigrationFinding]:
        """Validate all constraints afresh, and the types of the slots."""
        app = self._app
        rules = app.rules or Rules(app)
        for decl in (*cell.soma_slots.values() for cell in app.cells.values()):
            if not app.spec.types.constraints_in(decl.declared.row):
                rules.add_type(decl.table, decl.declared.row)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(app.engine.maintain)  # it builds the indexes of new constraints
            found = [await self._violations(one) for one in rules.constraints]
            if not any(finding and finding.weight == "breaks" for finding in found):
                rules.add_assumptions(self._assumptions())
                found += [await self._violations(x) for x in rules.constraints if x.proves]
            nursery.cancel_scope.cancel()
        return [one for one in found if one]

    async def _violations(self, constraint: Constraint) -> MigrationFinding | None:
        status, run = Status(), partial(transact, self._app, self._app.top_level[0])
        try:
            while not status.done:
                status = await run(partial(advance, constraint, status, limits.VALIDATION_ROWS))
                await yield_to_requests()
            reasons = await run(partial(problems, constraint, status))
        except SomaError as error:
            return MigrationFinding("breaks", f"{constraint.title} cannot be evaluated: {error}")
        if status.is_valid:
            return None
        rows = listed_rows(constraint, status)
        said = [
            f"{why} for '{key}'" if slot else why
            for why, (slot, key) in zip(reasons, rows, strict=True)
        ]
        text = f"{constraint.title} does not hold for the stored data: it "
        text += "; it ".join(said[:EXAMPLES])
        if more := [f"'{key}'" for slot, key in rows[EXAMPLES:] if slot]:
            text += f"; likewise for {', '.join(more)}"
        hint = "correct the rows in a migration or after the start, or relax it"
        count = status.violations - sum(not slot for slot, _ in rows)
        is_mistyped = any(isinstance(x, TypeCheck) and x.has_other_types for x in constraint.checks)
        if (self._is_rollback or constraint in self._tolerated) and not is_mistyped:
            hint = f"{REVIEW}: these rows of another version stay usable; correct them later"
            return MigrationFinding("adds", text, hint, rows=count or None, caveat="review")
        return MigrationFinding("breaks", text, hint, rows=count or None)


def _constraints(types: StoredTypes, row: TypeName) -> Counter[object]:
    """Count the uses of each constraint in a type. A migration may rename or move their fields."""
    parts = (*types.parts(inner.name) for inner in types.reachable(row))
    pending = [row, *(field.declared for part in dict.fromkeys(parts) for field in part.fields)]
    for declared in pending:  # grows during iteration
        pending += declared.args
    return Counter(*declared.constraints for declared in pending)
