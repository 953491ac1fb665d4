"""Member table sync, which heals partitions and repairs what gossip missed.

Both ends of a link send a `Join` with their table digest. On a mismatch, a node sends its whole
table in pages, and if the tables still differ the peer responds with its own. A node sends at most
one table per `gossip_ms`, except to new nodes.
"""

from __future__ import annotations

from collections.abc import Callable

from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.messages import Join, Members, MemberState, Message
from ..timer_queue import TimerQueue
from .cluster_id import ClusterIdentity
from .member_table import MemberTable

MOST_WAITING = 4
"""The maximum number of peers waiting for the table. When many links come up at once, a few are
enough, because they gossip the updates.
"""


class MemberTableSync:
    """Schedules transfers of this node's member table to peers."""

    def __init__(
        self,
        config: ClusterConfig,
        clock: Clock,
        agenda: TimerQueue,
        table: MemberTable,
        send: Callable[[str, Message], None],
        cluster_identity: ClusterIdentity,
    ) -> None:
        self._config = config
        self._clock = clock
        self._agenda = agenda
        self._table = table
        self._send = send
        self._cluster_identity = cluster_identity
        self._waiting: dict[str, tuple[int, bool]] = {}  # peer: (digest, is a response)
        self._from = clock.monotonic()

    def greet(self, peer: str, me: MemberState) -> None:
        """Send a `Join` with this node's state and table digest."""
        cluster, named = self._cluster_identity.greeting()
        self._send(peer, Join(me, self._table.digest, self._table.known, cluster, named))

    def on_greeting(self, peer: str, join: Join) -> bool:
        """Handle a `Join` whose member state is already merged. Return whether the tables match."""
        if join.digest == self._table.digest:
            return True
        if 2 * join.known <= self._table.known:
            self._send_table(peer, is_reply=False)  # a new node cannot proceed without it
        else:
            self._queue(peer, join.digest, is_reply=False)
        return False

    def compared(self, peer: str, message: Members) -> None:
        """Respond with this node's table if it still differs after merging the peer's."""
        if message.digest != self._table.digest and not message.is_reply:
            self._queue(peer, message.digest, is_reply=True)

    def lost(self, peer: str) -> None:
        """Cancel the pending transfer to a disconnected peer."""
        self._waiting.pop(peer, None)

    def _queue(self, peer: str, digest: int, is_reply: bool) -> None:
        waiting = bool(self._waiting)
        if len(self._waiting) < MOST_WAITING or peer in self._waiting:
            self._waiting[peer] = digest, is_reply
        if not waiting:
            self._agenda.add(max(self._from, self._clock.monotonic()), self._send_next)

    def _send_next(self) -> None:
        if not self._waiting:
            return
        peer = next(iter(self._waiting))
        digest, response = self._waiting.pop(peer)
        if digest != self._table.digest:
            self._send_table(peer, response)
            self._from = self._clock.monotonic() + self._config.gossip_ms
        if self._waiting:
            self._agenda.add(self._from, self._send_next)

    def _send_table(self, peer: str, is_reply: bool) -> None:
        states = self._table.states()
        size = self._config.members_page
        for first in range(0, len(states), size):
            last = first + size >= len(states)
            digest = self._table.digest if last else 0
            self._send(peer, Members(states[first : first + size], digest, is_reply))
