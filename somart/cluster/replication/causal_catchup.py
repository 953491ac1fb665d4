"""Which batches count as seen after a node has fetched from others (causal; decision 012, 26).

A peer's vector speaks of the segments that this peer holds: of batches that wrote elsewhere it may
have dropped the keys. So a batch counts as seen here only if for *each* segment of this node's own
someone has vouched for it: a member that holds the segment and has seen the batch, or one that has
dropped nothing of it yet. In terms of vectors: for each segment the join (maximum) of the vectors
of those who vouch, and then the meet (minimum) over all segments. A batch that nobody will ever
send again counts as seen when every member has been asked: if it is nowhere, nothing can show its
effects.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from ...protocols.conflict_resolution import Vector, covers, join_vectors

Segments = Mapping[str, frozenset[int]]
"""Segments by sharded table."""


@dataclass(frozen=True, slots=True)
class PeerCoverage:
    """What a peer had `seen` when it was first asked. Of batches after `released` it still has
    everything that they wrote, also in segments that it does not own. `through`: all its entries
    have been fetched."""

    seen: Vector
    released: Vector
    through: bool = True


class CausalCoverage:
    """The accounts of one round of fetching. The first one (number 0) is this node's own, and
    speaks of the segments that it holds already."""

    def __init__(self, own: PeerCoverage, held: Segments) -> None:
        self._accounts = [own]
        self._held = held
        self._given: dict[str, dict[int, set[int]]] = {}
        """By table and segment, the numbers of the accounts that vouch for it."""
        self._nowhere: dict[str, set[int]] = {}

    def add_peer_coverage(self, account: PeerCoverage, holds: Mapping[str, Iterable[int]]) -> None:
        """Adds the account of a peer, when all that it had of the segments in `holds` has been
        fetched."""
        number = len(self._accounts)
        self._accounts.append(account)
        for table, segments in holds.items():
            given = self._given.setdefault(table, {})
            for segment in segments:
                given.setdefault(segment, set()).add(number)

    def on_segment_unavailable(self, table: str, segment: int) -> None:
        """No member that could hold a segment has it: nothing was ever written there, or nothing is
        left, or another node keeps it."""
        self._nowhere.setdefault(table, set()).add(segment)

    def seen(
        self, owned: Segments, shown: Vector, everybody: bool, unsent: Callable[[str], int]
    ) -> dict[str, int] | None:
        """Which of the batches that the state may show (`shown`) count as seen; None while the
        accounts for a fetched segment cover less than this node has seen already. `everybody`: all
        members have given their account. `unsent`: up to which batch of an origin nobody will ever
        send any again."""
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
        """Whether something seems to be lost: a segment that nobody has, or batches beyond `seen`
        that nobody will ever send again."""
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
        """The vector for which these accounts vouch together with what is lost. Any other account
        extends it if that peer still has all entries of the batches that follow."""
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
