"""Member table sync, which heals partitions and repairs what gossip missed.

Both ends of a link send a `Join` with their table digest. On a mismatch, a node sends its whole
table in pages, and if the tables still differ the peer responds with its own. A node sends at most
one table per `gossip_ms`, except to new nodes.
"""

from collections.abc import Callable

from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.messages import Join, Members, MemberState, Message
from ..timer_queue import TimerQueue
from .cluster_id import ClusterIdentity
from .member_table import MemberTable

MAX_WAITING_PEERS = 4
"""The maximum number of peers waiting for the table. When many links come up at once, a few are
enough, because they gossip the updates.
"""


class MemberTableSync:
    """Schedules transfers of this node's member table to peers."""

    def __init__(
        self,
        config: ClusterConfig,
        clock: Clock,
        timers: TimerQueue,
        table: MemberTable,
        send: Callable[[str, Message], None],
        cluster_identity: ClusterIdentity,
    ) -> None:
        self._config = config
        self._clock = clock
        self._timers = timers
        self._table = table
        self._send = send
        self._cluster_identity = cluster_identity
        self._waiting: dict[str, tuple[int, bool]] = {}  # peer: (digest, is a response)
        self._next_send_at = clock.monotonic()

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

    def on_table_received(self, peer: str, message: Members) -> None:
        """Respond with this node's table if it still differs after merging the peer's."""
        if message.digest != self._table.digest and not message.is_reply:
            self._queue(peer, message.digest, is_reply=True)

    def lost(self, peer: str) -> None:
        """Cancel the pending transfer to a disconnected peer."""
        self._waiting.pop(peer, None)

    def _queue(self, peer: str, digest: int, is_reply: bool) -> None:
        is_scheduled = bool(self._waiting)
        if len(self._waiting) < MAX_WAITING_PEERS or peer in self._waiting:
            self._waiting[peer] = digest, is_reply
        if not is_scheduled:
            self._timers.add(max(self._next_send_at, self._clock.monotonic()), self._send_next)

    def _send_next(self) -> None:
        """Send the table to the peer that has waited longest, unless the digests now match."""
        if not self._waiting:
            return
        peer = next(iter(self._waiting))
        digest, is_reply = self._waiting.pop(peer)
        if digest != self._table.digest:
            self._send_table(peer, is_reply)
            self._next_send_at = self._clock.monotonic() + self._config.gossip_ms
        if self._waiting:
            self._timers.add(self._next_send_at, self._send_next)

    def _send_table(self, peer: str, is_reply: bool) -> None:
        """Send the table in pages. Only the last one has the digest, which marks the end."""
        states = self._table.states()
        size = self._config.members_page
        for first in range(0, len(states), size):
            last = first + size >= len(states)
            digest = self._table.digest if last else 0
            self._send(peer, Members(states[first : first + size], digest, is_reply))
