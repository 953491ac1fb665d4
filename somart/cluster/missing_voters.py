"""Tells an operator which voters a node without a majority lacks, and what to do about it."""

from collections.abc import Collection

from .membership.swim import Membership
from .raft.service import ConsensusService
from .replication.status import deciding_voters


def missing_majority(
    membership: Membership, service: ConsensusService, without_data: Collection[str]
) -> list[str]:
    """Return the voters that are unreachable or `without_data`, or [] if the rest is a majority."""
    voters, missing = deciding_voters(membership, service, without_data)
    return sorted(missing) if 2 * len(missing) >= len(voters) else []


def describe_missing(
    membership: Membership, missing: list[str], without_data: Collection[str]
) -> str:
    """Name the `missing` voters, each with its last known address."""
    names = []
    for id in missing:
        if id in without_data:
            names.append(f"'{id}' (restarted without its data)")
        elif id in membership.members:
            names.append(f"'{id}' ({membership.members[id].state.http})")
        else:
            names.append(f"'{id}'")
    return f"no majority without {', '.join(names)}"


def recovery_command(membership: Membership) -> str:
    """Return the command for voters that are lost. As given, it only explains what it would do.

    `soma cluster remove` would not help, because removing a voter takes a majority.
    """
    return f"`soma cluster recover {membership.me.http}`"


def recovery_advice(membership: Membership, missing: list[str]) -> str:
    """Return how to regain the majority."""
    if len(missing) == 1:
        restart = "restart it with its data directory, or, if it is gone for good"
    else:
        restart = "restart them with their data directories, or, if they are gone for good"
    return f"{restart}, run {recovery_command(membership)}"
