"""Ways to keep the locks of a commit or a turn for as long as a test needs them."""

import re
from contextlib import asynccontextmanager

import trio

from somart.postgres.store.connections.connection import COMMIT, Connection, Statement

COMMITS = r"soma\.commit\(|soma_commit_"
NO_TIMEOUT = Statement("set local idle_in_transaction_session_timeout = 0")
WITHOUT_TIMEOUTS = """select case when e then pg_advisory_xact_lock(l)
    else pg_advisory_xact_lock_shared(l) end from unnest($1::bigint[], $2::bool[]) w(l, e)"""


@asynccontextmanager
async def uncommitted(monkeypatch, one, *call):
    """Keep a call's batch validated but not committed during the block."""
    held, released, send = trio.Event(), trio.Event(), Connection.run

    async def delayed(self, *statements, **options):
        if held.is_set() or not any(re.search(COMMITS, sql) for sql, _ in statements):
            return await send(self, *statements, **options)
        results = await send(self, *statements[:-1], NO_TIMEOUT, **options)
        held.set()
        await released.wait()
        await send(self, COMMIT)
        return results

    with monkeypatch.context() as patch:
        patch.setattr(Connection, "run", delayed)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(one, *call)
            await held.wait()
            yield
            released.set()
