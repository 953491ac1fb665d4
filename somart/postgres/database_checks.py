"""Decides whether a program can run on PostgreSQL, and whether its nodes need a data directory."""

from collections.abc import Awaitable, Callable, Container, Iterator
from importlib import import_module
from pathlib import Path

from ..core.backends.placement import (
    SCHEMA,
    cell_counters,
    database_scale,
    database_tables_of,
    has_durable_data,
    row_tables_of,
)
from ..core.backends.sqlite.closed_directory import closed_directory
from ..core.backends.sqlite.database import DATABASE
from ..core.errors import SomaError
from ..core.model.slot_properties import rules_of
from ..core.txn.outbox.job_outbox import OUTBOX
lazy from ..core.txn.cell import Cell
lazy from ..core.txn.program import ProgramSpec

_SCALE = "scale { replicas: 1 }"


def check_program(spec: ProgramSpec) -> None:
    """Raise SomaError if the program has a migration that would miss the rows of some nodes."""
    shared = (cell for cell in _cells(spec) if database_scale(cell) is not None)
    if problems := [*_local_migrations(cell) for cell in shared]:
        raise SomaError("this program cannot run on PostgreSQL: " + "; ".join(problems))


def require_driver() -> None:
    """Raise SomaError unless psycopg can be imported."""
    try:
        import_module("psycopg")
    except ImportError as error:
        raise SomaError(
            f"PostgreSQL needs psycopg ({str(error).splitlines()[0]}): install the extra "
            "`postgres` of this package, as in `pip install 'soma-lang[postgres]'`"
        ) from None


def local_data(spec: ProgramSpec) -> list[str]:
    """Describe the durable data that is `local`. Only it needs a data directory."""
    parts = []
    for cell in _cells(spec):
        path = cell.soma_path
        parts += [f"slot '{path}.{name}'" for name in _local_slots(cell)]
        if database_scale(cell) is None:
            parts += [f"state machine '{path}.{name}'" for name in cell.soma_machines]
            if cell.soma_stores:
                parts.append(f"the job queue of '{path}'")
            if cell.soma_streams and any(map(has_durable_data, spec.all_cells)):
                parts.append(f"the progress streams of '{path}'")
    return parts


def per_process_warnings(spec: ProgramSpec, shared: Container[str]) -> Iterator[str]:
    """Name what each process has for itself although it does not say `local`.

    `shared` has the names of the tables in the database.
    """
    sources = spec.source_map.sources.values()
    may_draw_ids = not sources or any("next_id" in source for source in sources)
    for cell in (cell for cell in _cells(spec) if not cell.soma_local):
        slots = (slot for slot in cell.soma_slots.values() if slot.table not in shared)
        own = [f"slot '{one.name}'" for one in slots if "local" not in {p.name for p in one.props}]
        fixes = ["add `local` to a slot if that is intended"] if own else []
        if database_scale(cell) is None:
            own += [f"timer `{timer.title}`" for timer in cell.soma_timers]
            own += [f"state machine '{name}'" for name in cell.soma_machines]
            if cell.soma_stores:
                own.append("job queue")
            if cell.soma_streams:
                own.append("progress streams")
            if may_draw_ids and any(name not in shared for name in cell_counters(cell)):
                own.append("next_id() counter")
            fixes.insert(0, f"add `{_SCALE}` to share the cell")
        if own:
            yield (
                f"warning: cell {cell.soma_path}: each node and worker has its own "
                f"{', '.join(own)}; {', or '.join(fixes)}"
            )


def inspect_directory(spec: ProgramSpec, folder: Path) -> dict[str, int]:
    """Return the last ids of the counters that were local and are now in the database.

    Raises SomaError if the database would hide rows that were local.
    """
    if not (folder / DATABASE).exists():
        return {}
    shared = database_tables_of(spec)
    tables = [name for cell in _cells(spec) for name in row_tables_of(cell) if name in shared]
    counters = [name for cell in _cells(spec) for name in cell_counters(cell) if name in shared]
    try:
        with closed_directory(folder) as directory:
            if directory.count(SCHEMA):  # a former store, which `choose_store` has accepted
                return {}
            counts = {name: directory.count(name) for name in tables}
            last_ids = {name: int(directory.string(name, "next_id") or 0) for name in counters}
    except SomaError:  # a worker may have it open
        return {}
    if listed := ", ".join(f"{name}: {count}" for name, count in counts.items() if count):
        raise SomaError(
            f"this node's own rows ({listed}) are not in the database, which now holds these "
            "tables. Nothing was changed. To share them, export and delete them with the previous "
            f"version, which has them in '{folder}', and use `soma import`. Or keep them `local`"
        )
    return {name: last for name, last in last_ids.items() if last}


async def reject_hidden_rows(spec: ProgramSpec, count: Callable[[str], Awaitable[int]]) -> None:
    """Raise SomaError if a cell whose slots have all become `local` has states or jobs.

    `count` returns the number of a table's rows in the database.
    """
    for cell in _cells(spec):
        if database_scale(cell) is not None or cell.soma_local:
            continue
        tables = [machine.table for machine in cell.soma_machines.values()]
        if cell.soma_stores:
            tables.append(f"{cell.soma_path}.{OUTBOX}")
        for name in tables:
            if await count(name):
                raise SomaError(
                    f"the database has rows of {name}, which each node would now have for itself, "
                    f"because the slots of cell {cell.soma_path} are `local`: add `{_SCALE}` to "
                    "the cell to keep them, or declare the cell `[local]`"
                )


def _local_migrations(cell: type[Cell]) -> Iterator[str]:
    """Yield a problem for each local slot in a migration, which runs once for all nodes."""
    steps = [step for one in cell.soma_migrations or () for step in one.conversions + one.rewrites]
    for name in _local_slots(cell):
        if any(name in (step.source, step.target) for step in steps):
            yield (
                f"a migration would convert the local slot '{cell.soma_path}.{name}' on one node "
                "only: move the slot to a cell whose slots are all `local`"
            )


def _cells(spec: ProgramSpec) -> Iterator[type[Cell]]:
    """Yield the live cells and their interior cells."""
    live = {cell.soma_path for cell in spec.live}
    return (cell for cell in spec.all_cells if cell.soma_path.partition(".")[0] in live)


def _local_slots(cell: type[Cell]) -> Iterator[str]:
    """Yield the names of a cell's persistent slots that say `local`."""
    for slot in cell.soma_slots.values():
        if rules_of(slot.props).persistent and any(prop.name == "local" for prop in slot.props):
            yield slot.name
