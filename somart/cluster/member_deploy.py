"""What a deploy needs from a member of an embedded cluster."""

from typing import Any

import trio

from ..core.base import limits
from ..core.executor.deploy_link import Peer
from ..core.operations.status.error_stats import NodeReport, decode_report
from ..core.schema.check import identify
from .membership.member_table import DEAD, LEFT
lazy from ..core.executor.app import App
lazy from ..core.operations.dashboard.peer_reports import QueryPeer
lazy from .bootstrap import ClusterNode


class MemberDeploy:
    """Fills in the `DeployLink` of an app. Create it before any peer can ask for the version."""

    def __init__(self, app: App, node: ClusterNode, query: QueryPeer) -> None:
        self._app = app
        self._node = node
        self._query = query
        identify(app)
        app.deploy.census = self._census

    def _others(self) -> list[dict[str, str]]:
        members: Any = self._node.status()["members"]
        return [member for member in members if member["id"] != self._node.id]

    async def _reports(self) -> dict[str, NodeReport]:
        """Return the reports of the members that respond in time, by id."""
        reports = {}

        async def fetch_report(name: str, address: str) -> None:
            if report := decode_report(await self._query(name, address) or ""):
                reports[name] = report

        with trio.move_on_after(limits.DEPLOY_GAP_SECONDS / 2):
            async with trio.open_nursery() as nursery:
                for member in self._others():
                    if member["status"] not in (DEAD, LEFT):
                        nursery.start_soon(fetch_report, member["id"], member["address"])
        return reports

    async def _census(self) -> list[Peer] | None:
        """Return the program version of each other member, or None if this node is alone.

        A live member that does not respond counts as one of another version.
        """
        versions = {name: report.version for name, report in (await self._reports()).items()}
        members = self._others()
        peers = [
            Peer(member["id"], versions.get(member["id"], ""), member["status"] != DEAD)
            for member in members
            if member["status"] != LEFT
        ]
        return peers if members else None

    async def yield_leadership_while_unready(self, scope: trio.CancelScope) -> None:
        """Pass on the leadership whenever this node cannot serve and another can."""
        app, node = self._app, self._node
        with scope:
            await node.wait_for_peers()
            while True:
                await trio.sleep(limits.DEPLOY_POLL_SECONDS)
                if (app.deploy.is_working and app.is_capable) or node.driver is None:
                    continue
                if node.status()["leader"] == node.id:
                    reports = (await self._reports()).items()
                    node.driver.transfer_leadership_to(
                        [name for name, report in reports if report.unready is None]
                    )
