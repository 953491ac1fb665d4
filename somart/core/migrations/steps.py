"""The steps of a migration. Each is one transaction, which also stores the progress.

A migration goes through these phases. A step processes one page of one table, or changes the phase.

    checking     convert every row without writing it, to find failures while a rollback is possible
    waiting      wait for [hold] and the deploy, and validate the rules; then set `Fence.started`
    backfilling  only with a `backfill`: run it for every row
    converting   store the converted rows with a stamp; then set `Fence.floor`
    cleaning up  remove the stamps, and empty the dropped slots
    converting jobs
                 store the jobs that are converted on read, and delete those of dropped workflows
    rewriting    only offline: convert List records, keys, states and jobs

`Fence.done` is set after the last phase.
"""

from dataclasses import replace

from ..storage.interface import KeyRange, TableHandle
from ..storage.rows import Item, TableEntry
from ..txn.transaction import Transaction, prefetch
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from .backfill import Backfill
from .cell_migrations import CellMigrations, TablePass, storage_problem, values_of
from .constraints import Constraints
from .converter import RowFailure
from .history import Fence
from .job_conversions import JobConversion, JobIsRunning
from .leftover_jobs import leftover_job_passes
from .progress import (
    BACKFILLING,
    CHECKING,
    CLEANING,
    CONVERTING,
    CONVERTING_JOBS,
    PROGRESS,
    REWRITING,
    WAITING,
    MigrationProgress,
)
from .rewrites import rewrite_passes
from .rule_check import RuleVerdict
from .stamps import stamp_of, unstamped
from .version_conversion import VersionConversion


