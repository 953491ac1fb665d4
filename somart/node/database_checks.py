"""Decides whether a program can run on PostgreSQL, and whether its nodes need a data directory."""

from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from typing import TYPE_CHECKING

from ..errors import SomaError
from ..model.slot_properties import rules_of

if TYPE_CHECKING:
    from ..txn.cell import Cell
    from ..txn.program import ProgramSpec

_SCALE = "scale { replicas: 1 }"


def check_program(spec: ProgramSpec) -> None:
    """Raise SomaError if the program has durable data that would silently stay on one node."""
    if spec.manifest.etcd is not None:
        raise SomaError("a program cannot use both etcd and PostgreSQL: see [cluster] in soma.toml")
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


def _problems(spec: ProgramSpec) -> Iterator[str]:
    # State machines and jobs are durable if any slot of the program is.
    durable = any(any(_persistent_slots(cell)) for cell in spec.all_cells)
    for cell in _cells(spec):
        if cell.soma_scale is not None:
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
