"""Log lines about membership, leadership, readiness and clock skew.

The lines about members that leave or die come from `membership/swim.py`.
"""

from collections.abc import Callable

from .membership.member_table import (
    Change,
    MemberJoined,
    MemberReturned,
    MemberSuspected,
    SuspicionRefuted,
)

UNREADY_DELAY_MS = 5_000
"""How long a node must be unready before it logs why. Most causes clear up sooner."""
HOUR_MS = 3_600_000
MIN_LINE_INTERVAL_MS = 60_000
"""The minimum interval between lines with different reasons, since reasons can alternate."""


class ClusterEventLogger:
    """Logs each change of membership and leadership once.

    `view` returns the live member count and the leader ("" if unknown), or None while this node is
    not a member.
    """

    def __init__(
        self, me: str, view: Callable[[], tuple[int, str] | None], log: Callable[[str], None]
    ) -> None:
        self._me = me
        self._view = view
        self._log = log
        self._last_logged = ""
        self._begun = False

    def begin(self) -> None:
        """Start logging the cluster view. Called after the startup banner."""
        self._begun = True
        self.log_cluster_view()

    def changed(self, change: Change) -> None:
        """Log a membership change."""
        match change:
            case MemberJoined(member):
                self._log(f"cluster: node '{member.id}' joined ({member.address})")
            case MemberReturned(member):
                self._log(f"cluster: node '{member.id}' is back ({member.address})")
            case MemberSuspected(id):
                self._log(f"warning: cluster: node '{id}' is not responding")
            case SuspicionRefuted(id):
                self._log(f"cluster: node '{id}' is responding again")
            case _:
                pass
        self.log_cluster_view()

    def log_cluster_view(self) -> None:
        """Log the member count and whether this node leads, if either has changed."""
        view = self._view() if self._begun else None
        if view is None:
            return
        members, leader = view
        leads = "yes" if leader == self._me else "no"
        message = f"cluster: node '{self._me}' ({members} nodes, leader: {leads})"
        if message != self._last_logged:
            self._last_logged = message
            self._log(message)


class ReadinessLogger:
    """Reports why a node is not ready. Clients get the same reason, but operators read the log."""

    def __init__(self) -> None:
        self._since: int | None = None
        self._last_logged = ""
        self._logged_at = 0

    def line_to_log(self, reason: str, now: int) -> str:
        """Return the line to log, or "".

        `reason` is empty while the node is ready, and `now` is `clock.monotonic()`.
        """
        if not reason:
            was_logged = bool(self._last_logged)
            self._last_logged = ""
            self._since = None
            return "cluster: this node is ready again" if was_logged else ""
        if self._since is None:
            self._since = now
        if reason == self._last_logged or now - self._since < UNREADY_DELAY_MS:
            return ""
        if self._last_logged and now - self._logged_at < MIN_LINE_INTERVAL_MS:
            return ""
        self._last_logged, self._logged_at = reason, now
        return f"warning: cluster: this node is not ready: {reason}"


class ClockSkewLogger:
    """Reports that a node's HLC is far ahead after its wall clock was corrected.

    New writes still carry timestamps from the future, which other nodes reject until their own
    clocks are close.
    """

    def __init__(self) -> None:
        self._log_at = 0

    def line_to_log(self, rejected_for_ms: int, now: int) -> str:
        """Return the line to log, at most once an hour, or "".

        `rejected_for_ms` is how much longer the other nodes will reject the writes.
        """
        if not rejected_for_ms or now < self._log_at:
            return ""
        self._log_at = now + HOUR_MS
        return (
            "warning: cluster: this node's clock was far ahead, so other nodes will reject its "
            f"writes for {rejected_for_ms // 1000} s. If those writes can be discarded, restart it "
            "with an empty data directory and --join"
        )
