"""Holds the requests that arrive while a node starts, and says whether it is ready."""

from typing import Protocol

import trio

from ...base import limits
from ...errors import UNAVAILABLE, SomaError
lazy from ...executor.app import App

JOIN_SECONDS = 5.0
"""How long requests, timers and `on init` wait for the node to join its cluster."""

STARTING = "the node is starting"


class NodeStatusSource(Protocol):
    """The interface through which a site queries its cluster node."""

    @property
    def causal(self) -> bool:
        """Whether clients carry a token between nodes in order to read their own writes."""

    def unready(self) -> str:
        """Return why the node should receive no requests now, or "" if it is ready."""

    def outside(self) -> str:
        """Return why the node cannot run handlers yet, or "" once it has joined its cluster."""

    def status(self) -> dict[str, object]:
        """Return the data for `/__soma/cluster`."""

    def token(self) -> str:
        """Return a causal token for the writes that this node has seen."""

    async def seen(self, token: str) -> None:
        """Wait until this node has seen the writes in `token`. Raises SomaError on timeout."""


class SiteStartup:
    """Requests that arrive before `open` wait briefly. After `stop`, the site is not ready."""

    def __init__(self, app: App, node: NodeStatusSource | None) -> None:
        self._app = app
        self._node = node
        self.opened = trio.Event()
        self._is_stopped = False

    def stop(self) -> None:
        self._is_stopped = True

    async def wait_until_open(self) -> None:
        """Wait for the end of a usual start. Raises SomaError if the site is not open by then."""
        waited = 0.0
        while not self.opened.is_set() and self._app.calls.caller() is None:
            if reason := self._reason_not_to_wait(waited):
                raise SomaError(reason, UNAVAILABLE)
            began = trio.current_time()
            with trio.move_on_after(limits.START_POLL_SECONDS):
                await self.opened.wait()
            waited += trio.current_time() - began

    def _reason_not_to_wait(self, waited: float) -> str:
        """Return why a request that has `waited` for the start is rejected now, or ""."""
        if self._is_stopped:
            return "the node has stopped before it was ready"
        delay = self._app.startup.delay()
        if (
            self._node is not None
            and (delay or waited >= JOIN_SECONDS)
            and (outside := self._node.outside())
        ):
            return f"cluster: this node has not joined yet ({outside})"
        if delay or waited >= limits.START_LONGEST_HOLD_SECONDS:
            return f"not ready: {self._app.start_failure or delay or STARTING}"
        return ""

    def unready_reason(self) -> str | None:
        """Return why the node is not ready for requests, or None if it is."""
        app, is_open = self._app, self.opened.is_set() and not self._is_stopped
        reason = ("" if self._node is None else self._node.unready()) or app.loops.unready()
        reason = reason or app.start_failure or ("" if is_open else app.startup.delay())
        return reason if reason or not is_open else None
