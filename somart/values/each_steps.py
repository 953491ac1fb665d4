"""Execution of `each` in batches, with one transaction per batch (decision 020).

A handler that reaches its `each` stops there and returns a plan; its commit is the first step. The
external caller then runs the plan, each step like an ordinary call. So each step is durable before
the next begins and is retried on its own after a conflict, and other calls can run in between.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from inspect import isawaitable, iscoroutinefunction
from typing import TYPE_CHECKING, Any

from ..base.timer_ticks import TICK
from ..errors import TYPE, UNKNOWN, SomaError
from . import Value

if TYPE_CHECKING:
    from ..executor.app import App
    from ..txn.cell import Cell


class Steps:
    """A plan: `step` for each batch of `size` items, then `rest`. `name` is the loop variable.

    `start` is the number of items that an interrupted run has already processed.
    """

    __slots__ = ("items", "name", "rest", "size", "start", "step")

    def __init__(
        self,
        size: int,
        name: str,
        items: Iterable[Value],
        step: Callable[..., Any],
        rest: Callable[..., Any] | None = None,
    ) -> None:
        self.size = size
        self.name = name
        self.items: Sequence[Value] = items if isinstance(items, list | range) else list(items)
        self.step = step
        self.rest = rest
        self.start = 0

    def parts(self) -> Iterator[Sequence[Value]]:
        """Yield the items in batches."""
        for start in range(self.start, len(self.items), self.size):
            yield list(self.items[start : start + self.size])

    def failed(self, cause: SomaError, stored: int, begun: bool) -> SomaError:
        """Return the error for a failed step, given that earlier steps committed `stored` items.

        `begun` says whether the handler wrote anything before its `each`.
        """
        failure = cause
        if self.items and cause.stored is None:  # else a later `each` already reported its position
            failure = SomaError(self._outcome(cause, stored), cause.kind)
            failure.stored = stored
            if cause.kind == TYPE:
                failure.status = cause.status
        failure.partial = cause.partial or begun or stored > 0
        return failure.with_traceback(cause.__traceback__)

    def _outcome(self, cause: SomaError, stored: int) -> str:
        count = len(self.items)
        outcome = "may be" if cause.kind == UNKNOWN else "failed"
        if stored == count:
            where = f"all {count} items are stored, what follows them {outcome}"
        else:
            first, last = stored + 1, min(stored + self.size, count)
            those = f"item {last}" if first == last else f"items {first} to {last}"
            where = f"{stored} of {count} items are stored, {those} {outcome}"
        return f"each {self.name}: {where}: {cause.message}"


async def run_batches(app: App, owner: Cell, plan: Steps, begun: bool) -> Value:
    """Run a plan and return the value of its `rest`.

    Raises SomaError with the number of committed items. `begun` says whether the handler wrote
    anything before its `each`.
    """
    import trio

    token = TICK.set(None)  # the first step's commit consumed the timer's due time
    stored = 0
    try:
        for items in plan.parts():
            await trio.lowlevel.checkpoint()  # an in-memory commit does not yield to other tasks
            await app.run(owner, iscoroutinefunction(plan.step), plan.step, (items,))
            stored += len(items)
        if plan.rest is None:
            return None
        return await app.run(owner, iscoroutinefunction(plan.rest), plan.rest)
    except SomaError as error:
        raise plan.failed(error, stored, begun) from error.__cause__
    finally:
        TICK.reset(token)


def within(result: Value) -> Value:
    """Run any remaining plan inside the current transaction and return the handler's result.

    An assertion in a test cell is a single transaction, and must see the whole effect.
    """
    while type(result) is Steps:
        for items in result.parts():
            result.step(items)
        result = None if result.rest is None else result.rest()
    return result


async def within_async(result: Value) -> Value:
    """Run any remaining plan like `within`, awaiting the steps that are coroutines."""
    while type(result) is Steps:
        for items in result.parts():
            await _awaited(result.step(items))
        result = None if result.rest is None else await _awaited(result.rest())
    return result


async def _awaited(value: Value) -> Value:
    return await value if isawaitable(value) else value
