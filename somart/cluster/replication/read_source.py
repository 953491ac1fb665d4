"""What a remote read uses of the `ReadCoordinator` that started it (`remote_reads.py`)."""

from typing import Any, NamedTuple, Protocol

from ...core.protocols.wire.messages import Write
from .causal_delivery import Causality
from .context import ReplicationContext
from .segment_handoff import SegmentHandoff


class ScanPlan(NamedTuple):
    """Where each segment of a table is read from."""

    local: list[int]
    requested: dict[str, list[int]]
    unavailable: list[int]
    """The segments that no connected node has."""
    checked: dict[str, list[int]]
    """Per owner, the segments for which it sends only digests."""


class ReadSource(Protocol):
    """This node's own data, and its reads that wait for a response, by request number."""

    context: ReplicationContext
    causality: Causality
    handoff: SegmentHandoff
    open: dict[int, Any]

    def serves(self, table: str, segment: int) -> bool: ...

    def served_segments(self, table: str) -> frozenset[int]: ...

    def plan(self, table: str, copies: int) -> ScanPlan: ...

    def summary(self, table: str, segment: int, counting: bool = True) -> tuple[int, int]: ...

    def local(self, table: str, segment: int, what: str, deleted: bool = False) -> list[Write]: ...
