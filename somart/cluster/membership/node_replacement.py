"""A newcomer at the address of a member that is gone takes its place in the ring (decision 016).

A node that has lost its disk and its id comes back as another member. The old member would keep its
segments and its vote for as long as any member that may return. But another process answers at its
address now, so it cannot return there. If it does come back with its disk, at another address, it
joins anew, and nothing that it wrote is lost (decision 012, 29).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from .member_table import DEAD, LEFT, READY, MemberInfo, MemberTable, is_live


def predecessors(
    members: MemberTable, residents: Iterable[str], before: int
) -> Iterator[tuple[str, str]]:
    """The members that are to give up their place, each with its successor. `residents` are the
    members with the same address (host and port).

    A member is gone if it is dead, or has left `before` that time (one that restarts is back
    sooner), and has not been heard from since the successor came: two members behind one address
    would both be heard. The successor must have joined without data, and have them by now; a member
    that has moved here with its disk takes nobody's place.
    """
    here = [member for id in residents if (member := members.get(id)) is not None]
    heirs = [m for m in here if m.came and is_live(m.state) and m.state.ring == READY]
    for gone in here:
        if not _is_gone(gone, members, before):
            continue
        for heir in heirs:
            if heir.came > gone.heard:
                yield gone.state.id, heir.state.id
                break


def _is_gone(member: MemberInfo, members: MemberTable, before: int) -> bool:
    """Whether a member no longer answers. A node that is cut off from most of the ring cannot
    tell."""
    if member.state.status == DEAD:
        return members.has_live_majority()
    return member.state.status == LEFT and member.since <= before
