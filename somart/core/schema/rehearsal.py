"""Tries migrations on a copy first, for rules and start hooks that need the rewritten rows."""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from ..backends.sqlite.engine import StandaloneEngine
from ..base import limits
from ..errors import STORAGE, UNAVAILABLE, SomaError
from ..executor.app import App
from ..migrations.cell_migrations import CellMigrations
from ..migrations.coordinator import Migrations
from ..migrations.history import Fence
from ..migrations.rule_check import affected_rules
from ..migrations.runner import run_offline
from ..model.migration_spec import FENCE, StartHookFailed, WrongVersion
from ..storage.hints import hinted, pages
from ..storage.interface import TRANSIENT, KeyRange, Reader, TableHandle
from ..storage.rows import Item, TableEntry
from .validation import suspect_stored_rows

Fences = Mapping[CellMigrations, Fence]
Trial = Callable[[App], Awaitable[None]]

_UNUSED_IDS = 2**50
"""Where a copy begins to count, since it cannot know the ids that other nodes have drawn."""


async def rehearse(app: App, log: Callable[[str], None]) -> None:
    """Raise WrongVersion if the offline migrations that have yet to start fail on a copy."""
    fences = await read_fences(app)
    if not _needs_rehearsal(fences):
        return
    tables = list(dict.fromkeys(_tables_read(app, fences)))
    is_large = await hinted(app.engine, partial(_is_large, tables))
    if is_large:
        log("checking the rules on a migrated copy of the data")
    way_out = "mark the migration `[skip_rules]`"
    with _scratch_app(app, is_large, "the rules cannot be checked", way_out) as copy:
        await _fill(copy, app, tables, fences)
        failure = await _failure(copy)
    # If another node has begun to rewrite the rows meanwhile, the copy is inconsistent.
    if failure and _needs_rehearsal(await read_fences(app)):
        raise failure


async def try_on_migrated_copy(
    app: App, trial: Trial, problem: str, way_out: str, read: Sequence[TableHandle] = ()
) -> None:
    """Run a `trial` on a copy, after its offline migrations. Raises their errors.

    The copy has the tables `read`, or by default all that handlers can read. Should it fail, the
    `problem` is the consequence, and `way_out` says how to do without it.
    """
    fences = await read_fences(app)
    needed = [*read, *_tables_read(app, fences)] if read else _program_tables(app)
    tables = list(dict.fromkeys(needed))
    is_large = await hinted(app.engine, partial(_is_large, tables))
    with _scratch_app(app, is_large, problem, way_out) as copy:
        await _fill(copy, app, tables, fences)
        for path, table in app.counters.items():
            cell = app.cells.get(path)
            if table.remote or cell is None or cell.soma_scale is not None:
                _store(copy, table, [("next_id", TableEntry(_UNUSED_IDS))])
        failure = await _failure(copy, trial)
    now = await read_fences(app)
    if failure and all(now[cell].started == fence.started for cell, fence in fences.items()):
        raise failure


async def read_fences(app: App) -> Fences:
    """Return the fence of each cell that can have migrations."""
    cells = app.migrations.cells if app.migrations else []
    return await hinted(app.engine, lambda reader: {cell: cell.fence(reader)[0] for cell in cells})


def _needs_rehearsal(fences: Fences) -> bool:
    pending = [(cell, fence) for cell, fence in fences.items() if fence.done < cell.offline]
    has_started = any(
        (migration.is_offline or migration.backfills) and fence.done < number <= fence.started
        for cell, fence in pending
        for number, migration in cell.migrations.items()
    )
    return not has_started and any(
        affected_rules(cell, fence.done) or _has_late_backfill(cell, fences)
        for cell, fence in pending
    )


def _has_late_backfill(cell: CellMigrations, fences: Fences) -> bool:
    """Return whether a backfill could fail after another migration has excluded the old version."""
    for number, migration in cell.migrations.items():
        if migration.backfills and not migration.skip_rules and number <= cell.offline:
            earlier = (cell.cell.soma_path, number - 1), *migration.waits_for
            is_pending = fences[cell].done < number
            if is_pending and any(fences[cell.peers[path]].done < last for path, last in earlier):
                return True
    return False


