"""Digests of the segments that two nodes share, and comparison of wire-format versions."""

from collections.abc import Callable, Iterable, Mapping

from ...core.protocols.wire.messages import VersionWire
from ..eventual.replica_state import covers, from_wire
from .context import ReplicationContext

GROUP = 64
"""The number of segments per group. There are 64 groups."""


def lacks(mine: VersionWire | None, other: VersionWire) -> bool:
    """Return whether `other` has a later write than `mine`, or increments that it lacks."""
    if mine is None or other.stamp > mine.stamp:
        return True
    return bool(other.added) and not covers(from_wire(mine), from_wire(other))


class SegmentDigests:
    """Computes digests of the local entries in the segments shared with a peer."""

    def __init__(
        self, context: ReplicationContext, held: Callable[[str], Mapping[int, int]] | None = None
    ) -> None:
        self._context = context
        self._held = held or context.replica.digests

    def segments(self, peer: str, table: str) -> dict[int, int]:
        """Return the nonzero digests of the segments that both nodes own."""
        digests = self._held(table)
        shared = self._context.shared_segments(peer, table)
        if shared is None:
            return {segment: digest for segment, digest in digests.items() if digest}
        return {
            segment: digest for segment, digest in digests.items() if digest and segment in shared
        }

    def root(self, peer: str, table: str) -> int:
        """Return the combined digest of the segments that both nodes own."""
        return _combine_digests(self.segments(peer, table).values())

    def groups(self, peer: str, table: str) -> dict[int, int]:
        """Return the nonzero digests of the segment groups."""
        digests: dict[int, int] = {}
        for segment, digest in self.segments(peer, table).items():
            digests[segment // GROUP] = digests.get(segment // GROUP, 0) ^ digest
        return {group: digest for group, digest in sorted(digests.items()) if digest}

    def within(self, peer: str, table: str, groups: Iterable[int]) -> dict[int, int]:
        """Return the nonzero digests of the segments in `groups`."""
        wanted = frozenset(groups)
        digests = self.segments(peer, table)
        return {
            segment: digest
            for segment, digest in sorted(digests.items())
            if segment // GROUP in wanted
        }


def _combine_digests(digests: Iterable[int]) -> int:
    root = 0
    for digest in digests:
        root ^= digest
    return root


def differing(mine: dict[int, int], theirs: dict[int, int]) -> list[int]:
    """Return the sorted segment or group numbers whose digests differ."""
    return sorted(
        number for number in {**mine, **theirs} if mine.get(number, 0) != theirs.get(number, 0)
    )
