"""Ensures that a decommissioned node does not hold the last copy of any entry.

See design/replicas.md.
"""

from ..membership.member_table import ALIVE, READY
from .core import ClusterCore


def decommission_blocker(core: ClusterCore) -> str:
    """Return why the node cannot be decommissioned, or "" if it can."""
    if len(core.membership.live()) < 2:
        return "it is the only live member, so its data would be lost"
    replica = core.context.replica
    single = sorted(table for table in replica.tables if replica.copies(table) == 1)
    if single:
        return f"this node holds the only copy of part of {', '.join(single)} (tolerance: 0)"
    return _unreachable_member(core)


def _unreachable_member(core: ClusterCore) -> str:
    """Describe a member that may lack entries that only this node has, or return ""."""
    for id in core.context.others():
        state = core.membership.members[id].state
        if state.status != ALIVE:
            return (
                f"'{id}' is {state.status} and may not have this node's data: remove it, or wait "
                "for it"
            )
        if state.ring != READY:
            return f"'{id}' has just joined and may not have this node's data yet: wait for it"
    return ""


class DepartureDrain:
    """Tracks whether the other members have all of this node's data.

    Acknowledged batches do not prove that: a member that has returned or gained segments may never
    have been sent some entries. So this node runs a full sync with each member.
    """

    def __init__(self, core: ClusterCore) -> None:
        self._core = core
        self._initial_syncs = dict(core.last_sync)
        """Per member, the time of its last sync before the drain. Another time means a new sync."""
        self._ring = core.context.ring.ids

    def waiting_for(self) -> list[str]:
        """Start the missing syncs and return the members with a sync or batches outstanding.

        Call this repeatedly until the list is empty.
        """
        core = self._core
        if core.context.ring.ids != self._ring:  # segment ownership has changed
            self._ring = core.context.ring.ids
            self._initial_syncs = dict(core.last_sync)
        streams = core.outbox.streams
        waiting = []
        for id in core.context.others():
            has_synced = core.last_sync.get(id) != self._initial_syncs.get(id)
            if not has_synced:
                core.start_sync(id)
            if not has_synced or (id in streams and streams[id].pending):
                waiting.append(id)
        core.context.wake()
        return waiting
