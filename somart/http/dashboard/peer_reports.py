"""What the other nodes of a cluster report. They are asked only while somebody looks."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from time import monotonic
from typing import Any

import trio

from ...executor.admin.error_stats import NodeReport, decode_report

Ask = Callable[[str, str], Awaitable[str | None]]
"""From the id and the address of a member: its report as text, None if it gives none."""

_FRESH_SECONDS = 2.0
"""So long a report is shown before its node is asked again."""
_HURRIED_SECONDS, _PATIENT_SECONDS = 0.1, 1.0
"""So long others are waited for before the page is shown, and before a later state is."""


class PeerReports:
    """`reports` has each member that has been asked; None for one that has not answered."""

    def __init__(self) -> None:
        self.ask: Ask | None = None
        """None on a node that has no others."""
        self.reports: dict[str, NodeReport | None] = {}
        self._asked = -_FRESH_SECONDS

    async def hear(self, cluster: Callable[[], Mapping[str, Any]], hurried: bool = False) -> bool:
        """Asks the living members, unless that has just been done, and gives whether they were
        asked. Who is `hurried` makes do with what the slow ones said before."""
        if self.ask is None or monotonic() - self._asked < _FRESH_SECONDS:
            return False
        self._asked, status = monotonic(), cluster()
        others = dict(_alive(status.get("members", ()), status.get("node")))
        heard: dict[str, NodeReport | None] = dict.fromkeys(others)

        async def hear_one(ask: Ask, member: str) -> None:
            text = await ask(member, others[member])
            heard[member] = None if text is None else decode_report(text)

        with trio.move_on_after(_HURRIED_SECONDS if hurried else _PATIENT_SECONDS) as limit:
            async with trio.open_nursery() as nursery:
                for member in others:
                    nursery.start_soon(hear_one, self.ask, member)
        if hurried and limit.cancelled_caught:
            heard = {member: heard[member] or self.reports.get(member) for member in others}
            self._asked = -_FRESH_SECONDS
        self.reports = heard
        return True


def _alive(members: Iterable[Mapping[str, Any]], me: str | None) -> Iterable[tuple[str, str]]:
    return ((m["id"], m["address"]) for m in members if m["status"] == "alive" and m["id"] != me)
