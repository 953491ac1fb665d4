"""The phase of a cluster, as seen by one node (section 3.2 of the Soma paper).

    single → distributed → partitioned → recovering → distributed

These pure functions of the membership state are shared by the runtime and the verifier's cluster
model. A member is *reachable* if the node has heard from it recently, directly or through an
indirect probe. The node counts itself as reachable.
"""

SINGLE = "single"  # the only member
DISTRIBUTED = "distributed"  # enough members are reachable, and the node is up to date
PARTITIONED = "partitioned"  # too few members are reachable, whether cut off or down
RECOVERING = "recovering"  # enough members are reachable again, and the node is catching up
PHASES = (SINGLE, DISTRIBUTED, PARTITIONED, RECOVERING)


def required_members(members: int, consistency: str) -> int:
    """Return how many members, including itself, a node must reach to not be partitioned.

    Under `strong` this is a majority, since any two majorities intersect. Under `eventual` and
    `causal` it is all members, since an unreachable one may be accepting conflicting writes.
    """
    return members // 2 + 1 if consistency == "strong" else members


def phase(members: int, reachable: int, behind: bool, consistency: str) -> str:
    """Return the phase (one of PHASES) of a node that reaches `reachable` of its `members`.

    `behind` is the last result of `still_behind`. Ordinary replica lag does not count as being
    behind.
    """
    if members <= 1:
        return SINGLE
    if reachable < required_members(members, consistency):
        return PARTITIONED
    return RECOVERING if behind else DISTRIBUTED


def still_behind(behind: bool, members: int, reachable: int, consistency: str) -> bool:
    """Return whether a node must catch up before it enters the `distributed` phase.

    Call this whenever the set of reachable members changes. A node is also behind at startup, and
    when a member joins and `must_sync_new_member` holds. It stops being behind once it has caught
    up while not partitioned (`can_finish_catch_up`).
    """
    return behind or reachable < required_members(members, consistency)


def must_sync_new_member(consistency: str) -> bool:
    """Return whether a node must catch up with a member that has just joined.

    This is unnecessary under `strong`: every acknowledged write is in one log, which a majority of
    the previous members already had.
    """
    return consistency != "strong"


def can_finish_catch_up(members: int, reachable: int, consistency: str) -> bool:
    """Return whether catching up with the reachable members is enough to be up to date."""
    return reachable >= required_members(members, consistency)


def accepts_writes(state: str, consistency: str) -> bool:
    """Return whether a node in the phase `state` acknowledges its own writes.

    Under `strong`, a partitioned or recovering node does not (CP); otherwise it does (AP). The
    quorum for a strong write is enforced by Raft and not here, because the node's view of
    reachability may be wrong.
    """
    return consistency != "strong" or state in (SINGLE, DISTRIBUTED)
