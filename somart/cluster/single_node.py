"""Whether a node is in no cluster, and how it shows itself then: as the only member.

Such a node starts without importing replication and consensus, so nothing here may.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from ..protocols.cluster_phase import SINGLE
from .membership.member_table import ALIVE, READY

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..model.program_spec import ProgramSpec
    from ..node.options import ServeOptions

ID_FILE = "node.id"
"""The file in which a member of a cluster keeps its id."""


class NodeAddresses(NamedTuple):
    """Where others find the bus and the HTTP server of this node."""

    bus: str
    http: str


def replicas_of(spec: ProgramSpec) -> int:
    """The most replicas that a cell declares; 0 when no cell has a `scale` section."""
    return max((c.soma_scale.replicas for c in spec.all_cells if c.soma_scale), default=0)


def in_cluster(spec: ProgramSpec, options: ServeOptions) -> bool:
    """Whether the node is one of a cluster: asked to join, declared to have replicas, or one
    already by its data (spec 3 §6 [do])."""
    wanted = bool(options.cluster.join) or replicas_of(spec) > 1 or options.etcd is not None
    return wanted or (options.data / ID_FILE).exists()


class StandaloneStatus:
    """What a site asks of a standalone node (`serve.site.Standing`)."""

    causal = False

    def __init__(self, node: str, addresses: NodeAddresses, trouble: Callable[[], str]) -> None:
        self._node = node
        self._addresses = addresses
        self._trouble = trouble

    def unready(self) -> str:
        """Why the node should get no requests now: it waits for nobody, but its data may be
        damaged."""
        return self._trouble()

    def outside(self) -> str:
        """Always empty: there is no cluster that the node has yet to join."""
        return ""

    def token(self) -> str:
        """Always empty: a client has no other node to carry a token to."""
        return ""

    async def seen(self, token: str) -> None:
        """Returns at once: whatever a client has seen, it has seen here."""

    def status(self) -> dict[str, object]:
        """The same form as that of a member of a cluster."""
        member = {
            "id": self._node,
            "address": self._addresses.bus,
            "http": self._addresses.http,
            "status": ALIVE,
            "ring": READY,
            "share": 1.0,
        }
        return {
            "node": self._node,
            "leader": self._node,
            "term": None,
            "phase": SINGLE,
            "ready": not self._trouble(),
            "members": [member],
            "outbox": 0,
            "last_sync": None,
        }
