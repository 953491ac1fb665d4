"""Decides which batches count as seen after a fetch under `causal` (design/replicas.md).

A peer's version vector only describes the segments that it holds, since it may have dropped keys
elsewhere. So a batch counts as seen only if it is covered for *each* segment that this node owns,
either by a member that holds the segment and has seen the batch or by one that has dropped none of
the batch. The result is the join (maximum) of the covering vectors per segment, then the meet
(minimum) over all segments.

A batch that will never be resent counts as seen once every member has been queried: if no member
has it, its effects cannot appear.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from ...core.protocols.conflict_resolution import Vector, covers, join_vectors

Segments = Mapping[str, frozenset[int]]
"""A set of segments per sharded table."""


@dataclass(frozen=True, slots=True)
class PeerCoverage:
    """The batches that one peer covers.

    `seen` is its version vector at the first request. For batches after `released` it still has
    every write, even in segments that it does not own. `through` means that all its entries have
    been fetched.
    """

    seen: Vector
    released: Vector
    through: bool = True


class CausalCoverage:
    """The coverage collected in one fetch round.

    Entry 0 is this node's own, and covers the segments that it already holds.
    """

    def __init__(self, own: PeerCoverage, held: Segments) -> None:
        self._accounts = [own]
        self._held = held
        self._given: dict[str, dict[int, set[int]]] = {}
        """Per table and segment, the indexes of the entries that cover it."""
        self._nowhere: dict[str, set[int]] = {}

    def add_peer_coverage(self, account: PeerCoverage, holds: Mapping[str, Iterable[int]]) -> None:
        """Add a peer's coverage after fetching all its entries for the segments in `holds`."""
        number = len(self._accounts)
        self._accounts.append(account)
        for table, segments in holds.items():
            given = self._given.setdefault(table, {})
            for segment in segments:
                given.setdefault(segment, set()).add(number)

    def on_segment_unavailable(self, table: str, segment: int) -> None:
        """Record that no candidate member holds a segment.

        It was never written, is lost, or is retained by another node.
        """
        self._nowhere.setdefault(table, set()).add(segment)

    def seen(
        self, owned: Segments, shown: Vector, everybody: bool, unsent: Callable[[str], int]
    ) -> dict[str, int] | None:
        """Return which of the batches that the state may reflect (`shown`) count as seen.

        Return None while a fetched segment is covered for less than this node has already seen.
        `everybody` means that all members have reported. `unsent` returns the batch number up to
        which an origin will never resend anything.
        """
        groups = {frozenset(n for n, a in enumerate(self._accounts) if a.through): True}
        for table, segments in owned.items():
            given, held = self._given.get(table, {}), self._held.get(table, frozenset())
            nowhere = self._nowhere.get(table, ())
            for segment in segments:
                accounts = frozenset(given.get(segment, ()))
                if segment in held:
                    groups[accounts | {0}] = True
                elif not everybody or segment not in nowhere:
                    groups.setdefault(accounts, False)
        everything = self._everything(shown)
        lost = {o: min(n, unsent(o)) for o, n in everything.items()} if everybody else {}
        vectors = []
        for accounts, held_here in groups.items():
            vector = self._covered_vector(accounts, lost)
            if not held_here and not covers(vector, self._accounts[0].seen):
                return None
            vectors.append(vector)
        return {o: min(vector.get(o, 0) for vector in vectors) for o in everything}

    def has_loss(self, seen: Vector, shown: Vector, unsent: Callable[[str], int]) -> bool:
        """Return whether data appears to be lost.

        That is so if no member has some segment, or if batches beyond `seen` will never be resent.
        """
        everything = self._everything(shown)
        return bool(self._nowhere) or any(
            min(number, unsent(origin)) > seen.get(origin, 0)
            for origin, number in everything.items()
        )

    def _everything(self, shown: Vector) -> Vector:
        for account in self._accounts:
            shown = join_vectors(shown, account.seen)
        return shown

    def _covered_vector(self, accounts: frozenset[int], lost: Vector) -> dict[str, int]:
        """Return the join of `lost` and the vectors of the given coverage entries.

        Any fully fetched peer extends it if it still has all writes of the batches that follow.
        """
        vector = dict(lost)
        for number in accounts:
            vector = join_vectors(vector, self._accounts[number].seen)
        through = [account for account in self._accounts if account.through]
        more = True
        while more:
            more = False
            for account in through:
                for origin, number in account.seen.items():
                    if account.released.get(origin, 0) <= vector.get(origin, 0) < number:
                        vector[origin] = number
                        more = True
        return vector
