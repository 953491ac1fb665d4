"""Two linked nodes on PostgreSQL inside the test's process, and requests to them."""

import json
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from dataclasses import replace
from io import StringIO
from itertools import count
from time import monotonic

import trio

from somart import App
from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions
from somart.core.node.database_url import DatabaseUrl
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from somart.core.protocols.ring_hash import hash64
from somart.postgres.database_node import DatabaseNode, DatabaseSettings
from somart.postgres.peers import network
from tests.support.exchanges import respond
from tests.support.waiting import until


def two_nodes(server, monkeypatch, program):
    """Return a function that runs `test(first, second)` with the sites of two linked nodes.

    `program` returns their program, given whether it is to be sharded.
    """
    monkeypatch.setattr(network, "REDIAL_SECONDS", 0.01)
    monkeypatch.setattr(network, "_REFRESH_SECONDS", 0.01)

    def run(test, databases=1, version="0.1.0"):
        async def main(url):
            spec = program(databases > 1)
            async with AsyncExitStack() as stack:
                sites = []
                for name, own in (("a", "0.1.0"), ("b", version)):
                    built = replace(spec, manifest=replace(spec.manifest, version=own))
                    sites.append(await stack.enter_async_context(node(built, url, name)))
                with trio.fail_after(60):
                    await until(lambda: all(site.calls.forwarding._links for site in sites))
                    await test(*sites)

        with ExitStack() as stack:
            urls = [stack.enter_context(server.database()) for _ in range(databases)]
            trio.run(main, DatabaseUrl.of(urls))

    return run


@asynccontextmanager
async def node(spec, url, name):
    log = ServerLog(requests=False, stream=StringIO())
    member = DatabaseNode(spec, DatabaseSettings(url, None, None, 1 << 24), log.line, name)
    with App(spec, member.store) as app:
        async with member.running(app):
            options = SiteOptions(credentials=await member.credentials())
            site = Site(app, spec.cells[0], options, log, member, member.idempotency)
            await member.link_peers(site, ("127.0.0.1", 0))
            site.open()
            yield site


async def post(site, target, body=None, headers=None, permit=None):
    request = Request("POST", target, headers or {}, json.dumps(body or {}).encode())
    return await respond(site, request, False, "192.0.2.7", permit)


async def result(*arguments):
    response = await post(*arguments)
    assert response.status == 200, response
    found = json.loads(response.body)
    return found["result"] if isinstance(found, dict) else found


async def remote_shop(site, prefix="s"):
    """Return a hot shop that the other node owns."""
    forwarder = site.calls.forwarding
    await until(lambda: forwarder._owners)
    shop = next(f"{prefix}{n}" for n in count() if forwarder._owner(hash64(f"{prefix}{n}")))
    forwarder._contention.mark_hot(hash64(shop), monotonic() + 60)
    return shop
