"""After a fetch, a node never counts more as seen than it has received."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart.cluster.replication.batch_inbox import ALL_BATCHES
from somart.cluster.replication.causal_catchup import CausalCoverage, PeerCoverage

TABLE = "Wall.posts"
DROPPED = {"w": 99, "x": 99}
"""Nothing that belongs elsewhere is kept."""
OWNED = {TABLE: frozenset((1, 2))}


def never(origin: str) -> int:
    """All batches may still come."""
    return 0


def of(evidence: CausalCoverage, everybody: bool = False, gone: str = "") -> dict[str, int] | None:
    return evidence.seen(OWNED, {}, everybody, lambda origin: ALL_BATCHES if origin == gone else 0)


def newcomer(seen: Mapping[str, int] | None = None) -> CausalCoverage:
    return CausalCoverage(PeerCoverage(seen or {}, DROPPED), {})


def test_a_non_owner_cannot_vouch_for_a_segment() -> None:
    evidence = newcomer()
    evidence.add_peer_coverage(PeerCoverage({"w": 9}, DROPPED), {TABLE: [1]})
    evidence.add_peer_coverage(PeerCoverage({"w": 4}, DROPPED), {TABLE: [2]})
    assert of(evidence) == {"w": 4}
    evidence.add_peer_coverage(PeerCoverage({"w": 7}, DROPPED), {TABLE: [2]})
    assert of(evidence) == {"w": 7}


def test_a_node_that_dropped_nothing_vouches_for_foreign_segments() -> None:
    evidence = newcomer()
    evidence.add_peer_coverage(PeerCoverage({"w": 4}, DROPPED), {TABLE: [1, 2]})
    evidence.add_peer_coverage(PeerCoverage({"w": 9}, {"w": 4}), {})
    assert of(evidence) == {"w": 9}


def test_a_node_does_not_vouch_for_data_it_may_have_dropped() -> None:
    evidence = newcomer()
    evidence.add_peer_coverage(PeerCoverage({"w": 4}, DROPPED), {TABLE: [1, 2]})
    evidence.add_peer_coverage(PeerCoverage({"w": 9}, {"w": 5}), {})
    assert of(evidence) == {"w": 4}


def test_a_node_partitioned_during_a_fetch_vouches_for_nothing() -> None:
    evidence = newcomer()
    evidence.add_peer_coverage(PeerCoverage({"w": 4}, DROPPED), {TABLE: [1, 2]})
    evidence.add_peer_coverage(PeerCoverage({"w": 9}, {}, fully_fetched=False), {})
    assert of(evidence) == {"w": 4}


def test_lost_batches_are_skipped_after_all_members_were_queried() -> None:
    evidence = newcomer()
    evidence.add_peer_coverage(PeerCoverage({"w": 4}, DROPPED), {TABLE: [1, 2]})
    evidence.add_peer_coverage(PeerCoverage({"w": 6}, DROPPED), {})
    assert of(evidence, everybody=False, gone="w") == {"w": 4}
    assert of(evidence, everybody=True) == {"w": 4}
    assert of(evidence, everybody=True, gone="w") == {"w": 6}
    assert evidence.seen(OWNED, {"w": 8}, True, lambda origin: ALL_BATCHES) == {"w": 8}


def test_batches_truncated_from_the_journal_count_as_lost() -> None:
    """The origin goes on: later batches are to come from it."""
    evidence = newcomer({"w": 3})
    evidence.add_peer_coverage(PeerCoverage({"w": 2}, DROPPED), {TABLE: [1, 2]})
    evidence.add_peer_coverage(PeerCoverage({"w": 9}, DROPPED), {})
    assert evidence.has_loss({"w": 2}, {}, lambda origin: 5)
    assert not evidence.has_loss({"w": 5}, {}, lambda origin: 5)
    assert evidence.seen(OWNED, {}, False, lambda origin: 5) is None
    assert evidence.seen(OWNED, {}, True, lambda origin: 5) == {"w": 5}


def test_a_fetched_segment_must_include_previously_seen_batches() -> None:
    evidence = newcomer({"w": 5})
    evidence.add_peer_coverage(PeerCoverage({"w": 4}, DROPPED), {TABLE: [1, 2]})
    assert of(evidence) is None
    evidence.add_peer_coverage(PeerCoverage({"w": 5}, DROPPED), {TABLE: [2]})
    assert of(evidence) is None
    evidence.on_segment_unavailable(TABLE, 1)
    assert of(evidence) is None
    assert of(evidence, everybody=True) == {"w": 5}


def test_fully_replicated_tables_need_one_report() -> None:
    evidence = newcomer({"w": 1})
    evidence.add_peer_coverage(PeerCoverage({"w": 4, "x": 1}, DROPPED), {})
    evidence.add_peer_coverage(PeerCoverage({"w": 3, "x": 2}, DROPPED), {})
    assert evidence.seen({}, {}, False, never) == {"w": 4, "x": 2}


@dataclass
class Member:
    """A member that has seen each origin's batches up to some number.

    It has them for the segments that it holds, and for other segments only those after `released`.
    """

    name: str
    holds: frozenset[int]
    seen: dict[str, int]
    released: dict[str, int]
    has: set[tuple[str, int]] = field(default_factory=set)


@pytest.mark.slow
@settings(max_examples=300, deadline=None)
@given(st.integers(0, 1 << 40))
def test_unreceived_batches_are_not_marked_as_seen(seed: int) -> None:
    rng = Random(seed)
    names = "abcdef"[: rng.randrange(2, 7)]
    segments = range(rng.randrange(1, 5))
    last = {name: rng.randrange(8) for name in names}
    place = {(o, n): rng.choice(segments) for o in names for n in range(1, last[o] + 1)}
    members = []
    for name in names:
        seen = {o: last[o] if o == name else rng.randrange(last[o] + 1) for o in names}
        holds = frozenset(s for s in segments if rng.random() < 0.5)
        released = {o: rng.randrange(seen[o] + 1) for o in names}
        member = Member(name, holds, seen, released)
        member.has = {
            (o, n)
            for (o, n), s in place.items()
            if n <= seen[o] and (s in holds or n > released[o])
        }
        members.append(member)
    me, *others = members
    reached = [member for member in others if rng.random() < 0.8]
    owned = frozenset(s for s in segments if rng.random() < 0.7)
    evidence = CausalCoverage(PeerCoverage(me.seen, me.released), {TABLE: owned & me.holds})
    come = set(me.has)
    for member in reached:
        through = rng.random() < 0.8
        parts = [s for s in owned if through or rng.random() < 0.5]
        come |= {batch for batch in member.has if place[batch] in parts}
        account = PeerCoverage(member.seen, member.released, through)
        evidence.add_peer_coverage(account, {TABLE: [s for s in parts if s in member.holds]})
    claimed = evidence.seen({TABLE: owned}, {}, False, never)
    if claimed is None:
        assert not owned <= me.holds
        return
    for (origin, number), segment in place.items():
        if segment in owned and number <= max(claimed.get(origin, 0), me.seen[origin]):
            assert (origin, number) in come, (claimed, origin, number, segment)
