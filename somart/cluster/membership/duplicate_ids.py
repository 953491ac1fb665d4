"""Two processes with one id, from a copied data directory: which of them has to go."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from ...protocols.wire.clocks import Clock
from ...protocols.wire.cluster_config import ClusterConfig
from ...protocols.wire.io_actions import DropLink, LogLine, Output
from ...protocols.wire.messages import MemberState
from ...protocols.wire.timer_queue import TimerQueue
from .member_table import MemberTable

_IN_USE = "is in use by another process"


def _id_in_use_message(id: str) -> str:
    return f"the id '{id}' {_IN_USE}"


def is_duplicate_id(refusal: str) -> bool:
    """Whether a node was refused because another process answers under its id."""
    return refusal.endswith(_IN_USE)


class DuplicateIdDetector:
    """Finds processes that use the id of another one. `links` says for each linked peer which life
    of it has greeted; `challenge` asks a peer for a sign of life."""

    def __init__(
        self,
        config: ClusterConfig,
        clock: Clock,
        agenda: TimerQueue,
        members: MemberTable,
        links: Mapping[str, str],
        outputs: list[Output],
        challenge: Callable[[str], None],
    ) -> None:
        self._config = config
        self._clock = clock
        self._agenda = agenda
        self._members = members
        self._links = links
        self._outputs = outputs
        self._challenge = challenge
        self._rivals: dict[str, int] = {}
        self._refused: dict[str, str] = {}

    def is_own_id_duplicated(self, me: MemberState, state: MemberState) -> bool:
        """Whether another process runs under this node's id: then it has contradicted this one
        twice. A single contradiction may be a late message about an earlier life. Each side raises
        its incarnation only in answer to the other, so one of them finds out first, and only that
        one stops."""
        if state.boot == me.boot or state.incarnation <= me.incarnation:
            return False
        before = self._rivals.get(state.boot)
        self._rivals[state.boot] = state.incarnation
        return before is not None and before < state.incarnation

    def refuse(self, id: str, boot: str) -> str:
        """Returns why a process is kept out. The log tells it only once for the same process."""
        if self._refused.get(id) != boot:
            self._outputs.append(LogLine(f"cluster: refused a second process with the id '{id}'"))
        self._refused[id] = boot
        return _id_in_use_message(id)

    def admit(self, peer: str, boot: str) -> str:
        """Why a process may not have a link under an id that another one uses; empty if it may.

        It is let in when the first process no longer answers. Each attempt probes that one, and
        drops its link if it stays silent; so a node that was restarted only has to try again.
        """
        member = self._members.get(peer)
        if member is None or self._links.get(peer, "") in ("", boot):
            return ""
        now = self._clock.monotonic()
        if now - member.heard < self._config.probe_timeout_ms:
            return self.refuse(peer, boot)
        self._challenge(peer)
        self._agenda.add(
            now + self._config.probe_timeout_ms, partial(self._drop_unresponsive, peer)
        )
        return _id_in_use_message(peer)  # in the same words, for a log that tells things once

    def _drop_unresponsive(self, peer: str) -> None:
        """Drops the link of the first process, if it has not answered the probe."""
        member = self._members.get(peer)
        silent = 2 * self._config.probe_timeout_ms
        heard = None if member is None else self._clock.monotonic() - member.heard
        if heard is not None and peer in self._links and heard >= silent:
            self._outputs.append(DropLink(peer, "silent, and its id is wanted by another process"))
