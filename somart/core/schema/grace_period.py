"""Decides when a deploy completes without a command. No I/O."""

import math
from collections.abc import Sequence

from ..base import limits
from ..executor.deploy_link import Peer


class GracePeriod:
    """Measures how long a node has seen, without a break, that no other version is alive."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._since = self._observed = -math.inf
        self._first = math.inf
        self._seen_alive: set[str] = set()

    def interrupt(self) -> None:
        """Start again with the next observation."""
        self._observed = -math.inf

    def remaining(self, now: float, others: Sequence[Peer], needs_downtime: bool) -> float:
        """Note the nodes of other versions, and return the seconds that are left.

        A version that `needs_downtime` is of limited use until then, so it waits only for nodes
        that have vanished. One that it has seen alive is probably just cut off.
        """
        alive = {peer.name for peer in others if peer.is_alive}
        self._first = min(self._first, now)
        if now - self._first > limits.LEASE_MS / 1000:  # until then, a killed node looks alive
            self._seen_alive |= alive
        self._seen_alive &= {peer.name for peer in others}
        if now - self._observed > limits.DEPLOY_GAP_SECONDS:
            self._since = now
        self._observed = -math.inf if alive else now
        seconds = math.inf if alive else self._seconds
        if needs_downtime and not self._seen_alive and math.isfinite(seconds):
            seconds = min(seconds, limits.DEPLOY_VANISHED_SECONDS if others else 0)
        return max(0.0, self._since + seconds - now)
