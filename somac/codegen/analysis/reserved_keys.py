"""Which slots reject keys that begin with `__`, and which list them.

Scans and indexes skip such a key, so a client could hide a row from a rule or from `unique`.
See design/verifier.md, design/storage.md.
"""

from __future__ import annotations

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.program import Program
from ...manifest import Manifest


def slots_without_reserved_keys(program: Program, manifest: Manifest) -> frozenset[str]:
    """Return the names of the slots in which no row may be hidden."""
    nodes = (node for cell in program.cells if cell.kind != "test" for node in walk(cell))
    return frozenset(node.name for node in nodes if isinstance(node, n.Slot))


def slots_with_any_key(program: Program, fully_listed: frozenset[str]) -> frozenset[str]:
    """Return the names of the slots in which a key that begins with `__` is an ordinary key."""
    return fully_listed
