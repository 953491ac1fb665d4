"""Reports from the other nodes of a cluster, fetched only while the dashboard is in use."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from time import monotonic
from typing import Any

import trio

from ..status.error_stats import NodeReport, decode_report

QueryPeer = Callable[[str, str], Awaitable[str | None]]
"""Fetches a member's encoded report, given its id and address; returns None on failure."""

_FRESH_SECONDS = 2.0
"""How long reports are cached."""
_HURRIED_SECONDS, _WAIT_SECONDS = 0.1, 1.0
"""Timeouts for fetching reports: for the initial page load, and for later updates."""


class PeerReports:
    """A cache of reports by member. A member that did not respond maps to None."""

    def __init__(self) -> None:
        self.query_peer: QueryPeer | None = None
        """None on a standalone node."""
        self.reports: dict[str, NodeReport | None] = {}
        self._queried_at = -_FRESH_SECONDS

    async def hear(self, cluster: Callable[[], Mapping[str, Any]], hurried: bool = False) -> bool:
        """Fetch reports from the live members unless the cache is fresh; return whether it did.

        With `hurried`, use the short timeout and keep the previous reports of slow members.
        """
        if self.query_peer is None or monotonic() - self._queried_at < _FRESH_SECONDS:
            return False
        self._queried_at, status = monotonic(), cluster()
        others = dict(_alive(status.get("members", ()), status.get("node")))
        received: dict[str, NodeReport | None] = dict.fromkeys(others)

        async def fetch_one(query: QueryPeer, member: str) -> None:
            text = await query(member, others[member])
            received[member] = None if text is None else decode_report(text)

        with trio.move_on_after(_HURRIED_SECONDS if hurried else _WAIT_SECONDS) as limit:
            async with trio.open_nursery() as nursery:
                for member in others:
                    nursery.start_soon(fetch_one, self.query_peer, member)
        if hurried and limit.cancelled_caught:
            received = {member: received[member] or self.reports.get(member) for member in others}
            self._queried_at = -_FRESH_SECONDS
        self.reports = received
        return True


def _alive(members: Iterable[Mapping[str, Any]], me: str | None) -> Iterable[tuple[str, str]]:
    return ((m["id"], m["address"]) for m in members if m["status"] == "alive" and m["id"] != me)
