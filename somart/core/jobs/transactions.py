"""Helpers for the transactions that background work runs."""

from inspect import isawaitable, iscoroutinefunction

lazy import trio

from ..base import limits
from ..errors import CONFLICT, STORAGE, SomaError
from ..executor.transaction_loop import (
    Body,
    awaits_only_memory,
    is_lock_free,
    lock_free,
    memory_only,
)
from ..storage.interface import TRANSIENT
from ..values import Value
lazy from ..executor.app import App
lazy from ..txn.cell import Cell

_JOB_LOOP = "the job dispatcher"


async def resolved(value: Value) -> Value:
    """Return the result of a generated method, which may be a coroutine."""
    return await value if isawaitable(value) else value


def waiting_like(wrapper: Body, wrapped: Body | None) -> Body:
    """Mark a coroutine function as awaiting only memory, unless the code that it wraps may wait."""
    if wrapped is None or awaits_only_memory(wrapped, iscoroutinefunction(wrapped)):
        return memory_only(wrapper)
    return wrapper


async def transact(app: App, owner: Cell, body: Body, calls: Body | None = None) -> Value:
    """Run `body` as a transaction of `owner`. Raises SomaError.

    `calls` is the program's code that it runs, if any. Nothing else in it may wait, except for
    data.
    """

    async def run() -> Value:
        return await resolved(body())

    return await app.run(
        owner, True, waiting_like(lock_free(run) if is_lock_free(body) else run, calls)
    )


async def commit(app: App, owner: Cell, body: Body, calls: Body | None = None) -> Value:
    """Run a transaction like `transact`, and retry it after transient errors.

    An outage is not a failure of a job, and must not repeat its call to an external service. It is
    therefore waited for, and reported. If a working store keeps rejecting what the program's code
    writes, the error is raised, and the job's retry policy applies.
    """
    rejections = 0
    while True:
        try:
            result = await transact(app, owner, body, calls)
        except SomaError as error:
            if error.kind not in TRANSIENT:
                raise
            if calls is None and error.kind != CONFLICT:
                app.loops.failed(_JOB_LOOP, error)
            elif calls is not None and _is_rejection(app, error):
                rejections += 1
                if rejections > limits.JOB_COMMIT_ATTEMPTS:
                    raise
        else:
            app.loops.succeeded(_JOB_LOOP)
            return result
        await trio.sleep(limits.CALL_RETRY_SECONDS)


def _is_rejection(app: App, error: SomaError) -> bool:
    """Return whether the store works. On a local disk, a storage error means that it is full."""
    return error.kind == CONFLICT or (error.kind == STORAGE and app.engine.has_remote_tables)
