"""Nodes on PostgreSQL that take their calls as requests, and forward them over lossy links."""

import json
from collections import Counter
from dataclasses import replace
from io import StringIO

import pytest
import trio

from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from tests.backends.postgres import lossy_peers
from tests.support.exchanges import respond
from tests.system.model.history_recorder import (
    ABORTED,
    CONFLICTED,
    ERROR,
    INDEFINITE,
    OK,
    UNAVAILABLE,
    violated,
)
from tests.system.model.postgres_cluster import PostgresCluster, record_on_postgres

STATUSES = {200: OK, 422: ABORTED, 409: CONFLICTED, 503: UNAVAILABLE, 504: INDEFINITE}
REJECTIONS = ("violates the rule", "removes one in use", "conflicts with the current data")
"""What clients are told of a rule, a foreign key and `retain`."""


class ForwardingCluster(PostgresCluster):
    """Adds the faults `pause`, of a node's calls from its peers, and `version`, of one node."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._sites, self._held, self._newer = {}, {}, set()

    def spec_of(self, node):
        spec = super().spec_of(node)
        newer = replace(spec, manifest=replace(spec.manifest, version="2.0.0"))
        return newer if node in self._newer else spec

    async def started(self, node, member, app):
        log = ServerLog(requests=False, stream=StringIO())
        site = self._sites[app] = Site(app, app.spec.cells[0], SiteOptions(), log, member)
        await member.link_peers(site, ("127.0.0.1", 0))
        receive = site.calls.forwarding._receive

        def receive_or_hold(*message):
            if node in self._held:
                self._held[node].append(lambda: receive(*message))
            else:
                receive(*message)

        site.calls.forwarding._receive = receive_or_hold
        site.open()

    async def run(self, scenario, program):
        history = await super().run(scenario, program)
        results = (site.calls.forwarding._results for site in self._sites.values())
        history.forwarded = sum(results, Counter())
        return history

    async def invoke(self, request, app):
        target = f"/{request.handler}/{request.number}/{request.k}/{request.v}"
        response = await respond(self._sites[app], Request("POST", target), True)
        if response.status == 409 and any(part in response.body.decode() for part in REJECTIONS):
            return violated(request)
        return STATUSES.get(response.status, ERROR), json.loads(response.body)

    async def inject(self, fault):
        node = fault.node or 0
        if fault.kind == "pause":
            async with self._one_fault:
                self._held[node] = []
                await trio.sleep(0.3 + fault.lasts / 1000 * self.time_scale)
                for deliver in self._held.pop(node):
                    deliver()
        elif fault.kind == "version":
            self._newer ^= {node}
            await super().inject(fault._replace(kind="crash", lasts=0))
        else:
            await super().inject(fault)


def record_with_forwarding(backend, specs, seed, *rest):
    with pytest.MonkeyPatch.context() as patch:
        lossy_peers.install(patch.setattr, seed)
        return record_on_postgres(backend, specs, seed, *rest, ForwardingCluster)
