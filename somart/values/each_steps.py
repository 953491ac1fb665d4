"""`each`: what a handler leaves to be done in steps, each of them a transaction (decision 020).

A handler that comes to its `each` ends there, with a plan as its result. Its commit is the first
step. Who called it from outside then carries out the plan, by the same means as any call: so each
step is durable before the next one begins, runs again alone when it meets a conflict, and others
have their turns in between.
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
    from ..model.cell import Cell


class Steps:
    """A plan: `step` for each `size` of the items, then `rest`. `name` is the loop's variable."""

    __slots__ = ("items", "name", "rest", "size", "step")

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

    def parts(self) -> Iterator[Sequence[Value]]:
        """The items of one step after the other."""
        for start in range(0, len(self.items), self.size):
            yield list(self.items[start : start + self.size])

    def failed(self, cause: SomaError, stored: int, begun: bool) -> SomaError:
        """The error of a step, with the number of items that the steps before it have stored.
        `begun`: the handler had written something before its `each`."""
        failure = cause
        if self.items and cause.stored is None:  # else an `each` in the rest has told where it is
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
    """Runs what a handler has left to be done; the value of its rest. Raises SomaError, with the
    number of items that are stored. `begun`: the handler has written something before."""
    import trio

    token = TICK.set(None)  # the due time of a timer is used up by the commit of its first step
    stored = 0
    try:
        for items in plan.parts():
            await trio.lowlevel.checkpoint()  # a commit in memory has let nobody else have a turn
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
    """What a handler yields once all that it has left is done in the running transaction: an
    assertion of a test cell is one, and sees the whole effect."""
    while type(result) is Steps:
        for items in result.parts():
            result.step(items)
        result = None if result.rest is None else result.rest()
    return result


async def within_async(result: Value) -> Value:
    """The same when something in a step may wait."""
    while type(result) is Steps:
        for items in result.parts():
            await _awaited(result.step(items))
        result = None if result.rest is None else await _awaited(result.rest())
    return result


async def _awaited(value: Value) -> Value:
    return await value if isawaitable(value) else value
