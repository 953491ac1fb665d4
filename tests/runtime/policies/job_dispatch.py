"""Runs an app's jobs in the background of a test."""

from contextlib import asynccontextmanager

import trio

from somart.core.jobs.dispatcher import JobDispatcher


@asynccontextmanager
async def running(backend, source):
    async with backend.deploy(source) as version, trio.open_nursery() as nursery:
        nursery.start_soon(JobDispatcher(version.app, print).run)
        with trio.fail_after(240):
            yield version.app
        nursery.cancel_scope.cancel()
