"""How a founder that lost its disk comes back to its cluster (decision 016).

Started with its usual options it founds another cluster, as it cannot know of the old one. Then a
member of that one dials its address, and asks for it by its id.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from ..protocols.wire.clocks import Clock
from ..protocols.wire.handshake import Hello

if TYPE_CHECKING:
    from ..backends.strong.tables import StrongTables

MISSED_MS = 30_000
"""Members dial a node that they miss every few seconds: after so long they have given it up."""


class FounderRejoin:
    """Notices that another cluster misses this node. `stop` ends the node, so that it can start
    again as a newcomer."""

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
        self.begun = False
        """Whether the node is stopping in order to start again as a newcomer."""
        self._address = ""
        self._reason = ""
        self._until = 0

    @property
    def address(self) -> str:
        """The address to join after the stop. Eventual memory that clients have written meanwhile
        is merged there. Empty if there is strong memory by now, which cannot be merged."""
        return "" if self._has_strong_data() else self._address

    def missed(self, peer: Hello) -> str:
        """A member of another cluster looks for this node. Returns what it is told, for the logs of
        both."""
        if self._has_strong_data():
            self._reason = (
                f"the cluster {peer.cluster} misses '{self._me}', which has lost its data and "
                f"begun anew: --join {peer.address} --discard-local brings it back"
            )
            self._until = self._clock.monotonic() + MISSED_MS
            return self._reason
        if not self.begun:
            self.begun, self._address = True, peer.address
            self._log(f"cluster: {peer.address} misses this node, which has lost its data")
            self._stop()
        return f"'{self._me}' has lost its data, and is about to join again"

    def unready(self) -> str:
        """Why clients should ask other nodes, which have the data; empty if they need not."""
        return self._reason if self._reason and self._clock.monotonic() < self._until else ""

    def _has_strong_data(self) -> bool:
        return any(self._strong.dump())
