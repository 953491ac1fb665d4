"""Helpers for the transactions that background work runs."""

from __future__ import annotations

from inspect import isawaitable, iscoroutinefunction
from typing import TYPE_CHECKING

from ..errors import CONFLICT, NO_QUORUM, STORAGE, UNAVAILABLE, UNKNOWN
from ..executor.transaction_loop import Body, awaits_only_memory, memory_only
from ..values import Value

if TYPE_CHECKING:
    from ..executor.app import App
    from ..txn.cell import Cell

TRANSIENT = frozenset({CONFLICT, NO_QUORUM, UNAVAILABLE, UNKNOWN, STORAGE})
"""Error kinds that come from the store, not from the program. The work is to be tried again."""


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

    return await app.run(owner, True, waiting_like(run, calls))
