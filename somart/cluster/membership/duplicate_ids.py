"""Detects two processes that share a node id (a copied data directory) and picks one to stop."""

from collections.abc import Callable, Mapping
from functools import partial

from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.io_actions import DropLink, LogLine, Output
from ...core.protocols.wire.messages import MemberState
from ..timer_queue import TimerQueue
from .member_table import MemberTable

_IN_USE = "is in use by another process"


def _id_in_use_message(id: str) -> str:
    return f"the id '{id}' {_IN_USE}"


def is_duplicate_id(reason: str) -> bool:
    """Return whether a node was rejected because another process uses its id."""
    return reason.endswith(_IN_USE)


class DuplicateIdDetector:
    """Detects processes that use the id of another process.

    `links` maps each connected peer to the boot id in its greeting. `challenge` probes a peer.
    """

    def __init__(
        self,
        config: ClusterConfig,
        clock: Clock,
        timers: TimerQueue,
        members: MemberTable,
        links: Mapping[str, str],
        outputs: list[Output],
        challenge: Callable[[str], None],
    ) -> None:
        self._config = config
        self._clock = clock
        self._timers = timers
        self._members = members
        self._links = links
        self._outputs = outputs
        self._challenge = challenge
        self._rivals: dict[str, int] = {}
        """Per boot id of another process with this node's id, the incarnation last seen."""
        self._rejected: dict[str, str] = {}
        """Per member id, the boot id of the duplicate that was last logged."""

    def is_own_id_duplicated(self, me: MemberState, state: MemberState) -> bool:
        """Return whether another process with this node's id has contradicted it twice.

        One contradiction may be a delayed message about an earlier run. Each side raises its
        incarnation only in response to the other, so one detects the conflict first and only that
        one stops.
        """
        if state.boot == me.boot or state.incarnation <= me.incarnation:
            return False
        before = self._rivals.get(state.boot)
        self._rivals[state.boot] = state.incarnation
        return before is not None and before < state.incarnation

    def reject(self, id: str, boot: str) -> str:
        """Return the rejection reason for a duplicate process, logging it once per process."""
        if self._rejected.get(id) != boot:
            self._outputs.append(
                LogLine(f"warning: cluster: rejected a second process with the id '{id}'")
            )
        self._rejected[id] = boot
        return _id_in_use_message(id)

    def admit(self, peer: str, boot: str) -> str:
        """Return why a process is rejected for using another's id, or "" to admit it.

        It is admitted once the first process stops responding. An attempt probes that process and
        drops its link on a timeout, so a restarted node only has to retry.
        """
        member = self._members.get(peer)
        if member is None or self._links.get(peer, "") in ("", boot):
            return ""  # no other process with this id is connected
        now = self._clock.monotonic()
        if now - member.last_contact < self._config.probe_timeout_ms:
            return self.reject(peer, boot)
        self._challenge(peer)
        self._timers.add(
            now + self._config.probe_timeout_ms, partial(self._drop_unresponsive, peer)
        )
        return _id_in_use_message(peer)  # the same wording, so that the log deduplicates it

    def _drop_unresponsive(self, peer: str) -> None:
        """Drop the link to the first process if it has not responded to the probe."""
        member = self._members.get(peer)
        if member is None or peer not in self._links:
            return
        silent_ms = self._clock.monotonic() - member.last_contact
        if silent_ms >= 2 * self._config.probe_timeout_ms:
            self._outputs.append(
                DropLink(peer, "not responding, and another process has claimed its id")
            )
