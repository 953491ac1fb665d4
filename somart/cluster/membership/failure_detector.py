"""The SWIM failure detector: one direct probe per period, then indirect probes on a timeout.

See "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol" (Das, Gupta
and Motivala, 2002), §3 and §4.3 (shuffled round-robin). At any cluster size, a node sends and
acknowledges one probe per period on average, and probes each member within two rounds.
"""

from __future__ import annotations

from functools import partial
from random import Random
from typing import NamedTuple, Protocol

from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.messages import Alive, Heartbeat, MemberState, Message, ProbeRequest
from ..timer_queue import TimerQueue

MOST_RELAYED = 256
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
        self, me: str, config: ClusterConfig, clock: Clock, rng: Random, around: ProbeContext
    ) -> None:
        self._me = me
        self._config = config
        self._clock = clock
        self._rng = rng
        self._around = around
        self._round: list[str] = []
        self._count = 0
        self._number = 0
        self._target = ""
        self._responded = True
        self._relayed: dict[int, _RelayedProbe] = {}

    def begin(self, agenda: TimerQueue) -> None:
        """Start a protocol period: evaluate the previous probe and send the next."""
        if not self._responded:
            self._responded = True
            if self._around.is_candidate(self._target):
                self._around.on_probe_timeout(self._target)
        self._target = self._next_target()
        if not self._target:
            return
        self._responded = False
        self._number = self._next_sequence()
        if self._around.is_linked(self._target):
            self._heartbeat()
            wait = self._clock.monotonic() + self._config.probe_timeout_ms
            agenda.add(wait, partial(self._probe_indirectly, self._number))
        else:
            self._probe_indirectly(self._number)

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
        self._around.send(peer, Heartbeat(self._next_sequence(), self._around.updates_for(peer)))

    def acknowledge(self, peer: str, number: int) -> None:
        """Acknowledge a probe."""
        self._around.send(peer, Alive(number, self._me, self._around.updates_for(peer)))

    def relay(self, peer: str, request: ProbeRequest) -> None:
        """Probe a member on behalf of `peer` (SWIM's ping-req)."""
        self._expire()
        if len(self._relayed) >= MOST_RELAYED or not self._around.is_linked(request.target):
            return
        number = self._next_sequence()
        until = self._clock.monotonic() + self._config.heartbeat_ms
        self._relayed[number] = _RelayedProbe(peer, request.number, request.target, until)
        self._around.send(
            request.target, Heartbeat(number, self._around.updates_for(request.target))
        )

    def on_ack(self, alive: Alive) -> str:
        """Handle an acknowledgement, forwarding it if the probe was indirect.

        Return the member shown to be alive, or "" if it matches no probe of this node.
        """
        relayed = self._relayed.pop(alive.number, None)
        if relayed is not None and relayed.target == alive.subject:
            updates = self._around.updates_for(relayed.requester)
            self._around.send(relayed.requester, Alive(relayed.number, relayed.target, updates))
            return relayed.target
        if alive.number == self._number and alive.subject == self._target:
            self._responded = True
            return self._target
        return ""

    def _heartbeat(self) -> None:
        updates = self._around.updates_for(self._target)
        self._around.send(self._target, Heartbeat(self._number, updates))

    def _probe_indirectly(self, number: int) -> None:
        if self._responded or number != self._number:
            return
        if self._around.is_linked(self._target):
            self._heartbeat()  # retry, in case the first was lost
        helpers = self._around.indirect_probers(self._target)
        chosen = self._rng.sample(helpers, min(len(helpers), self._config.indirect_probes))
        for helper in chosen:
            updates = self._around.updates_for(helper)
            self._around.send(helper, ProbeRequest(self._number, self._target, updates))

    def _next_target(self) -> str:
        for _ in range(2):
            while self._round:
                id = self._round.pop()
                if self._around.is_candidate(id):
                    return id
            self._round = self._around.candidates()
            self._rng.shuffle(self._round)
        return ""

    def _next_sequence(self) -> int:
        self._count += 1
        return self._count

    def _expire(self) -> None:
        now = self._clock.monotonic()
        while self._relayed:
            number = next(iter(self._relayed))  # the oldest
            if self._relayed[number].until > now:
                return
            del self._relayed[number]
