"""Deletes the jobs that the finished runs of a dropped workflow have left, as for `keep`."""

from collections.abc import Iterator
from functools import partial

from ..model.workflow_spec import generated_name
from ..storage.interface import TableHandle
from ..storage.rows import Item
from ..txn.transaction import CURRENT
from .cell_migrations import CellMigrations, TablePass


def leftover_job_passes(cell: CellMigrations, number: int) -> Iterator[TablePass]:
    """Yield a pass over the cell's outbox for each workflow that a migration drops."""
    for drop in cell.migrations[number].drops:
        if drop.is_workflow:
            outbox = cell.cell.app.outboxes[cell.cell]
            prefix = f"{generated_name(drop.name, '')}__"
            yield TablePass(outbox, partial(_delete_jobs, outbox, prefix))


def _delete_jobs(outbox: TableHandle, prefix: str, page: list[Item]) -> None:
    for key, entry in page:
        if entry.value["handler"].startswith(prefix):
            CURRENT.get().write(outbox, key, None)
