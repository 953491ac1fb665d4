"""Decides whether a node is standalone, and reports such a node as a cluster of one."""

from collections.abc import Callable
from typing import NamedTuple

from ..errors import SomaError
from ..protocols.cluster_phase import SINGLE
lazy from ..txn.program import ProgramSpec
lazy from .options import ServeOptions

ID_FILE = "node.id"
"""The file that stores a cluster member's id."""

REMOVE_SEEDS = "remove --join (or SOMA_SEEDS, or seeds in soma.toml)"


class NodeAddresses(NamedTuple):
    """The advertised addresses of a node's bus and HTTP server."""

    bus: str
    http: str


def replicas_of(spec: ProgramSpec) -> int:
    """Return the largest `replicas` of any cell, or 0 if no cell has a `scale` section."""
    return max((c.soma_scale.replicas for c in spec.all_cells if c.soma_scale), default=0)


def in_cluster(spec: ProgramSpec, options: ServeOptions) -> bool:
    """Return whether the node runs in cluster mode.

    It does if it has seeds, several replicas, or the data directory of a member.
    """
    wanted = bool(options.cluster.join) or replicas_of(spec) > 1
    return wanted or (options.data / ID_FILE).exists()


def require_scale(spec: ProgramSpec) -> None:
    """Raise SomaError if the nodes of a program would share nothing, so that none may join."""
    if not replicas_of(spec):
        raise SomaError(
            "this program cannot join a cluster: no cell has a `scale` section, so nodes would "
            "not share any memory. Add one, such as `scale { replicas: 3, consistency: strong "
            f"}}`, or {REMOVE_SEEDS}"
        )


class StandaloneStatus:
    """The cluster status that the HTTP server sees for a standalone node."""

    causal = False

    def __init__(self, node: str, addresses: NodeAddresses, problem: Callable[[], str]) -> None:
        self._node = node
        self._addresses = addresses
        self._problem = problem

    def unready(self) -> str:
        """Return why the node should get no requests, such as damaged data, or ""."""
        return self._problem()

    def outside(self) -> str:
        """Return "", since there is no cluster to join."""
        return ""

    def token(self) -> str:
        """Return "", since there is no other node to carry a token to."""
        return ""

    async def seen(self, token: str) -> None:
        """Return at once, since this node has everything that a client has seen."""

    def status(self) -> dict[str, object]:
        """Return the status in the same format as a cluster member."""
        member = {
            "id": self._node,
            "address": self._addresses.bus,
            "http": self._addresses.http,
            "status": "alive",
            "ring": "ready",
            "share": 1.0,
        }
        return {
            "node": self._node,
            "leader": self._node,
            "term": None,
            "phase": SINGLE,
            "ready": not self._problem(),
            "members": [member],
            "outbox": 0,
            "last_sync": None,
        }
