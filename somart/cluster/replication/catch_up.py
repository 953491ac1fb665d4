"""Decides whether a node has caught up with the others, which its phase depends on."""

from __future__ import annotations

from ...core.protocols import cluster_phase as phases


class CatchUpTracker:
    """Tracks whether a node is behind the others (see `protocols/cluster_phase.py`).

    After a partition, it is behind until it has synced with every member that it reaches.
    """

    def __init__(self, members: int) -> None:
        self.behind = members > 1
        self.to_meet: dict[str, bool] = {}
        self._met: frozenset[str] | None = None

    def look(self, members: int, reachable: int, others: list[str], consistency: str) -> None:
        """Update the state after a change in membership or reachability."""
        was = self.behind
        known, self._met = self._met, frozenset(others)
        grown = (
            known is not None
            and not self._met <= known
            and phases.must_sync_new_member(consistency)
        )
        self.behind = phases.still_behind(was or grown, members, reachable, consistency)
        if members <= 1:
            self.behind = False
        if self.behind and (not was or grown or reachable < members):
            self.to_meet = dict.fromkeys(others, True)
        self.to_meet = {peer: True for peer in self.to_meet if peer in others}

    def met(self, peer: str, members: int, reachable: int, consistency: str) -> None:
        """Record a completed sync with `peer`."""
        self.to_meet.pop(peer, None)
        if not self.to_meet and phases.can_finish_catch_up(members, reachable, consistency):
            self.behind = False
