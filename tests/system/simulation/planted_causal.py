"""Bugs of causal memory, to be planted in the production code."""

from somart.cluster.replication.causal_catchup import CausalCoverage
from somart.cluster.replication.causal_delivery import Causality
from somart.cluster.replication.causal_retention import RetainedWrites
from somart.cluster.replication.orphan_entries import OrphanSegments
from somart.cluster.replication.version_vector import VersionVector
from somart.core.protocols.wire.messages import Batch
from tests.system.simulation.bug_injection import RING, Patch, mutant


@mutant("causal")
def ignores_dependencies(patch: Patch) -> None:
    """Batches are applied as they come from each origin."""
    patch.setattr(Causality, "depends", lambda self: {})


@mutant("causal")
def tokens_are_empty(patch: Patch) -> None:
    """A client's token says nothing, so no node waits."""
    patch.setattr(Causality, "wait", lambda self, vector, done, timeout_ms=0: done(True))


@mutant("causal", quick=False)
def claims_what_it_has_not(patch: Patch) -> None:
    """A vector counts as covered when any of its entries is."""
    patch.setattr(
        VersionVector,
        "covers",
        lambda self, other: any(self.get(o) >= n for o, n in other.items()) or not other,
    )


@mutant("walls", first=21, **RING)
def counts_as_seen_what_anybody_has_seen(patch: Patch) -> None:
    """Also of segments that those do not hold who have seen it (found by this simulator)."""
    patch.setattr(
        CausalCoverage, "_covered_vector", lambda self, accounts, lost: self._join_all(lost)
    )


@mutant("walls", first=21, **RING)
def vouches_for_what_it_has_dropped(patch: Patch) -> None:
    """A node says that it keeps all that it has seen."""
    patch.setattr(RetainedWrites, "_mark_released", lambda self, origin, number: None)


@mutant("walls", first=63, **RING)
def keeps_nothing_for_others(patch: Patch) -> None:
    """A node immediately drops the writes it has seen for segments that it does not own."""

    def keep(self: RetainedWrites, batch: Batch) -> None:
        foreign = [
            w for w in batch.writes if not self._context.writes_for_peer(self._context.me, [w])
        ]
        for write in foreign:
            self._handoff.drop(write.table, [write.key])

    patch.setattr(RetainedWrites, "keep", keep)


# Both owners of a key must be expelled, and two others must join and take it over.
@mutant("ring", first=207, **{**RING, "nodes": 3, "calls": 400, "faults": ("expel", "join")})
def drops_what_nobody_else_has(patch: Patch) -> None:
    """An expelled node does not check what the others now hold (found by this simulator)."""

    def begin(self: OrphanSegments) -> None:
        for table in self._context.replica.tables:
            for segment in self._quarantine.segments(table):
                self._quarantine.discard(table, segment)

    patch.setattr(OrphanSegments, "begin", begin)
