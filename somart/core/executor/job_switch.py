"""Whether a node runs jobs: its role, and an operator's pause of the whole node."""

from __future__ import annotations

from collections.abc import Mapping
from mmap import mmap
from typing import Protocol

lazy import trio

from ..base import limits
lazy from .operator_actions import OperatorActions

ALL, WEB, JOBS = "all", "web", "jobs"
ROLES = (ALL, WEB, JOBS)


class JobHost(Protocol):
    """The part of `App` that the switch controls."""

    job_switch: JobSwitch
    runs_jobs: bool
    operator_actions: OperatorActions


class JobSwitch:
    """Sets `app.runs_jobs`. Processes that are forked after its creation share the pause."""

    def __init__(self, role: str = ALL, paused: bool = False) -> None:
        self.role = role
        self._paused = mmap(-1, 1)
        self.paused = paused

    @classmethod
    def of(
        cls, environment: Mapping[str, str], role: str | None = None, paused: bool = False
    ) -> JobSwitch:
        """Return the switch for options, with the environment's defaults. Raises ValueError."""
        role = role or environment.get("SOMA_ROLE") or ALL
        if role not in ROLES:
            raise ValueError(f"SOMA_ROLE must be one of {', '.join(ROLES)}")
        pause = environment.get("SOMA_PAUSE_JOBS") or "0"
        if pause not in ("0", "1"):
            raise ValueError("SOMA_PAUSE_JOBS must be 0 or 1")
        return cls(role, paused or pause == "1")

    @property
    def paused(self) -> bool:
        return bool(self._paused[0])

    @paused.setter
    def paused(self, paused: bool) -> None:
        self._paused[0] = paused

    @property
    def idle_reason(self) -> str:
        """Why the node runs no jobs, or "" if it does."""
        if self.role == WEB:
            return "this node runs no jobs, because its role is web"
        return "jobs are paused on this node until `soma calls resume`" if self.paused else ""

    def apply(self, app: JobHost) -> None:
        """Make this the app's switch, and tell the dispatcher if the outcome has changed."""
        app.job_switch = self
        if app.runs_jobs == bool(self.idle_reason):
            app.runs_jobs = not app.runs_jobs
            for changed in app.operator_actions.on_change:
                changed()

    async def follow(self, app: JobHost) -> None:
        """Apply the changes that other workers make, until cancelled."""
        while True:
            await trio.sleep(limits.JOB_SWITCH_SECONDS)
            self.apply(app)