class MigrationStep:
    """The next step of a cell's first unfinished migration.

    `transaction` must show rows in their stored form. `verdict` is the result of validating the
    rules before this step.
    """

    def __init__(
        self,
        cell: CellMigrations,
        constraints: Constraints,
        transaction: Transaction,
        fence: Fence,
        verdict: RuleVerdict,
    ) -> None:
        self._verdict = verdict
        self._cell = cell
        self._constraints = constraints
        self._transaction = transaction
        self._fence = fence
        self._number = fence.done + 1
        self._migration = cell.migrations[self._number]
        self._sources = self._migration.sources
        entry = transaction.get(cell.table, PROGRESS)
        self._stored = (
            MigrationProgress(self._number) if entry is None else MigrationProgress(**entry.value)
        )

    def run(
        self, runner: str, size: int, may_start: bool, recheck: bool
    ) -> MigrationProgress | None:
        """Process up to `size` rows. Return the progress, or None once the migration is done.

        With `recheck`, a migration that has not begun to convert its rows checks them again.
        """
        progress: MigrationProgress | None
        before = replace(self._stored, runner=runner, error="", failed=[])
        if recheck and before.phase in (CHECKING, WAITING):
            before = MigrationProgress(self._number, runner=runner)
        mark = self._transaction.savepoint()
        try:
            progress = self._advance(before, size, may_start)
            if before.phase == CHECKING and not recheck and self._must_restart_check(runner):
                progress = MigrationProgress(self._number, runner=runner)
        except JobIsRunning:
            progress = before  # The rest of the page is converted, and the next step looks again.
        except RowFailure as failure:
            self._transaction.rollback(mark)
            progress = replace(before, error=failure.message, failed=list(failure.keys))
        self._store(progress)
        return progress

    def fail(self, runner: str, reason: str) -> MigrationProgress:
        """Record in the progress that the store rejects even a step with only the next row."""
        stored = self._stored
        problem = "cannot continue"
        tables = tables_of(self._cell, stored)
        if stored.part < len(tables):
            table = tables[stored.part]
            for key in self._transaction.keys(table, KeyRange(stored.after, limit=1)):
                problem = f"cannot store row {excerpt(unescaped(str(key)))} of '{table.name}'"
        error = f"migration {self._number} of {self._cell.cell.soma_name} {problem}: {reason}"
        self._store(progress := replace(stored, runner=runner, error=error, failed=[]))
        return progress

    def _store(self, progress: MigrationProgress | None) -> None:
        """Write the progress row if it has changed. None deletes it."""
        if progress != self._stored:
            entry = None if progress is None else TableEntry(dict(vars(progress)))
            self._transaction.write(self._cell.table, PROGRESS, entry)

    def _must_restart_check(self, runner: str) -> bool:
        """Return whether `runner` takes over a check that it cannot continue.

        Three checks collect data in the memory of the process that runs them: that new keys do not
        collide, that values stay unique, and that each entity which is converted to a state that
        waits for a job (`awaited`) has such a job pending.
        """
        if self._stored.runner in ("", runner):
            return False
        is_corrected = bool(self._stored.error)  # This process may have a corrected conversion.
        return (
            is_corrected
            or bool(self._migration.rekeyed)
            or any(step.awaited for step in self._migration.rewrites)
            or self._constraints.keeps_state_in_memory(self._number)
        )

    def _advance(
        self, progress: MigrationProgress, size: int, may_start: bool
    ) -> MigrationProgress | None:
        """Process the next page, or change the phase if none is left. None means done."""
        self._cell.awaited = self._awaited() if progress.phase == CHECKING else ""
        if self._cell.awaited:
            return progress
        tables = tables_of(self._cell, progress)
        if progress.part >= len(tables):
            return self._next_phase(progress, may_start)
        table = tables[progress.part]
        page = self._transaction.scan(table, KeyRange(progress.after, limit=size))
        backfills = _backfill_sources(self._cell, progress)
        if progress.part < len(backfills):
            view = self._constraints.program_view
            backfill = Backfill(self._cell, self._number, progress.part, view)
            (backfill.check if progress.phase == CHECKING else backfill.run)(page)
        else:
            self._process(replace(progress, part=progress.part - len(backfills)), table, page)
        rows = progress.rows + len(page)
        if len(page) < size:
            return replace(progress, part=progress.part + 1, after=None, rows=rows)
        last_key, _ = page[-1]
        return replace(progress, after=last_key, rows=rows)

    def _awaited(self) -> str:
        """Return the title of an unfinished migration that this one waits for, or ""."""
        for path, number in self._migration.waits_for:
            peer = self._cell.peers[path]
            fence, _ = peer.fence(self._transaction)
            if fence.done < number:
                return f"migration {number} of {peer.cell.soma_name}"
        return ""

    def _process(self, progress: MigrationProgress, table: TableHandle, page: list[Item]) -> None:
        """Do the work of the current phase on one page of `table`."""
        phase = progress.phase
        # In `tables_of`, the converted slots come first, except in the phases that have none.
        source_count = 0 if phase in (CONVERTING_JOBS, REWRITING) else len(self._sources)
        if progress.part < source_count:
            slot = self._sources[progress.part]
            if phase == CLEANING:
                self._remove_stamps(table, page)
            elif phase == CONVERTING:
                self._convert(slot, page)
            else:
                self._check(slot, page, is_first=progress.after is None)
        elif phase == CLEANING:  # The table belongs to a dropped slot.
            for key, _ in page:
                self._transaction.write(table, key, None)
        elif phase == CONVERTING:  # The table has the history of a `versioned` slot.
            VersionConversion(self._cell, self._number).process(self._transaction, table, page)
        else:
            passes = _rewrite_passes(self._cell, progress)
            passes[progress.part - source_count].process(page)

    def _next_phase(self, progress: MigrationProgress, may_start: bool) -> MigrationProgress | None:
        """End a phase, and update the fence. Return None if the migration is then done.

        Return `progress` unchanged if the next phase may not begin yet.
        """
        fence = self._fence
        number = self._number
        if awaits_rules(self._cell, progress, may_start):
            if not self._verdict.is_validated:
                return progress  # The runner validates the rules before its next step.
            if self._verdict.violation:
                raise RowFailure(self._verdict.violation)
        if progress.phase == CHECKING:
            self._reject_logs()
            return MigrationProgress(number, WAITING, runner=progress.runner)
        if progress.phase == WAITING:
            if fence.started < number and not may_start:
                return progress
            fence = fence._replace(started=max(fence.started, number))
            if not self._migration.only_fills:  # the backfills that it follows cannot run after it
                for path, awaited in self._migration.waits_for:
                    self._cell.peers[path].forbid_rollback(self._transaction, awaited)
            phase = BACKFILLING if self._migration.backfills else CONVERTING
        elif progress.phase == BACKFILLING:
            self._cell.record_backfill(self._transaction, number)
            phase = CONVERTING
        elif progress.phase == CONVERTING:
            fence = fence._replace(floor=number)
            phase = CLEANING
        elif progress.phase == CLEANING and _job_passes(self._cell, number):
            phase = CONVERTING_JOBS
        elif progress.phase in (CLEANING, CONVERTING_JOBS) and self._migration.is_offline:
            phase = REWRITING
        else:
            self._cell.store(self._transaction, fence._replace(done=number))
            return None
        self._cell.store(self._transaction, fence)
        return MigrationProgress(number, phase, runner=progress.runner)

    def _reject_logs(self) -> None:
        """Raise RowFailure if a converted slot other than a List has records from `append`."""
        slots = self._cell.cell.soma_slots
        for slot in self._sources:
            if slot not in slots or slots[slot].declared.name == "List":
                continue
            if self._transaction.keys(self._cell.slots[slot].log, KeyRange(limit=1)):
                raise RowFailure(
                    f"migration {self._number} of {self._cell.cell.soma_name} cannot convert slot"
                    f" '{slot}': it has records from `append`, which have no key"
                )

    def _check(self, slot: str, page: list[Item], is_first: bool) -> None:
        """Convert a page of a slot without writing it. Raise RowFailure for an invalid result."""
        converter = self._cell.converter
        for key, entry in page:
            rows = converter.upgrade(key, {slot: entry.value}, self._fence.floor, self._number)
            for name, row in rows.items():
                if problem := storage_problem(self._cell.slots[name].table, row):
                    raise converter.failure(self._number, slot, key, problem)
        # A row of the last failure may be on an earlier page, and have been repaired since.
        keys = [*self._stored.failed, *(key for key, _ in page)]
        targets = (step.target for step in self._migration.conversions if step.source == slot)
        # Constraints read rows by their declared keys, which a pending rewrite has yet to produce.
        if all(converter.has_declared_keys(name, self._number) for name in targets):
            self._constraints.check(self._number, slot, keys, is_first)

    def _convert(self, slot: str, page: list[Item]) -> None:
        """Convert a page: store its unconverted rows, and those of their family, converted."""
        cell = self._cell
        floor = self._fence.floor
        number = self._number
        related_slots = [
            name for name in cell.converter.pending(floor)[slot].family if name != slot
        ]
        unconverted = [(key, entry) for key, entry in page if stamp_of(entry.value) < number]
        prefetch((cell.slots[name].table, key) for key, _ in unconverted for name in related_slots)
        for key, entry in unconverted:
            stored = {slot: entry, **cell.entries(self._transaction, related_slots, key)}
            for name, row in cell.converter.upgrade(key, values_of(stored), floor, number).items():
                # A row with this stamp was written in the new form, and must not be replaced.
                if name not in stored or stamp_of(stored[name].value) < number:
                    value = cell.converter.to_stored(name, row, number, floor)
                    self._transaction.write(
                        cell.slots[name].table, key, cell.entry(name, value, stored)
                    )

    def _remove_stamps(self, table: TableHandle, page: list[Item]) -> None:
        """Remove the stamps up to this migration from a page. Those of later migrations stay."""
        for key, entry in page:
            number, value = unstamped(entry.value)
            if 0 < number <= self._number:
                self._transaction.write(table, key, TableEntry(value, entry.written, entry.expires))


