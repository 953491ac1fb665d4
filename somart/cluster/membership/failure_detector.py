"""The SWIM failure detector: one direct probe per period, then indirect probes on a timeout.

See "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol" (Das, Gupta
and Motivala, 2002), §3 and §4.3 (shuffled round-robin). At any cluster size, a node sends and
acknowledges one probe per period on average, and probes each member within two rounds.
"""

from functools import partial
from random import Random
from typing import NamedTuple, Protocol

from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.messages import Alive, Heartbeat, MemberState, Message, ProbeRequest
from ..timer_queue import TimerQueue

MAX_RELAYED_PROBES = 256
"""The maximum number of indirect probes in flight. Further requests are ignored."""


class ProbeContext(Protocol):
    """The membership operations that the failure detector needs."""

    def candidates(self) -> list[str]:
        """Return the other live members, in a deterministic order."""

    def is_candidate(self, id: str) -> bool:
        """Return whether a member should still be probed."""

    def indirect_probers(self, target: str) -> list[str]:
        """Return the connected live members other than `target`."""

    def is_linked(self, id: str) -> bool:
        """Return whether the member is connected."""

    def updates_for(self, receiver: str) -> list[MemberState]:
        """Return the updates to piggyback on a message to `receiver`."""

    def send(self, to: str, message: Message) -> None:
        """Send a message to a member."""

    def on_probe_timeout(self, id: str) -> None:
        """Handle a member that acknowledged neither the direct nor the indirect probes."""


class _RelayedProbe(NamedTuple):
    requester: str
    number: int
    target: str
    until: int


class Prober:
    """Probes members round-robin, acknowledges probes and performs indirect probes."""

    def __init__(
        self, me: str, config: ClusterConfig, clock: Clock, rng: Random, membership: ProbeContext
    ) -> None:
        self._me = me
        self._config = config
        self._clock = clock
        self._rng = rng
        self._membership = membership
        self._round: list[str] = []
        """The members still to probe in this round. The last one is next."""
        self._last_sequence = 0
        self._probe_sequence = 0
        self._target = ""
        self._responded = True
        self._relayed: dict[int, _RelayedProbe] = {}

    def begin(self, timers: TimerQueue) -> None:
        """Start a protocol period: evaluate the previous probe and send the next."""
        if not self._responded:
            self._responded = True
            if self._membership.is_candidate(self._target):
                self._membership.on_probe_timeout(self._target)
        self._target = self._next_target()
        if not self._target:
            return
        self._responded = False
        self._probe_sequence = self._next_sequence()
        if self._membership.is_linked(self._target):
            self._send_direct_probe()
            deadline = self._clock.monotonic() + self._config.probe_timeout_ms
            timers.add(deadline, partial(self._probe_indirectly, self._probe_sequence))
        else:
            self._probe_indirectly(self._probe_sequence)

    def cancel_probe(self) -> None:
        """Abandon the current probe, because this node itself was stalled."""
        self._responded = True

    def probe_next(self, id: str) -> None:
        """Make a member the next probe target."""
        if id in self._round:
            self._round.remove(id)
        self._round.append(id)

    def add_to_round(self, id: str) -> None:
        """Insert a new member at a random position in the current round (SWIM paper §4.3)."""
        self._round.insert(self._rng.randrange(len(self._round) + 1), id)

    def probe_now(self, peer: str) -> None:
        """Probe a peer immediately, outside the round."""
        self._membership.send(
            peer, Heartbeat(self._next_sequence(), self._membership.updates_for(peer))
        )

    def acknowledge(self, peer: str, number: int) -> None:
        """Acknowledge a probe."""
        self._membership.send(peer, Alive(number, self._me, self._membership.updates_for(peer)))

    def relay(self, peer: str, request: ProbeRequest) -> None:
        """Probe a member on behalf of `peer` (SWIM's ping-req)."""
        self._expire_relayed()
        is_full = len(self._relayed) >= MAX_RELAYED_PROBES
        if is_full or not self._membership.is_linked(request.target):
            return
        number = self._next_sequence()
        until = self._clock.monotonic() + self._config.heartbeat_ms
        self._relayed[number] = _RelayedProbe(peer, request.number, request.target, until)
        self._membership.send(
            request.target, Heartbeat(number, self._membership.updates_for(request.target))
        )

    def on_ack(self, alive: Alive) -> str:
        """Handle an acknowledgement, forwarding it if the probe was indirect.

        Return the member shown to be alive, or "" if it matches no probe of this node.
        """
        relayed = self._relayed.pop(alive.number, None)
        if relayed is not None and relayed.target == alive.subject:
            updates = self._membership.updates_for(relayed.requester)
            self._membership.send(relayed.requester, Alive(relayed.number, relayed.target, updates))
            return relayed.target
        if alive.number == self._probe_sequence and alive.subject == self._target:
            self._responded = True
            return self._target
        return ""

    def _send_direct_probe(self) -> None:
        updates = self._membership.updates_for(self._target)
        self._membership.send(self._target, Heartbeat(self._probe_sequence, updates))

    def _probe_indirectly(self, number: int) -> None:
        """Ask a few other members to probe the target, unless probe `number` is no longer open."""
        if self._responded or number != self._probe_sequence:
            return
        if self._membership.is_linked(self._target):
            self._send_direct_probe()  # retry, in case the first was lost
        helpers = self._membership.indirect_probers(self._target)
        chosen = self._rng.sample(helpers, min(len(helpers), self._config.indirect_probes))
        for helper in chosen:
            updates = self._membership.updates_for(helper)
            self._membership.send(helper, ProbeRequest(self._probe_sequence, self._target, updates))

    def _next_target(self) -> str:
        """Return the next member to probe, starting a new round if needed, or "" for none."""
        for _ in range(2):
            while self._round:
                id = self._round.pop()
                if self._membership.is_candidate(id):
                    return id
            self._round = self._membership.candidates()
            self._rng.shuffle(self._round)
        return ""

    def _next_sequence(self) -> int:
        self._last_sequence += 1
        return self._last_sequence

    def _expire_relayed(self) -> None:
        """Forget the relayed probes whose acknowledgement is overdue."""
        now = self._clock.monotonic()
        while self._relayed:
            number = next(iter(self._relayed))  # the oldest
            if self._relayed[number].until > now:
                return
            del self._relayed[number]
