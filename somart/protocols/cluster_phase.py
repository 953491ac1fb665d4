"""Which phase a node's cluster is in, as the node itself sees it (paper 3.2, spec §5.8).

    single → distributed → partitioned → recovering → distributed

Pure functions over what the membership knows: the runtime calls them, and so does the verifier's
model of the cluster. *Reachable* members are those from which the node has heard lately, directly
or through another member (an indirect probe); it counts itself, too.
"""

from __future__ import annotations

SINGLE = "single"  # the only member: nothing to agree with
DISTRIBUTED = "distributed"  # it reaches enough of the others, and is up to date
PARTITIONED = "partitioned"  # it does not reach enough of them, be they cut off or down
RECOVERING = "recovering"  # it reaches enough of them again, and fetches what it missed
PHASES = (SINGLE, DISTRIBUTED, PARTITIONED, RECOVERING)


def required_members(members: int, consistency: str) -> int:
    """How many members, itself included, a node must reach not to be partitioned.

    A majority under `strong`: two majorities share a member. All of them under `eventual` and
    `causal`, where whoever is out of reach may be writing something else.
    """
    return members // 2 + 1 if consistency == "strong" else members


def phase(members: int, reachable: int, behind: bool, consistency: str) -> str:
    """The state of a node that counts `members` and reaches `reachable` of them, one of PHASES.

    `behind` is the last result of `still_behind`. Writes that are on their ordinary way to the node
    do not make it fall behind.
    """
    if members <= 1:
        return SINGLE
    if reachable < required_members(members, consistency):
        return PARTITIONED
    return RECOVERING if behind else DISTRIBUTED


def still_behind(behind: bool, members: int, reachable: int, consistency: str) -> bool:
    """Whether a node must catch up before it is `distributed` (again).

    To be called whenever other members can be reached than before. A node is also behind when it
    starts, and when there is a new member that it `must_sync_new_member`. It no longer is when it
    has caught up while it was not partitioned (`can_finish_catch_up`).
    """
    return behind or reachable < required_members(members, consistency)


def must_sync_new_member(consistency: str) -> bool:
    """Whether a node that counts a new member must first catch up with it. Not under `strong`: all
    that was acknowledged is in one log, which a majority of the members before had."""
    return consistency != "strong"


def can_finish_catch_up(members: int, reachable: int, consistency: str) -> bool:
    """Whether having all that the reachable members have makes a node up to date."""
    return reachable >= required_members(members, consistency)


def accepts_writes(state: str, consistency: str) -> bool:
    """Whether a node in that state acknowledges writes of its own.

    Under `strong` a node that is partitioned or recovering does not (CP), else it does (AP). That a
    strong write needs a majority is for consensus to keep: the node may be wrong about whom it
    reaches.
    """
    return consistency != "strong" or state in (SINGLE, DISTRIBUTED)
