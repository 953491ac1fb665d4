"""Keeps a node that shares a table apart from one that has its own rows in it.

A member applies the Raft log to every table that the log names, so the second node would overwrite
its rows with the cluster's.
"""

from collections.abc import Iterator

from ...core.bus.program_fingerprint import CONSENSUS, ENCRYPTED, scale_name, slot_name
from ...core.protocols.wire.handshake import Hello
lazy from ...core.txn.program import ProgramSpec


class SharingGuard:
    """Rejects peers that share a table which is this node's own. They do the same for theirs."""

    def __init__(self, spec: ProgramSpec, me: Hello) -> None:
        self._me = me
        self._own = list(_own_parts(spec)) if CONSENSUS in me.digests else []

    def rejection_reason(self, peer: Hello) -> str:
        """Return why a peer is rejected, or "" to admit it."""
        name = next((name for name in self._own if _shares(peer, name)), "")
        return _reason(name, peer, self._me) if name else ""


def _shares(node: Hello, name: str) -> bool:
    """Return whether a node's handshake lists the cell or slot `name` as shared."""
    return name in node.digests or ENCRYPTED + name in node.digests


def _reason(name: str, sharing: Hello, other: Hello) -> str:
    return (
        f"'{sharing.id}' shares {name.replace('scale of', 'cell')}, but '{other.id}' has its own "
        "rows there: stop all nodes, then start them with the new version"
    )


def _own_parts(spec: ProgramSpec) -> Iterator[str]:
    """Yield the names of the digests with which a peer would share this node's own tables."""
    for cell in spec.all_cells:
        if cell.soma_scale is None and (cell.soma_machines or cell.soma_stores):
            yield scale_name(cell.soma_path)
        for slot in cell.soma_slots.values():
            if cell.soma_scale is None or not slot.shared:
                yield slot_name(slot.table)
