"""Rejects a recovery that would take data which is written together from two different times.

With orders from history and their counter from the backup, the next order would repeat a number.
"""

from collections.abc import Collection, Iterator, Sequence

from somart.core.errors import SomaError

from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program
from ...resolve.code.effects import effects_of
from .copied_tables import CopiedTable, listed


def reject_mixed_times(
    program: Program, linked: Sequence[CopiedTable], newer: Collection[CopiedTable]
) -> None:
    """Raise SomaError if a `newer` table is written together with one that has no history."""
    outdated = {name: None for table in newer for name in table.machines}
    for tables in _written_together(program, linked):
        if any(table in newer for table in tables):
            outdated |= {table.name: None for table in tables if table.history is None}
    if outdated:
        raise SomaError(
            f"history has changes of {listed([table.name for table in newer])} since the backup,"
            f" but none of {listed(list(outdated))}, which the program writes with them. Nothing"
            " was recovered. Pass --ignore-history for the tenant as the backup has it, or"
            " --use-history for the newer rows too, and then correct those slots by hand"
        )


def _written_together(
    program: Program, tables: Sequence[CopiedTable]
) -> Iterator[list[CopiedTable]]:
    """Yield the tables in which each handler may store rows, in one transaction."""
    effects = effects_of(program)
    for body in effects.graph.bodies:
        if body.is_entry:
            writes = (write for write, _ in effects.reached(body, Effect.WRITE_SLOT))
            slots = (write.slot for write in writes if write.slot and write.name != "delete")
            names = tuple(f".{cell.name}.{slot.name}" for cell, slot in slots)
            yield [table for table in tables if f".{table.name}".endswith(names)]
