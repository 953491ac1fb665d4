"""The log lines of a cluster's life: who this node is in it, and who comes and goes (spec 3 §9.1).

Lines about members that leave or die come from `cluster/membership/swim.py`; all others are made
here.
"""

from __future__ import annotations

from collections.abc import Callable

from .membership.member_table import (
    Change,
    MemberJoined,
    MemberReturned,
    MemberSuspected,
    SuspicionRefuted,
)

LASTING_MS = 5_000
"""Only a node that is not ready for so long says why in the log: most reasons pass sooner."""
HOUR_MS = 3_600_000
AGAIN_MS = 60_000
"""The least time between two lines with different reasons: some reasons come and go in turns."""


class ClusterEventLogger:
    """Says what is new, once. `view` gives how many live members there are, and who leads (empty
    while nobody is known); None while this node has no part in a cluster."""

    def __init__(
        self, me: str, view: Callable[[], tuple[int, str] | None], log: Callable[[str], None]
    ) -> None:
        self._me = me
        self._view = view
        self._log = log
        self._said = ""
        self._begun = False

    def begin(self) -> None:
        """The node has printed its first lines: from now on the log may tell of the cluster."""
        self._begun = True
        self.log_cluster_view()

    def changed(self, change: Change) -> None:
        """The membership has changed."""
        match change:
            case MemberJoined(member):
                self._log(f"cluster: node '{member.id}' joined ({member.address})")
            case MemberReturned(member):
                self._log(f"cluster: node '{member.id}' is back ({member.address})")
            case MemberSuspected(id):
                self._log(f"cluster: node '{id}' does not answer")
            case SuspicionRefuted(id):
                self._log(f"cluster: node '{id}' answers again")
            case _:
                pass
        self.log_cluster_view()

    def log_cluster_view(self) -> None:
        """Logs how many members there are and who leads, if that has changed."""
        view = self._view() if self._begun else None
        if view is None:
            return
        members, leader = view
        leads = "yes" if leader == self._me else "no"
        said = f"cluster: node '{self._me}' ({members} nodes, leader: {leads})"
        if said != self._said:
            self._said = said
            self._log(said)


class ReadinessLogger:
    """What the log says of a node that is not ready. Clients get the same reason in their answers,
    but whoever is on call looks into the log first."""

    def __init__(self) -> None:
        self._since: int | None = None
        self._said, self._said_at = "", 0

    def look(self, reason: str, now: int) -> str:
        """The line to log now, if any. `reason` is empty while the node is ready; times are
        `clock.monotonic()`."""
        if not reason:
            was, self._said, self._since = self._said, "", None
            return "cluster: this node is ready again" if was else ""
        if self._since is None:
            self._since = now
        silent = now - self._said_at if self._said else AGAIN_MS
        if reason == self._said or now - self._since < LASTING_MS or silent < AGAIN_MS:
            return ""
        self._said, self._said_at = reason, now
        return f"cluster: this node is not ready: {reason}"


class ClockSkewLogger:
    """What the log says of a node whose clock was far ahead and has been set right. Its new writes
    carry stamps of the time that it had reached, and other nodes refuse those until their own
    clocks are near."""

    def __init__(self) -> None:
        self._say_at = 0

    def look(self, refused_for_ms: int, now: int) -> str:
        """The line to log now, if any; at most one an hour. `refused_for_ms`: how long the others
        will go on refusing."""
        if not refused_for_ms or now < self._say_at:
            return ""
        self._say_at = now + HOUR_MS
        return (
            "cluster: the clock of this node was far ahead, and so is what it writes: others take "
            f"that in {refused_for_ms // 1000} s. If it has written nothing since that counts, "
            "start it with an empty folder and --join instead"
        )