def awaits_rules(cell: CellMigrations, progress: MigrationProgress, may_start: bool) -> bool:
    """Return whether the rules must be validated before a migration takes its next step.

    For an online migration, that is before it converts any row. The result of offline migrations
    cannot be read until the last of them has rewritten all its tables.
    """
    if progress.number > cell.offline:
        return progress.phase == WAITING and may_start
    last_phase = REWRITING if cell.migrations[progress.number].is_offline else CLEANING
    is_last = (progress.number, progress.phase) == (cell.offline, last_phase)
    return is_last and progress.part >= len(tables_of(cell, progress))


def tables_of(cell: CellMigrations, progress: MigrationProgress) -> list[TableHandle]:
    """Return the tables that a phase goes through. Stored progress depends on their order."""
    sources = [cell.slots[slot].table for slot in cell.migrations[progress.number].sources]
    rewritten = [table for table, _ in _rewrite_passes(cell, progress)]
    tables = {
        CHECKING: sources + rewritten,
        WAITING: [],
        BACKFILLING: [],
        CONVERTING: [*sources, *VersionConversion(cell, progress.number).tables()],
        CLEANING: sources + cell.dropped[progress.number],
        CONVERTING_JOBS: rewritten,
        REWRITING: rewritten,
    }
    return _backfill_sources(cell, progress) + tables[progress.phase]


def _backfill_sources(cell: CellMigrations, progress: MigrationProgress) -> list[TableHandle]:
    """Return the tables that backfills go through in a phase, which come before all others."""
    if progress.phase not in (CHECKING, BACKFILLING):
        return []
    return [cell.slots[step.source].table for step in cell.migrations[progress.number].backfills]


def _rewrite_passes(cell: CellMigrations, progress: MigrationProgress) -> list[TablePass]:
    """Return the passes of a migration's rewrites, which write nothing while it is checking."""
    if progress.phase == CONVERTING_JOBS:
        return _job_passes(cell, progress.number)
    if not cell.migrations[progress.number].rewrites:
        return []
    return list(rewrite_passes(cell, progress.number, progress.phase == CHECKING))


def _job_passes(cell: CellMigrations, number: int) -> list[TablePass]:
    """Return the passes over outboxes that a migration makes while the program serves."""
    migration, passes = cell.migrations[number], list(leftover_job_passes(cell, number))
    if not migration.is_offline:
        for step in migration.rewrites:
            passes += JobConversion(cell, number, step).passes()
    return passes
