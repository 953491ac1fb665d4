"""Automatic membership changes: the leader chooses the voters, one change at a time.

Members beyond the declared number of replicas remain learners, which hold all data and forward
writes to the leader.
"""

from collections.abc import Callable, Mapping, Set
from typing import NamedTuple

from ...core.protocols.wire.raft_messages import Configuration
from .core import Raft

RESPONSIVE_HEARTBEATS = 3
"""A member that responded within this many heartbeats is considered responsive."""


class DesiredConfiguration(NamedTuple):
    """The configuration that the leader should propose."""

    voters: tuple[str, ...]
    learners: tuple[str, ...]


def has_caught_up(leader: Raft, index: int, learner: str) -> bool:
    """Return whether a learner could vote without delaying commits (Ongaro's thesis, §4.2.1).

    `index` is a recent commit index. The number of missing entries would say nothing: a short log
    may follow a snapshot of any size.
    """
    progress = leader.progress.get(learner)
    if progress is None or progress.state != "replicate":
        return False
    since = leader.now - RESPONSIVE_HEARTBEATS * leader.config.heartbeat_ms
    required = max(index, leader.log.last_configuration_index)
    return progress.match >= required and progress.last_contact >= since


def next_change(
    configuration: Configuration,
    present: Mapping[str, str],
    gone: Set[str],
    member_of: Callable[[str], str],
    caught_up: Callable[[str], bool],
    replicas: int,
    leaving: str = "",
) -> DesiredConfiguration | None:
    """Return the next configuration change, or None if none is needed.

    `present` maps each reachable member to the identity of its data directory; `gone` holds
    permanently removed members. A member that returns with a new identity has lost its data, so its
    old identity must not count toward any quorum. A member that is merely unreachable is kept.

    `leaving` is a member that wants to leave. It is demoted to learner, after a replacement has
    been promoted if one is available. The last voter is never removed.
    """
    voters, learners = list(configuration.voters), list(configuration.learners)
    # 1. Remove an identity whose data is gone.
    for identity in configuration.members():
        member = member_of(identity)
        wiped = present.get(member, identity) != identity
        if wiped or member in gone:
            remaining_voters = tuple(voter for voter in voters if voter != identity)
            if remaining_voters:
                remaining_learners = tuple(learner for learner in learners if learner != identity)
                return DesiredConfiguration(remaining_voters, remaining_learners)
    # 2. Fill a vacancy with a learner that has caught up.
    staying = [identity for identity in voters if member_of(identity) != leaving]
    if len(staying) < replicas:
        for identity in learners:
            member = member_of(identity)
            if member != leaving and present.get(member) == identity and caught_up(identity):
                remaining_learners = tuple(learner for learner in learners if learner != identity)
                return DesiredConfiguration((*voters, identity), remaining_learners)
    # 3. Demote the leaving voter, unless it is the last one.
    if staying and len(staying) < len(voters):
        resigned = tuple(identity for identity in voters if identity not in staying)
        return DesiredConfiguration(tuple(staying), (*learners, *resigned))
    # 4. Add new members as learners.
    known = configuration.members()
    new_learners = tuple(
        identity for _, identity in sorted(present.items()) if identity not in known
    )
    return DesiredConfiguration(tuple(voters), (*learners, *new_learners)) if new_learners else None
