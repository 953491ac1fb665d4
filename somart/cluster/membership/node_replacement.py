"""Replaces a lost member with a new node that appears at its address (decision 016).

A node that loses its disk and id returns as a different member. The old member would keep its
segments and vote as long as any absent member does, although it cannot return to an address that is
now taken. If it does return elsewhere with its disk, it joins again and none of its writes are lost
(decision 012).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from .member_table import DEAD, LEFT, READY, MemberInfo, MemberTable, is_live


def predecessors(
    members: MemberTable, residents: Iterable[str], before: int
) -> Iterator[tuple[str, str]]:
    """Yield (replaced, replacement) ids among `residents`, which share one host and port.

    A member is replaced if it is dead or left by the time `before` (a restart is quicker), and has
    not been heard from since the replacement joined. Two members behind one address would both be
    heard from. The replacement must have joined without data and be ready: a member that moved here
    with its disk replaces nobody.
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
    """Return whether a member is gone. Deaths seen from a minority partition do not count."""
    if member.state.status == DEAD:
        return members.has_live_majority()
    return member.state.status == LEFT and member.since <= before
