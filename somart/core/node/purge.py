"""The node's side of `soma purge` (design/schemas.md)."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple, Protocol, cast

from ..backends.maintenance import Maintained, sweep_all
from ..backends.placement import EDITS, LOCAL_EDITS, PAST_RECORDS
from ..backends.sqlite.file_rewrite import empty_table, rewrite_files, size_on_disk
from ..backends.version_rows import STAMPS
from ..base import limits
from ..errors import SomaError
from ..executor.transaction_loop import memory_only
from ..http.access.idempotency import IdempotencyStore, purged_record
from ..jobs.file_collector import FileCollector
from ..jobs.history_upkeep import upkeeps_of
from ..protocols.wire.messages import PURGE_REMAINS, PURGE_STEPS, Command, Done
from ..storage.interface import KeyRange, TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.outbox.job_status import purged_status
from ..txn.outbox.progress_log import purged_event
from ..txn.slots.file_store import FILES
from ..txn.slots.slot_history import SlotHistory, Version
from ..txn.transaction import CURRENT, fetched
lazy from ..backends.sqlite.engine import StandaloneEngine
lazy from ..executor.app import App

Blank = Callable[[Any], Any]
"""Returns a row's value without the program's data, or None if the row is to be deleted."""


class Databases(Protocol):
    """What PostgreSQL adds to a purge. Its methods raise SomaError."""

    async def table_names(self) -> list[str]:
        """Return the tables of this and of earlier programs."""

    async def purge(self, orphans: Sequence[str]) -> None:
        """Empty some tables, delete all expired rows and encrypt all old ones."""


class Replication(NamedTuple):
    """What a cluster member adds to a purge: a wait after the rows, and its logs."""

    await_replication: Callable[[], Awaitable[None]]
    purge_logs: Callable[[], Awaitable[None]]


async def run_purge(
    app: App,
    step: Command,
    idempotency_store: IdempotencyStore,
    local: StandaloneEngine,
    replication: Replication | None = None,
    databases: Databases | None = None,
) -> Done:
    """Run one of `PURGE_STEPS`. The last returns the size of the files, before and after.

    The first returns the `_remains`, if the command asks for them.
    """
    try:
        if step.name == PURGE_STEPS[0]:
            for upkeep in upkeeps_of(app):
                await upkeep.adopt_log()
                await upkeep.remove_expired()
            for table, blank in _copies(app, idempotency_store):
                await _blank_table(app, table, blank)
            await _erase_orphans(app, local, databases)
            await sweep_all(local if databases else cast("Maintained", app.engine))
            await _delete_unused_files(app)
            if replication is not None:
                await replication.await_replication()
            return Done("\n".join(await _remains(app)) if step.member == PURGE_REMAINS else "")
        before = size_on_disk(local)
        if replication is not None:
            await replication.purge_logs()
        await rewrite_files(local)
        app.node_events.notify("deleted data was purged")
        return Done(f"{before} {size_on_disk(local)}")
    except (SomaError, OSError) as error:
        return Done(str(error)[: limits.STORED_ERROR], True)


async def _remains(app: App) -> list[str]:
    """Return a line for each kind of data that may be a copy, but that the program still holds."""
    cells = [cell.soma_path for cell, jobs in app.outboxes.items() if await _has_rows(app, jobs)]
    views = app.edit_log.views.values()
    slots = [view.name for view in views if await _has_rows(app, view.slot.log)]
    lines = []
    if cells:
        lines.append(
            f"the arguments of the pending and dead-lettered jobs of {_listed(cells)}"
            " (`cancel` them, or use `soma calls drop`)"
        )
    if slots:
        lines.append(f"the records appended to {_listed(slots)} (give the slot a `ttl`)")
    return lines


async def _has_rows(app: App, table: TableHandle) -> bool:
    return bool(await fetched(app.engine.hints().keys, table, KeyRange(limit=1)))


def _listed(names: list[str]) -> str:
    more = ", …" if names[limits.PURGE_NAMES_SHOWN :] else ""
    return ", ".join(names[: limits.PURGE_NAMES_SHOWN]) + more


async def _erase_orphans(app: App, local: StandaloneEngine, databases: Databases | None) -> None:
    """Empty the tables of `PAST_RECORDS` that only an earlier version of the program has kept."""
    names = local.database.table_names() if local.database else []
    names += await databases.table_names() if databases else []
    orphans = [name for name in dict.fromkeys(names) if await _is_orphan(app, local, name)]
    if orphans and len(app.deploy.running_versions) > 1:
        raise SomaError(f"another version runs, and may use '{orphans[0]}': complete the deploy")
    for name in orphans:
        if (table := app.engine.known(name)) is not None:  # Raft replicates it all the same
            await _blank_table(app, table, lambda _value: None)
        else:
            await empty_table(local, name)
    if databases:
        await databases.purge(orphans)


async def _is_orphan(app: App, local: StandaloneEngine, name: str) -> bool:
    table = name.removesuffix(STAMPS)
    suffix = next(filter(table.endswith, PAST_RECORDS), None)
    if suffix is None or name.startswith("#") or not await app.engine.stored_rows(name):
        return False
    if suffix in (EDITS, LOCAL_EDITS):
        return all(edits.name != table for edits in app.edit_log.all_tables)
    owner = table.removesuffix(suffix)
    for view in app.edit_log.views.values():
        if view.decl.table == owner:
            return view.slot.history is None
    machines = (machine.table for cell in app.cells.values() for machine in cell.soma_bound)
    with_histories = (states for states in local.stored() if states.beside is not None)
    if any(states.name == owner for states in (*machines, *with_histories)):
        return False
    # After a rollback, the rows of the newer version still need their past.
    return not await app.engine.stored_rows(owner)


async def _delete_unused_files(app: App) -> None:
    """Raise SomaError if an earlier version has left files that this one cannot examine."""
    if app.files is not None:
        await FileCollector(app, app.files).collect_all()
    elif await app.engine.stored_rows(FILES):
        raise SomaError(
            "the data has streamed files, which this version cannot purge:"
            " deploy one that has `max_body` on a route with a `File`, and purge again"
        )


def _copies(app: App, idempotency_store: IdempotencyStore) -> Iterator[tuple[TableHandle, Blank]]:
    """Yield the runtime's tables that may quote deleted data."""
    yield from ((table, purged_record) for table in idempotency_store.tables)
    yield from ((table, purged_status) for table in app.status_tables.values())
    for table in app.edit_log.all_tables:
        yield table, app.edit_log.purged
    if app.progress:
        yield from ((table, purged_event) for table in app.progress.tables)
    for view in app.edit_log.views.values():
        if (history := view.slot.history) is not None:
            yield history.table, partial(_version_if_live, history)


def _version_if_live(history: SlotHistory, version: Version) -> Version | None:
    return version if history.current_row(CURRENT.get(), version) else None


async def _blank_table(app: App, table: TableHandle, blank: Blank) -> None:
    def blank_row(key: Key) -> None:
        transaction = CURRENT.get()
        old = transaction.get(table, key)
        if old is not None and (value := blank(old.value)) != old.value:
            new = None if value is None else TableEntry(value, old.written, old.expires)
            transaction.write(table, key, new)

    @memory_only
    async def blank_page(*keys: Key) -> None:
        for key in keys:
            await fetched(blank_row, key)

    page = KeyRange(limit=limits.KEYS_AT_ONCE)
    while keys := await fetched(app.engine.hints().keys, table, page):
        await app.run(app.top_level[0], True, blank_page, keys)
        page = page._replace(after=keys[-1])
