"""Detection of state machines whose states are lost when the process exits."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import (
    Program,
    handlers_of,
    sections,
)
from ...resolve.annotations.scale_settings import consistency_of, scale_of
from ...resolve.annotations.slot_annotations import has_persistent_slot
from ..context import CheckContext, diagnose

SERVED = (n.Face, n.Every, n.After, n.Scale)
"""Sections that only a served program uses."""


def volatile_machines(program: Program) -> tuple[tuple[n.Cell, n.Machine], ...]:
    """Return the state machines whose states are lost on restart.

    All states are stored on disk if any slot of the program is persistent. Strong cells with
    several replicas always store theirs.
    """
    if has_persistent_slot(program):
        return ()
    several = any(_replicas(cell) > 1 for cell in program.all_cells)
    return tuple(
        (cell, machine)
        for cell in program.all_cells
        if not (several and consistency_of(cell) == "strong")
        for machine in sections(cell, n.Machine)
    )


def _replicas(cell: n.Cell) -> int:
    return int((scale_of(cell) or {}).get("replicas", 1))


def check_durability(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield one advice listing all volatile state machines, unless the program is a script."""
    if _is_script(context.program):
        return
    forgotten = [machine for _, machine in volatile_machines(context.program)]
    if forgotten:
        names = " and ".join(f"'{machine.name}'" for machine in forgotten)
        yield diagnose(
            "A312",
            f"the states of {names} are lost on restart: no slot is [persistent]",
            forgotten[0],
            "mark a slot as `[persistent]`, which also makes all states persistent",
        )


def _is_script(program: Program) -> bool:
    """Return whether the program has a `run` handler and shows no sign of being served."""
    handlers = {name for cell in program.live for name in handlers_of(cell)}
    served = any(sections(cell, kind) for cell in program.live for kind in SERVED)
    return "run" in handlers and "request" not in handlers and not served