def _tables_read(app: App, fences: Fences) -> Iterator[TableHandle]:
    """Yield the tables of the pending conversions, and of the rules and invariants about those."""
    invariants = app.rules.invariants if app.rules else {}
    yield from filter(None, [app.added_fields])
    for cell, fence in fences.items():
        yield cell.table
        yield from cell.backfill_tables(fence.done)
        for rule in affected_rules(cell, fence.done):
            yield from rule.tables
        pending = (x for number, x in cell.migrations.items() if number > fence.done)
        for step in (step for x in pending for step in (*x.conversions, *x.rewrites)):
            if step.awaited:
                yield from app.outboxes.values()
            for slot in (cell.slots[x] for x in (step.source, step.target) if x in cell.slots):
                yield from (slot.table, slot.log)
                for invariant, _ in invariants.get(slot.table, ()):
                    yield from invariant.tables


def _program_tables(app: App) -> Iterator[TableHandle]:
    yield from filter(None, [app.added_fields])
    for cell in app.cells.values():
        for bound in (getattr(cell, decl.attribute) for decl in cell.soma_slots.values()):
            slot = getattr(bound, "local", bound)
            yield from (slot.table, slot.log)
        yield from (machine.table for machine in cell.soma_bound)
    if app.migrations:
        for migrating in app.migrations.cells:
            yield from (migrating.table, *migrating.tables)
    yield from (*app.outboxes.values(), *app.status_tables.values(), *app.counters.values())
    yield from (floor.row[0] for floor in app.id_floors.values())


def _is_large(tables: Sequence[TableHandle], reader: Reader) -> bool:
    most = limits.REHEARSAL_ROWS_IN_MEMORY
    return sum(len(reader.keys(table, KeyRange(limit=most + 1))) for table in tables) > most


@contextmanager
def _scratch_app(app: App, on_disk: bool, problem: str, way_out: str) -> Iterator[App]:
    """Yield the program on an empty store, which is deleted afterwards.

    Only an outage of the original store may pass. Any other error becomes WrongVersion.
    """
    try:
        with ExitStack() as stack:
            folder = None
            if on_disk:
                folder = Path(stack.enter_context(TemporaryDirectory(prefix="soma-migration-")))
            cache = limits.REHEARSAL_CACHE_BYTES
            engine = StandaloneEngine(folder, clock=app.engine.clock, cache=cache)
            copy = stack.enter_context((app.spec.app_class or App)(app.spec, engine))
            if folder:
                for key in folder.glob("*.key"):
                    key.unlink()  # encrypted rows that a crash leaves behind must be unreadable
            if app.files is not None and copy.files is not None:
                copy.files.borrow_from(app.files)
            suspect_stored_rows(copy, is_copy=True)
            yield copy
    except (OSError, SomaError) as error:
        kind = error.kind if isinstance(error, SomaError) else STORAGE
        if kind in TRANSIENT - {STORAGE}:
            raise
        advice = (
            "Set TMPDIR to a directory with enough space" if kind == STORAGE else "Correct that"
        )
        raise WrongVersion(
            f"{problem} on a copy of the data: {error}. {advice}, or {way_out}", UNAVAILABLE
        ) from error


async def _fill(copy: App, app: App, tables: Sequence[TableHandle], fences: Fences) -> None:
    for table in tables:
        async for page in pages(app.engine, table):
            _store(copy, table, page)
    for cell, fence in fences.items():  # a partial copy could pass for new data
        _store(copy, cell.table, [(FENCE, fence.entry())])


def _store(copy: App, original: TableHandle, rows: Sequence[Item]) -> None:
    table = copy.engine.table(original.name, original.rules, original.log)
    with copy.transaction() as transaction:
        Migrations.unwrap(transaction)
        transaction.unchecked = True
        for key, row in rows:
            entry = TableEntry(row.value, row.written, row.expires)
            transaction.write(table, copy.engine.record_key(table) if table.log else key, entry)


async def _failure(copy: App, trial: Trial | None = None) -> SomaError | None:
    """Migrate the copy and run a trial on it, and return what has stopped that."""
    failure = None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(copy.engine.maintain)  # it builds the indexes that rules use
        try:
            await run_offline(copy, lambda _line: None, is_rehearsal=True)
            if trial is not None:
                await trial(copy)
        except SomaError as error:
            failure = error
        nursery.cancel_scope.cancel()
    if failure is None or isinstance(failure, WrongVersion | StartHookFailed):
        return failure
    raise failure
