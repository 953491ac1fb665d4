"""What a backup's header says about its program.

A restore has no program, and needs these facts to convert between the layouts of the backends.
"""

from typing import Any

from ..storage.entities import DAYS
from .placement import distribution_of
lazy from ..txn.program import ProgramSpec

FACTS = ("version", "slots", "local", "consistency", "history_days", "distribution")
"""The keys of `facts_of`. Backups of version 0.1 have only the first two, and only a program
with `shard` has the last.
"""


def facts_of(spec: ProgramSpec) -> dict[str, Any]:
    """Return the facts of a program, as JSON values."""
    slots = {slot.table: slot for cell in spec.all_cells for slot in cell.soma_slots.values()}
    scales = {cell.soma_path: cell.soma_scale for cell in spec.all_cells}
    return {
        "version": spec.manifest.version,
        "slots": {name: slot.type_text for name, slot in slots.items()},
        "local": [name for name, slot in slots.items() if "local" in {p.name for p in slot.props}],
        "consistency": {cell: scale.consistency for cell, scale in scales.items() if scale},
        "history_days": spec.manifest.history.get("days", DAYS),
        **({"distribution": kinds} if (kinds := distribution_of(spec)) else {}),
    }
