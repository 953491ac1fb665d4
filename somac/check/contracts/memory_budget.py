"""Estimates a cell's peak memory, and compares it with the budget in its `scale` section.

Nothing enforces the assumed sizes. Only the fixed output of programs without an edition calls
the result proven.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from ...frontend import nodes as n
from ...frontend.program import sections
from ...resolve.annotations.scale_settings import scale_entries
from ...resolve.annotations.slot_annotations import int_argument, written_annotations
from ...resolve.code.bodies import handler_bodies
from ...resolve.code.name_resolution import Resolution
from .allocation_bounds import AllocationMeter

RUNTIME_BYTES = 16 * 1024 * 1024
HANDLER_BYTES = 8 * 1024 * 1024  # stack and values of one call chain
ENTRIES = 10_000
KEY_BYTES = 256
VALUE_BYTES = 4096
ENTRY_OVERHEAD = 64
INSTANCES = 10_000
INSTANCE_BYTES = 256

_SIZE = re.compile(r"(\d+)(Ki|Mi|Gi|Ti|K|M|G|T|B)?")
_UNITS = {
    **{unit: 1024**i for i, unit in enumerate(("Ki", "Mi", "Gi", "Ti"), 1)},
    **{unit: 1000**i for i, unit in enumerate("KMGT", 1)},
    **{"B": 1, "": 1},
}


@dataclass
class PeakMemory:
    """A cell's peak memory in bytes, by component. `reasons` lists the unbounded calls."""

    slots: int = 0
    handler: int = 0
    state: int = 0
    runtime: int = 0
    reasons: list[str] = field(default_factory=list)

    @property
    def total(self) -> int:
        return self.bounded + self.handler

    @property
    def bounded(self) -> int:
        """The part that does not depend on handlers."""
        return self.slots + self.state + self.runtime

    def add(self, other: PeakMemory) -> None:
        self.slots += other.slots
        self.handler += other.handler
        self.state += other.state
        self.runtime += other.runtime
        self.reasons += other.reasons


def _declared(cell: n.Cell) -> n.ScaleEntry | None:
    return scale_entries(cell).get("memory")


def declared_bytes(cell: n.Cell) -> int | None:
    """Return the cell's budget in bytes, or None if it is missing or invalid."""
    entry = _declared(cell)
    return None if entry is None else size_in_bytes(entry.value)


def size_in_bytes(value: int | str) -> int | None:
    """Parse a size such as `8Gi` or `64M`. Return None if it is invalid."""
    found = _SIZE.fullmatch(str(value).strip())
    return int(found[1]) * _UNITS[found[2] or ""] if found else None


def peak_of(cell: n.Cell, resolution: Resolution) -> PeakMemory:
    """Return the peak memory of one cell, excluding its interior."""
    peak = PeakMemory(runtime=RUNTIME_BYTES, handler=HANDLER_BYTES)
    for memory in sections(cell, n.Memory):
        peak.slots += sum(_slot_bytes(slot) for slot in memory.slots)
    for machine in sections(cell, n.Machine):
        instances = int_argument(machine.properties, "max_instances")
        peak.state += _first_given(instances, INSTANCES) * INSTANCE_BYTES
    for body in handler_bodies(cell):
        meter = AllocationMeter(resolution, body)
        peak.handler = max(peak.handler, meter.cost(body.root) + HANDLER_BYTES)
        peak.reasons += meter.reasons
    return peak


def handler_peaks(cell: n.Cell, resolution: Resolution) -> dict[str, int]:
    """Return the peak memory of each handler, by name."""
    return {
        body.name: AllocationMeter(resolution, body).cost(body.root) + HANDLER_BYTES
        for body in handler_bodies(cell)
    }


def _slot_bytes(slot: n.Slot) -> int:
    limits = written_annotations(slot)
    value = _first_given(limits.max_value_bytes, limits.max_element_bytes, VALUE_BYTES)
    key = _first_given(limits.max_key_bytes, KEY_BYTES)
    return _first_given(limits.capacity, ENTRIES) * (key + value + ENTRY_OVERHEAD)


def _first_given(*amounts: int | None) -> int:
    return next(amount for amount in amounts if amount is not None)
