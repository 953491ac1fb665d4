"""The distribution guarantees that this runtime provides, which the verifier consults.

A capability is delivered when the runtime enforces it on every node of a cluster and a test
demonstrates that. The verifier reports any other capability as not enforced.
"""

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Capability:
    """A guarantee offered to programs that declare `scale`."""

    delivered: bool
    promise: str


CAPABILITIES: Mapping[str, Capability] = {
    "durable": Capability(True, "acknowledged writes to a [persistent] slot survive a restart"),
    "node_local": Capability(True, "an [ephemeral] or [local] slot never leaves its node"),
    "replication": Capability(True, "every write reaches all replicas and survives their failure"),
    "strong": Capability(True, "reads and writes of shared slots are linearizable"),
    "causal": Capability(True, "a read sees the causal dependencies of every write that it sees"),
    "eventual": Capability(
        True, "replicas accept writes independently and converge when connected"
    ),
    "quorum": Capability(True, "without a majority of the replicas no write is acknowledged"),
    "leader": Capability(
        True, "`every` runs on the leader; with consensus, each scheduled run commits once"
    ),
}


def delivers(name: str) -> bool:
    """Return whether this runtime provides a guarantee. Raises KeyError for an unknown name."""
    return CAPABILITIES[name].delivered
