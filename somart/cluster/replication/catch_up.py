"""Decides whether a node has caught up with the others, which its phase depends on."""

from ...core.protocols import cluster_phase as phases


class CatchUpTracker:
    """Tracks whether a node is behind the others (see `protocols/cluster_phase.py`).

    After a partition, it is behind until it has synced with every member that it reaches.
    """

    def __init__(self, members: int) -> None:
        self.behind = members > 1
        self.unsynced_peers: dict[str, bool] = {}
        """The members that this node must still sync with, as an ordered set."""
        self._known_peers: frozenset[str] | None = None

    def update(self, members: int, reachable: int, others: list[str], consistency: str) -> None:
        """Update the state after a change in membership or reachability."""
        was_behind = self.behind
        previous_peers, self._known_peers = self._known_peers, frozenset(others)
        has_new_peer = (
            previous_peers is not None
            and not self._known_peers <= previous_peers
            and phases.must_sync_new_member(consistency)
        )
        self.behind = phases.still_behind(
            was_behind or has_new_peer, members, reachable, consistency
        )
        if members <= 1:
            self.behind = False
        if self.behind and (not was_behind or has_new_peer or reachable < members):
            self.unsynced_peers = dict.fromkeys(others, True)
        self.unsynced_peers = {peer: True for peer in self.unsynced_peers if peer in others}

    def on_synced(self, peer: str, members: int, reachable: int, consistency: str) -> None:
        """Record a completed sync with `peer`."""
        self.unsynced_peers.pop(peer, None)
        if not self.unsynced_peers and phases.can_finish_catch_up(members, reachable, consistency):
            self.behind = False
