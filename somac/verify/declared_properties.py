"""Queries about the properties that a program declares for `somac.explore` to check."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ..frontend import nodes as n
from ..frontend.program import Program, sections
from ..manifest import DATA_KEYS, Manifest


def has_properties(program: Program, manifest: Manifest) -> bool:
    """Return whether the program or its manifest declares a property that needs exploration."""
    if any(sections(cell, n.DataRule) for cell in program.all_cells):
        return True
    machines = {m.name for cell in program.all_cells for m in sections(cell, n.Machine)}
    return any(manifest.verify.get(key) for key in DATA_KEYS - machines)


def final_states_of(table: Mapping[str, Any], machine: str) -> frozenset[str] | None:
    """Return a machine's `final` states in `[verify]`, or None if no property requires progress."""
    parts = [part for part in (table, table.get(machine)) if isinstance(part, Mapping)]
    after = [rules for part in parts for rules in part.get("after", {}).values()]
    if not any(part.get("eventually") or part.get("deadlock_free") for part in (*parts, *after)):
        return None
    return frozenset(state for part in parts for state in part.get("final", ()))
