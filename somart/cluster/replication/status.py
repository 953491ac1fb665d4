"""A node's cluster status (`/__soma/cluster`) and phase."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from ...core.protocols import cluster_phase as phases
from ...core.protocols.wire.messages import size_of
from .version_vector import member_of

if TYPE_CHECKING:
    from ..raft.service import ConsensusService
    from .core import ClusterCore


def status_of(core: ClusterCore) -> dict[str, object]:
    """Return the cluster status as a JSON-serializable dict.

    Times are Unix times in ms, lags are in ms, and shares range from 0 to 1.
    """
    context, membership = core.context, core.membership
    members, reachable = membership.count_reachable()
    state = phases.phase(members, reachable, core.standing.behind, context.consistency)
    shares = context.ring.shares()
    return {
        "node": core.me,
        "leader": membership.lowest_live(),
        "term": None,
        "phase": state,
        "ready": core.fetching.complete and core.causality.caught_up(),
        "members": [_member_status(core, id, shares) for id in sorted(membership.members)],
        "outbox": len(core.journal.batches),
        "last_sync": max(core.last_sync.values(), default=None),
        "not_own": _count_unowned(core),
    }


def raft_status(
    core: ClusterCore, service: ConsensusService, declared: int, without_data: Collection[str] = ()
) -> dict[str, object]:
    """Return the Raft part of the status: leader, voters and remaining fault tolerance.

    Members `without_data` returned after losing their data and do not count as present.
    """
    raft = service.raft
    voters = raft.configuration.voters
    voting = {member_of(voter) for voter in voters if voter != service.node} - {*without_data}
    voting.intersection_update(core.membership.live())  # a halted node keeps its links
    here = sum(map(core.membership.is_linked, voting)) + (service.node in voters)
    spare = max(0, here - (len(voters) // 2 + 1))
    return {
        "leader": member_of(raft.leader) if raft.leader else None,
        "term": raft.term,
        "consensus": {
            "voters": [member_of(voter) for voter in voters],
            "learners": [member_of(one) for one in raft.configuration.learners],
            "declared": declared,
            "present": here,
            "without_data": list(without_data),
            "tolerates": spare,
            "summary": f"{len(voters)} of {declared}, tolerates {spare}",
            "index": raft.commit,
            "applied": raft.applied,
            "revision": service.state.revision,
        },
    }


def _member_status(core: ClusterCore, id: str, shares: dict[str, float]) -> dict[str, object]:
    state = core.membership.members[id].state
    found: dict[str, object] = {
        "id": id,
        "address": state.address,
        "http": state.http,
        "status": state.status,
        "ring": state.ring,
        "share": round(shares.get(id, 0.0), 4),
    }
    if id != core.me:
        stream = core.outbox.streams.get(id)
        found["linked"] = id in core.context.linked
        found["outbox"] = 0 if stream is None else len(stream.pending)
        found["lag_ms"] = core.outbox.lag(id)
        found["last_sync"] = core.last_sync.get(id)
    return found


WEIGHED = 2_000
"""The number of keys sampled to estimate a size. Measuring all would stall a large handoff."""


def _count_unowned(core: ClusterCore) -> dict[str, int]:
    """Return the amount of local data that belongs to other members.

    It falls to zero soon after the membership stabilizes and, under `causal`, writes stop. With
    many keys, the byte count is estimated from a sample.
    """
    replica = core.context.replica
    keys = weighed = size = 0
    held_segments = {*core.handoff.foreign, *core.retained_writes.segments()}
    for table, segment in held_segments:
        keys += replica.size(table, segment)
        if weighed < WEIGHED:
            held = replica.keys_of(table, segment)
            weighed += len(held)
            size += sum(map(size_of, replica.writes_of(table, held)))
    if keys > weighed:
        size = size * keys // weighed
    return {"segments": len(held_segments), "keys": keys, "bytes": size}
