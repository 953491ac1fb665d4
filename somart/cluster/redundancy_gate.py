"""Delays the readiness of a serving node until redundancy is restored.

Rolling restarts and replacements stop the next node as soon as this one is ready. So it must first
be a full replica again, and so must the members whose share its arrival has changed. Unreachable
members are not waited for. The gate opens once per process, so that a later fault of another node
does not take a healthy one out of a load balancer.
"""

from .driver import NodeDriver
from .membership.member_table import JOINING
from .replication.version_vector import member_of

VOTE_TIMEOUT_MS = 10_000
"""How long to wait for promotion to voter. A leader fills a vacancy within a second, unless it runs
a version of the program that declares fewer replicas.
"""

MAX_SYNCS_PER_STEP = 8
"""The maximum number of sync sessions that one step starts."""


class RedundancyGate:
    """The readiness gate of one node. Call `step` regularly while the node can serve."""

    def __init__(self, driver: NodeDriver) -> None:
        self._driver = driver
        self._core = driver.core
        self._newcomer = self._core.membership.me.ring == JOINING
        self._joined = self._core.membership.me.joined
        self._vacant_since: int | None = None
        self._confirmed: dict[str, int] = {}
        """Per member, the ring fingerprint at its last successful sync with this node."""
        self._retry_at: dict[str, int] = {}
        alone = not self._newcomer and not self._core.restore_guard.others()
        self.waits_for = "" if alone else "catching up"
        """Why the next node must not be stopped yet, or "" once it may be."""

    def step(self) -> None:
        """Update `waits_for`, and start the sync sessions that it depends on."""
        if self.waits_for:
            self._newcomer |= self._core.membership.me.joined != self._joined  # it has rejoined
            self.waits_for = (
                self._wait_for_predecessor() or self._wait_for_promotion() or self._wait_for_syncs()
            )

    def _wait_for_predecessor(self) -> str:
        """Return a reason to wait for the member whose address this node has taken, or "".

        That member keeps its segments and its vote until it is declared dead.
        """
        if not self._newcomer:
            return ""
        membership, voting = self._core.membership, self._driver.voting
        for member in self._core.restore_guard.others():
            replaced = membership.members[member].state.address == membership.me.address
            counts = self._core.context.sharded or (voting is not None and voting.has_vote(member))
            if replaced and counts and not membership.is_linked(member):
                return f"joining: will replace '{member}' once it is declared dead"
        return ""

    def _wait_for_promotion(self) -> str:
        """Return a reason to wait while this new node may be promoted to voter, or ""."""
        service = self._driver.log.service
        if service is None or not self._newcomer:
            return ""
        raft = service.raft
        committed = raft.log.configuration(raft.commit)
        if raft.node in committed.voters and not committed.is_joint:
            return ""
        ring = set(self._core.membership.ring.ids) - {self._core.me}
        staying = [voter for voter in committed.voters if member_of(voter) in ring]
        if len(staying) >= self._driver.replicas and not committed.is_joint:
            return ""  # it stays a learner
        now = self._core.context.clock.monotonic()
        # The timeout does not run while the leader still has a voter to remove or a change to
        # finish.
        if len(staying) < len(committed.voters) or committed.is_joint or self._vacant_since is None:
            self._vacant_since = now
        if now < self._vacant_since + VOTE_TIMEOUT_MS:
            return "joining: waiting to become a voter"
        return ""

    def _wait_for_syncs(self) -> str:
        """Sync eventual and causal memory with each member. Return a reason to wait, or "".

        After a restart, this fetches the writes that the node has missed.
        """
        context = self._core.context
        if not context.replica.tables:
            return ""
        ring = context.fingerprint()
        unsynced_peers = [
            peer
            for peer in context.ready_ring.ids
            if peer in context.linked and peer in context.present
            if self._confirmed.get(peer) != ring
        ]
        for peer in unsynced_peers[:MAX_SYNCS_PER_STEP]:
            self._start_sync(peer, ring)
        return (
            f"catching up: comparing its data with '{unsynced_peers[0]}'" if unsynced_peers else ""
        )

    def _start_sync(self, peer: str, ring: int) -> None:
        """Start a sync with `peer`. Success confirms the ring with fingerprint `ring`."""
        context = self._core.context
        if context.clock.monotonic() < self._retry_at.get(peer, 0):
            return
        session = self._core.sync_sessions.begin(peer, push=True, pull=True)
        if session is None:
            return
        # Only a new node gives other members new segments, which they must have fetched.
        reassigns_segments = self._newcomer and context.sharded
        session.needs_serving = reassigns_segments

        def end(ok: bool) -> None:
            if ok and (session.ring == ring or not reassigns_segments):
                self._confirmed[peer] = ring
            else:
                self._retry_at[peer] = context.clock.monotonic() + context.config.dial_first_ms

        # Under `causal`, a sync fails while writes are in flight, so rely on the batch streams.
        session.compare(() if context.causal else context.replica.tables, end, None)
        context.wake()
