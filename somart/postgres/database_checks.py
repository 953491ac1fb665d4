"""Decides whether a program can run on PostgreSQL, and whether its nodes need a data directory."""

from __future__ import annotations

from collections.abc import Container, Iterator
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

from ..core.backends.placement import (
    SCHEMA,
    cell_counters,
    database_scale,
    database_tables_of,
    row_tables_of,
)
from ..core.backends.sqlite.closed_directory import closed_directory
from ..core.backends.sqlite.database import DATABASE
from ..core.errors import SomaError
from ..core.model.slot_properties import rules_of
from ..core.node.database_url import VARIABLE

if TYPE_CHECKING:
    from ..core.txn.cell import Cell
    from ..core.txn.program import ProgramSpec

_SCALE = "scale { replicas: 1 }"


def check_program(spec: ProgramSpec) -> None:
    """Raise SomaError if the program has durable data that would silently stay on one node."""
    if problems := list(_problems(spec)):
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


def local_slots(spec: ProgramSpec) -> list[str]:
    """Return the persistent slots that say `local`. Only they need a data directory."""
    slots = ((cell, *slot) for cell in _cells(spec) for slot in _persistent_slots(cell))
    return [f"{cell.soma_path}.{name}" for cell, name, is_local in slots if is_local]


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


def rows_left_on_disk(spec: ProgramSpec, folder: Path) -> Iterator[str]:
    """Warn of the rows in a data directory that a node on PostgreSQL does not read.

    They are those of an embedded node or a restored backup, or of slots that used to be `local`.
    """
    if not (folder / DATABASE).exists():
        return
    shared = database_tables_of(spec)
    tables = [name for cell in _cells(spec) for name in row_tables_of(cell) if name in shared]
    with suppress(SomaError), closed_directory(folder) as directory:  # a worker may have it open
        if directory.count(SCHEMA):
            yield (
                f"warning: this node reads and writes PostgreSQL, and not the shared slots in "
                f"'{folder}'. To serve that directory, such as a restored backup, unset {VARIABLE} "
                "and omit --database"
            )
            return
        counts = {name: directory.count(name) for name in tables}
        if listed := ", ".join(f"{name}: {count}" for name, count in counts.items() if count):
            yield (
                f"warning: this node's own rows ({listed}) are not in the database, which now "
                f"holds these tables. To keep them, serve '{folder}' without --database, and use "
                "`soma export` and `soma import`"
            )


def _local_migrations(cell: type[Cell]) -> Iterator[str]:
    """Yield a problem for each local slot in a migration, which runs once for all nodes."""
    steps = [step for one in cell.soma_migrations or () for step in one.conversions + one.rewrites]
    for name, is_local in _persistent_slots(cell):
        if is_local and any(name in (step.source, step.target) for step in steps):
            yield (
                f"a migration would convert the local slot '{cell.soma_path}.{name}' on one node "
                "only: move the slot to a cell whose slots are all `local`"
            )


def _problems(spec: ProgramSpec) -> Iterator[str]:
    # State machines and jobs are durable if any slot of the program is.
    durable = any(any(_persistent_slots(cell)) for cell in spec.all_cells)
    for cell in _cells(spec):
        if database_scale(cell) is not None:
            yield from _local_migrations(cell)
            continue
        fix = f"add `{_SCALE}` to cell {cell.soma_path}"
        if slots := [name for name, is_local in _persistent_slots(cell) if not is_local]:
            names = ", ".join(f"'{cell.soma_path}.{name}'" for name in slots)
            yield (
                f"the persistent memory {names} would stay on one node: {fix}, or write "
                "[persistent, local] if each node should have its own"
            )
        elif durable and not local_slots(spec):
            lost = [f"state machine '{name}'" for name in cell.soma_machines]
            lost += ["jobs"] if cell.soma_stores else []
            lost += ["progress streams"] if cell.soma_streams else []
            if lost:
                what = " and ".join(lost)
                yield f"the {what} of cell {cell.soma_path} would be lost at a restart: {fix}"


def _cells(spec: ProgramSpec) -> Iterator[type[Cell]]:
    """Yield the live cells and their interior cells."""
    live = {cell.soma_path for cell in spec.live}
    return (cell for cell in spec.all_cells if cell.soma_path.partition(".")[0] in live)


def _persistent_slots(cell: type[Cell]) -> Iterator[tuple[str, bool]]:
    """Yield the name of each persistent slot, and whether it says `local`."""
    for slot in cell.soma_slots.values():
        if rules_of(slot.props).persistent:
            yield slot.name, any(prop.name == "local" for prop in slot.props)
