"""Keeps `next_id` above imported and backfilled ids, also for a handler of a later version."""

from collections.abc import Iterator, Sequence
from typing import Protocol

from ..model.stored_types import IN_VALUES
from ..storage.interface import TableHandle
from ..storage.rows import TableEntry
from ..txn.host import Host
from ..txn.transaction import CURRENT

IMPORTED_IDS = "imported ids"
"""The row of the schema table with the highest id of each table that had no counter."""


class IdHost(Host, Protocol):
    """An app with the tables of its stored schema."""

    @property
    def schema_tables(self) -> Sequence[TableHandle]: ...


def reserve_ids(app: IdHost, table: str, used: int) -> None:
    """Record in the current transaction that a table has the ids up to `used`."""
    if used > 0 and not _raise_floors(app, table, used):
        _record(app, table, used)


def reserve_keys(app: IdHost, table: str, used: int) -> None:
    """Do what `reserve_ids` does for keys, which need not come from the counter of their rows."""
    if table in app.spec.storage.id_sources:
        _raise_floors(app, table, used)
    else:
        _record(app, table, used)


def _record(app: IdHost, table: str, used: int) -> None:
    recorded = _recorded(app)
    if used > recorded.get(table, 0):
        entry = TableEntry(recorded | {table: used})
        CURRENT.get().write(app.schema_tables[0], IMPORTED_IDS, entry)


def apply_reserved_ids(app: IdHost) -> None:
    """Advance the counters that a new version uses for tables with imported rows."""
    for source, target in _moves(app):
        reserve_ids(app, target, _recorded(app).get(source, 0))
    if app.id_floors:
        for table, used in _recorded(app).items():
            _raise_floors(app, table, used)


def _moves(app: IdHost) -> Iterator[tuple[str, str]]:
    """Yield the two tables of each `convert … into`, which keeps keys, in their order."""
    for cell in app.spec.all_cells:
        for migration in cell.soma_migrations or ():
            for step in migration.conversions:
                if step.source != step.target:
                    yield cell.soma_table(step.source), cell.soma_table(step.target)


def _recorded(app: IdHost) -> dict[str, int]:
    entry = CURRENT.get().get(app.schema_tables[0], IMPORTED_IDS)
    return {} if entry is None else dict(entry.value)


def _raise_floors(app: IdHost, table: str, used: int) -> bool:
    """Advance the counters that give a table its ids, and return whether it has any."""
    sources = app.spec.storage.id_sources
    counters = sources.get(table) or sources.get(table + IN_VALUES, {})
    for counter in counters:
        app.id_floors[counter].raise_to(CURRENT.get(), used)
    return bool(counters)
