"""Rejoining of a founder that has lost its disk (design/replicas.md).

Restarted with its usual options, it knows nothing of the old cluster and founds a new one. It finds
out when a member of the old cluster dials its address and requests it by id.
"""

from collections.abc import Callable

from ..core.protocols.wire.clocks import Clock
from ..core.protocols.wire.handshake import Hello
lazy from .strong.tables import StrongTables

CLAIM_EXPIRY_MS = 30_000
"""Members redial a missing node every few seconds. After this long, assume they have stopped."""


class FounderRejoin:
    """Detects that another cluster counts this node as a member.

    `stop` ends the node so that it can restart and join as a new node.
    """

    def __init__(
        self,
        me: str,
        strong: StrongTables,
        clock: Clock,
        log: Callable[[str], None],
        stop: Callable[[], None],
    ) -> None:
        self._stop = stop
        self._me = me
        self._strong = strong
        self._clock = clock
        self._log = log
        self.is_rejoining = False
        """Whether the node is stopping in order to rejoin."""
        self._address = ""
        self._reason = ""
        self._reason_expires_at = 0

    @property
    def address(self) -> str:
        """The address to join after the restart.

        Eventual memory written in the meantime is merged. Empty if the node now has strong memory,
        which cannot be merged.
        """
        return "" if self._has_strong_data() else self._address

    def on_lost_member_claim(self, peer: Hello) -> str:
        """Handle a peer from this node's former cluster. Return the message that both log."""
        # Strong memory cannot be merged, so only an operator may decide to discard it.
        if self._has_strong_data():
            self._reason = (
                f"cluster {peer.cluster} still lists '{self._me}', which has lost its data and "
                f"started a new cluster: rejoin with --join {peer.address} --discard-local"
            )
            self._reason_expires_at = self._clock.monotonic() + CLAIM_EXPIRY_MS
            return self._reason
        if not self.is_rejoining:
            self.is_rejoining = True
            self._address = peer.address
            self._log(
                f"warning: cluster: {peer.address} lists this node as a member, but this node has "
                "lost its data"
            )
            self._stop()
        return f"'{self._me}' has lost its data and is about to rejoin"

    def unready(self) -> str:
        """Return why clients should use the nodes that have the data, or ""."""
        return (
            self._reason
            if self._reason and self._clock.monotonic() < self._reason_expires_at
            else ""
        )

    def _has_strong_data(self) -> bool:
        return any(self._strong.dump())
