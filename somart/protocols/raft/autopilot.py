"""Who should vote in the log: the leader decides, one change at a time.

Members beyond the declared number of replicas stay learners: they have all data, and forward writes
to the leader.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from typing import NamedTuple

from .messages import Configuration


class DesiredConfiguration(NamedTuple):
    """The configuration that the leader should propose."""

    voters: tuple[str, ...]
    learners: tuple[str, ...]


def next_change(
    configuration: Configuration,
    present: Mapping[str, str],
    gone: Set[str],
    member_of: Callable[[str], str],
    caught_up: Callable[[str], bool],
    replicas: int,
    leaving: str = "",
) -> DesiredConfiguration | None:
    """The next change of the configuration; None when none is needed.

    `present` maps members that can be reached to the identity of their data directory; `gone` are
    members that were removed for good. If a member has come back with another identity, its former
    data are lost, and that identity must not count in any quorum. One that is only silent stays.
    `leaving` is a member that wants to leave: it becomes a learner, but first another member takes
    its place if there is one. The last voter always stays.
    """
    voters, learners = list(configuration.voters), list(configuration.learners)
    for identity in configuration.members():
        member = member_of(identity)
        wiped = present.get(member, identity) != identity
        if wiped or member in gone:
            left = tuple(v for v in voters if v != identity)
            if left:
                return DesiredConfiguration(left, tuple(one for one in learners if one != identity))
    staying = [identity for identity in voters if member_of(identity) != leaving]
    if len(staying) < replicas:
        for identity in learners:
            member = member_of(identity)
            if member != leaving and present.get(member) == identity and caught_up(identity):
                rest = tuple(one for one in learners if one != identity)
                return DesiredConfiguration((*voters, identity), rest)
    if staying and len(staying) < len(voters):
        resigned = tuple(identity for identity in voters if identity not in staying)
        return DesiredConfiguration(tuple(staying), (*learners, *resigned))
    known = configuration.members()
    fresh = tuple(one for _, one in sorted(present.items()) if one not in known)
    return DesiredConfiguration(tuple(voters), (*learners, *fresh)) if fresh else None
