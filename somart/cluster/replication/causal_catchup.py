"""Decides which batches count as seen after a fetch under `causal` (design/replicas.md).

A peer's version vector only describes the segments that it holds, since it may have dropped keys
elsewhere. So a batch counts as seen only if it is covered for *each* segment that this node owns,
either by a member that holds the segment and has seen the batch or by one that has dropped none of
the batch. The result is the join (maximum) of the covering vectors per segment, then the meet
(minimum) over all segments.

A batch that will never be resent counts as seen once every member has been queried: if no member
has it, its effects cannot appear.

For example, this node owns segments 1 and 2. The holder of segment 1 has seen origin x up to batch
9, and the holder of segment 2 only up to batch 6. If both have dropped the writes outside their
segments, only x's batches up to 6 count as seen.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from ...core.protocols.conflict_resolution import Vector, covers, join_vectors

Segments = Mapping[str, frozenset[int]]
"""A set of segments per sharded table."""


@dataclass(frozen=True, slots=True)
class PeerCoverage:
    """The batches that one peer covers.

    `seen` is its version vector at the first request. For batches after `released` it still has
    every write, even in segments that it does not own. `fully_fetched` means that all its entries
    have been fetched.
    """

    seen: Vector
    released: Vector
    fully_fetched: bool = True


class CausalCoverage:
    """The coverage collected in one fetch round.

    Entry 0 is this node's own, and covers the segments that it already holds.
    """

    def __init__(self, own: PeerCoverage, held: Segments) -> None:
        self._coverages = [own]
        self._held = held
        self._covered_by: dict[str, dict[int, set[int]]] = {}
        """Per table and segment, the indexes of the entries that cover it."""
        self._unavailable: dict[str, set[int]] = {}

    def add_peer_coverage(self, coverage: PeerCoverage, holds: Mapping[str, Iterable[int]]) -> None:
        """Add a peer's coverage after fetching all its entries for the segments in `holds`."""
        number = len(self._coverages)
        self._coverages.append(coverage)
        for table, segments in holds.items():
            covered_by = self._covered_by.setdefault(table, {})
            for segment in segments:
                covered_by.setdefault(segment, set()).add(number)

    def on_segment_unavailable(self, table: str, segment: int) -> None:
        """Record that no candidate member holds a segment.

        It was never written, is lost, or is retained by another node.
        """
        self._unavailable.setdefault(table, set()).add(segment)

    def seen(
        self, owned: Segments, shown: Vector, all_reported: bool, unsent: Callable[[str], int]
    ) -> dict[str, int] | None:
        """Return which of the batches that the state may reflect (`shown`) count as seen.

        Return None while a fetched segment is covered for less than this node has already seen.
        `all_reported` means that all members have reported. `unsent` returns the batch number up to
        which an origin will never resend anything.
        """
        fully_fetched = frozenset(
            index for index, coverage in enumerate(self._coverages) if coverage.fully_fetched
        )
        # Segments that the same entries cover have the same vector, so they form one group. Its
        # flag exempts it from having to cover all that this node has seen, which only newly
        # fetched segments must show.
        groups = {fully_fetched: True}
        for table, segments in owned.items():
            covered_by = self._covered_by.get(table, {})
            held = self._held.get(table, frozenset())
            unavailable = self._unavailable.get(table, ())
            for segment in segments:
                indexes = frozenset(covered_by.get(segment, ()))
                if segment in held:
                    groups[indexes | {0}] = True
                elif not all_reported or segment not in unavailable:
                    groups.setdefault(indexes, False)
        everything = self._join_all(shown)
        lost: dict[str, int] = {}
        if all_reported:
            lost = {origin: min(number, unsent(origin)) for origin, number in everything.items()}
        vectors = []
        for indexes, is_exempt in groups.items():
            vector = self._covered_vector(indexes, lost)
            if not is_exempt and not covers(vector, self._coverages[0].seen):
                return None
            vectors.append(vector)
        return {origin: min(vector.get(origin, 0) for vector in vectors) for origin in everything}

    def has_loss(self, seen: Vector, shown: Vector, unsent: Callable[[str], int]) -> bool:
        """Return whether data appears to be lost.

        That is so if no member has some segment, or if batches beyond `seen` will never be resent.
        """
        everything = self._join_all(shown)
        return bool(self._unavailable) or any(
            min(number, unsent(origin)) > seen.get(origin, 0)
            for origin, number in everything.items()
        )

    def _join_all(self, shown: Vector) -> Vector:
        """Return the join of `shown` and the vectors of all coverage entries."""
        for coverage in self._coverages:
            shown = join_vectors(shown, coverage.seen)
        return shown

    def _covered_vector(self, indexes: frozenset[int], lost: Vector) -> dict[str, int]:
        """Return the join of `lost` and the vectors of the given coverage entries.

        Any fully fetched peer extends it if it still has all writes of the batches that follow.
        """
        vector = dict(lost)
        for number in indexes:
            vector = join_vectors(vector, self._coverages[number].seen)
        fully_fetched = [coverage for coverage in self._coverages if coverage.fully_fetched]
        has_grown = True
        while has_grown:
            has_grown = False
            for coverage in fully_fetched:
                for origin, number in coverage.seen.items():
                    if coverage.released.get(origin, 0) <= vector.get(origin, 0) < number:
                        vector[origin] = number
                        has_grown = True
        return vector
