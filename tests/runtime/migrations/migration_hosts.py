"""Serves a version of a program on each backend, and reads its rows."""

from contextlib import asynccontextmanager

import trio

from somart.core.schema.start import check_schema
from somart.core.storage.hints import pages
from tests.backends.stores.engine_hosts import Calls, of_three, on_disk, on_postgres
from tests.runtime.migrations.migration_programs import spec_of


@asynccontextmanager
async def serving(host, source):
    """Start all nodes of a host at once."""
    async with host(spec_of(source)) as apps, trio.open_nursery() as checks:
        async with trio.open_nursery() as starts:
            for app in apps:
                starts.start_soon(check_schema, app, print, checks)
        yield Calls(apps)


def host_of(backend, request):
    if backend in ("postgres", "shards"):
        return on_postgres(
            request.getfixturevalue("database_url" if backend == "postgres" else "shard_urls"), 1
        )
    return (on_disk if backend == "single" else of_three)(request.getfixturevalue("tmp_path"))


async def rows_of(app, table):
    return [entry.value async for page in pages(app.engine, table) for _, entry in page]
