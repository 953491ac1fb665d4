"""Estimates a cell's peak memory, and compares it with the budget in its `scale` section.

Nothing enforces the assumed sizes. Only the fixed output of programs without an edition calls
the result proven.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from somart.core.base.units import format_size

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import LIVE_KINDS, sections
from ...resolve.annotations.scale_settings import program_entries, scale_entries
from ...resolve.annotations.slot_annotations import int_argument, written_annotations
from ...resolve.code.bodies import handler_bodies
from ...resolve.code.name_resolution import Resolution
from ..context import CheckContext, error, proven, warning
from .allocation_bounds import AllocationMeter

RUNTIME_BYTES = 16 * 1024 * 1024
HANDLER_BYTES = 8 * 1024 * 1024  # stack and values of one call chain
ENTRIES = 10_000
KEY_BYTES = 256
VALUE_BYTES = 4096
ENTRY_OVERHEAD = 64
INSTANCES = 10_000
INSTANCE_BYTES = 256
REASONS_SHOWN = 3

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


def check_budget(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Report whether the cell meets its budget, first alone and then with its interior."""
    entry = _declared(cell)
    if entry is None:
        return
    budget = size_in_bytes(entry.value)
    if budget is None:
        yield _invalid_size(entry, f"cell '{cell.name}'")
        return
    peak = peak_of(cell, context.resolution)
    name = cell.name
    children = [c for s in sections(cell, n.Interior) for c in s.cells]
    for child in children:
        peak.add(peak_of(child, context.resolution))
    yield _estimate(f"cell '{name}'", entry, peak, budget)
    return


def check_program_budget(context: CheckContext) -> Iterator[Diagnostic]:
    """Report whether the cells without a budget of their own fit the top-level one together."""
    entry = program_entries(context.program).get("memory")
    if entry is None:
        return
    if (budget := size_in_bytes(entry.value)) is None:
        yield _invalid_size(entry, "the program")
        return
    peak = PeakMemory()
    for cell in context.program.all_cells:
        if cell.kind in LIVE_KINDS and _declared(cell) is None:
            peak.add(peak_of(cell, context.resolution))
    peak.runtime = RUNTIME_BYTES  # the cells share one process
    yield _estimate("the program", entry, peak, budget)


def _invalid_size(entry: n.ScaleEntry, owner: str) -> Diagnostic:
    return error(
        "E165",
        "other",
        f"scale: invalid memory size '{entry.value}' in {owner}",
        entry,
        f"write the memory of {owner} as a whole number with Ki, Mi, Gi or Ti"
        ' (or K, M, G, T): "8Gi"',
    )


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


def _estimate(owner: str, entry: n.ScaleEntry, peak: PeakMemory, budget: int) -> Diagnostic:
    message = (
        f"memory of {owner} is estimated at {format_size(peak.total)},"
        f" {'above' if peak.total > budget else 'within'} the declared {format_size(budget)}"
    )
    if peak.reasons:
        message += f", without these unbounded calls: {'; '.join(peak.reasons[:REASONS_SHOWN])}"
        return warning("W196", message, entry, "bound these calls, or measure a node under load")
    if peak.total > budget:
        fix = "raise `memory`, or bound the slots with `capacity` and `max_value_bytes`"
        return warning("W196", message, entry, fix)
    assumed = (
        f"    assumes {ENTRIES:,} rows of {format_size(VALUE_BYTES)} in a slot without limits, and"
        f" {format_size(RUNTIME_BYTES)} for the runtime; a node can use more"
    )
    return proven("N197", f"≈ {message}\n{assumed}", entry)
