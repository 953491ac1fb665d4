"""A node's cluster status (`/__soma/cluster`) and phase."""

from collections.abc import Collection

from ...core.protocols import cluster_phase as phases
from ...core.protocols.wire.messages import size_of
from .version_vector import member_of
lazy from ..membership.swim import Membership
lazy from ..raft.service import ConsensusService
lazy from .core import ClusterCore


def status_of(core: ClusterCore) -> dict[str, object]:
    """Return the cluster status as a JSON-serializable dict.

    Times are Unix times in ms, lags are in ms, and shares range from 0 to 1.
    """
    context, membership = core.context, core.membership
    members, reachable = membership.count_reachable()
    state = phases.phase(members, reachable, core.catch_up.behind, context.consistency)
    shares = context.ring.shares()
    return {
        "node": core.me,
        "leader": membership.lowest_live(),
        "term": None,
        "phase": state,
        "ready": core.fetcher.complete and core.causality.caught_up(),
        "members": [_member_status(core, id, shares) for id in sorted(membership.members)],
        "outbox": len(core.journal.batches),
        "last_sync": max(core.last_sync.values(), default=None),
        "not_own": _count_unowned(core),
    }


def deciding_voters(
    membership: Membership, service: ConsensusService, without_data: Collection[str]
) -> tuple[list[str], list[str]]:
    """Return the voters, and those of them that are unreachable or `without_data`.

    A change of voters needs a majority of both the old and the new ones. Until it is complete,
    this returns the set that tolerates fewer failures.
    """
    live = membership.live()  # a halted node keeps its links
    present = {id for id in live if membership.is_linked(id)} - {membership.id, *without_data}

    def missing(voters: Collection[str]) -> list[str]:
        others = [member_of(voter) for voter in voters if voter != service.node]
        return [id for id in others if id not in present]

    def spare(voters: Collection[str]) -> int:
        return (len(voters) - 1) // 2 - len(missing(voters))

    configuration = service.raft.configuration
    voters = min(configuration.voters, configuration.outgoing or configuration.voters, key=spare)
    return [member_of(voter) for voter in voters], missing(voters)


def raft_status(
    core: ClusterCore, service: ConsensusService, declared: int, without_data: Collection[str] = ()
) -> dict[str, object]:
    """Return the Raft part of the status: leader, voters and remaining fault tolerance.

    Members `without_data` returned after losing their data and do not count as present.
    """
    raft = service.raft
    voters, missing = deciding_voters(core.membership, service, without_data)
    present = len(voters) - len(missing)
    tolerated = max(0, present - (len(voters) // 2 + 1))
    return {
        "leader": member_of(raft.leader) if raft.leader else None,
        "term": raft.term,
        "consensus": {
            "voters": voters,
            "learners": [member_of(learner) for learner in raft.configuration.learners],
            "declared": declared,
            "present": present,
            "without_data": list(without_data),
            "tolerates": tolerated,
            "summary": f"{len(voters)} of {declared}, tolerates {tolerated}",
            "index": raft.commit,
            "applied": raft.applied,
            "revision": service.state.revision,
        },
    }


def _member_status(core: ClusterCore, id: str, shares: dict[str, float]) -> dict[str, object]:
    """Return one member's status, with the state of replication to it if it is a peer."""
    state = core.membership.members[id].state
    status: dict[str, object] = {
        "id": id,
        "address": state.address,
        "http": state.http,
        "status": state.status,
        "ring": state.ring,
        "share": round(shares.get(id, 0.0), 4),
    }
    if id != core.me:
        stream = core.outbox.streams.get(id)
        status["linked"] = id in core.context.linked
        status["outbox"] = 0 if stream is None else len(stream.pending)
        status["lag_ms"] = core.outbox.lag(id)
        status["last_sync"] = core.last_sync.get(id)
    return status


SAMPLED_KEYS = 2_000
"""The number of keys sampled to estimate a size. Measuring all would stall a large handoff."""


def _count_unowned(core: ClusterCore) -> dict[str, int]:
    """Return the amount of local data that belongs to other members.

    It falls to zero soon after the membership stabilizes and, under `causal`, writes stop. With
    many keys, the byte count is estimated from a sample.
    """
    replica = core.context.replica
    keys = sampled = size = 0
    held_segments = {*core.handoff.foreign, *core.retained_writes.segments()}
    for table, segment in held_segments:
        keys += replica.size(table, segment)
        if sampled < SAMPLED_KEYS:
            held = replica.keys_of(table, segment)
            sampled += len(held)
            size += sum(map(size_of, replica.writes_of(table, held)))
    if keys > sampled:
        size = size * keys // sampled
    return {"segments": len(held_segments), "keys": keys, "bytes": size}
