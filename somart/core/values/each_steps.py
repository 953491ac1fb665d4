"""The plan that a handler or timer block returns when it reaches an `each` (design/execution.md).

The commit of the handler is the first step, and `executor/each_runner.py` runs the others.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import wraps
from inspect import isawaitable
from typing import Any, NamedTuple

from ..errors import CONFLICT, REQUIRE_FAILED, TYPE, UNKNOWN, SomaError, type_error
from . import Value, text

Continuation = Callable[..., "Steps"]
"""A method that builds a plan from its items and the variables that the remaining code reads."""

_LOOP = "_soma_continuation"


class Loop(NamedTuple):
    """An `each` of the job or timer `owner`, which stores values of the declared types `holds`.

    `digest` identifies its code across versions.
    """

    digest: str
    owner: str = ""
    holds: tuple[str, ...] = ()


class Steps:
    """A plan: `step` for each batch of `size` items, then `rest`. `name` is the loop variable.

    `start` is the number of items that an interrupted run has already processed. `continuation`
    is the digest and variables from which the plan can be rebuilt, if it can.
    """

    __slots__ = ("continuation", "items", "name", "rest", "size", "start", "step")

    def __init__(
        self,
        size: int,
        name: str,
        items: Iterable[Value],
        step: Callable[..., Any],
        rest: Callable[..., Any] | None = None,
    ) -> None:
        if isinstance(items, range) and items[sys.maxsize :]:  # `len` would overflow
            raise type_error("range: more items than a List can hold")
        self.size = size
        self.name = name
        self.items: Sequence[Value] = items if isinstance(items, list | range) else list(items)
        self.step = step
        self.rest = rest
        self.start = 0
        self.continuation: tuple[str, tuple[Value, ...]] | None = None

    def parts(self) -> Iterator[Sequence[Value]]:
        """Yield the items in batches."""
        for start in range(self.start, len(self.items), self.size):
            yield list(self.items[start : start + self.size])

    def split(self, batches: int) -> tuple[Steps, Steps]:
        """Return the plan of the first `batches` alone, and that of everything after them."""
        done = self.size * batches
        first = Steps(self.size, self.name, self.items[:done], self.step)
        return first, Steps(self.size, self.name, self.items[done:], self.step, self.rest)

    def failed(self, cause: SomaError, stored: int, begun: bool) -> SomaError:
        """Return the error for a failed step, given that earlier steps committed `stored` items.

        `begun` says whether the handler wrote anything before its `each`.
        """
        failure = cause
        if self.items and cause.stored is None:  # else a later `each` already reported its position
            where = self._position(cause, stored)
            failure = SomaError(f"{where}: {cause.message}", cause.kind)
            if (reason := _reason_for_clients(cause)) is not None:
                failure.client_message = f"{where}: {reason}" if reason else where
            failure.stored = stored
            failure.failed_check = cause.failed_check
            failure.broken_rule = cause.broken_rule
            if cause.kind == TYPE:
                failure.status = cause.status
        failure.partial = cause.partial or begun or stored > 0
        return failure.with_traceback(cause.__traceback__)

    def _position(self, cause: SomaError, stored: int) -> str:
        count = len(self.items)
        outcome = "may be" if cause.kind == UNKNOWN else "failed"
        if stored == count:
            where = f"all {count} items are stored, what follows them {outcome}"
        else:
            first, last = stored + 1, min(stored + self.size, count)
            those = f"item {last}" if first == last else f"items {first} to {last}"
            where = f"{stored} of {count} items are stored, {those} {outcome}"
        return f"each {self.name}: {where}"


def _reason_for_clients(cause: SomaError) -> str | None:
    """Return what clients learn of a rejection, which may be "". Other errors give None."""
    if cause.value is not None:
        return text(cause.value)
    reason = cause.client_message or cause.required_reason
    return reason if reason or cause.kind in (REQUIRE_FAILED, CONFLICT) else None


def resumable(digest: str, owner: str = "", *holds: str) -> Callable[[Continuation], Continuation]:
    """Declare the continuation of a `Loop`."""

    def declare(method: Continuation) -> Continuation:
        @wraps(method)
        def plan_of(cell: object, items: Iterable[Value], *variables: Value) -> Steps:
            plan = method(cell, items, *variables)
            plan.continuation = digest, variables
            return plan

        setattr(plan_of, _LOOP, Loop(digest, owner, holds))
        return plan_of

    return declare


def continuations_of(cell: Any) -> dict[str, Continuation]:
    """Return the continuations that a cell declares, by digest."""
    return {loop.digest: getattr(cell, name) for name, loop in loops_of(cell).items()}


def loops_of(cell: Any) -> dict[str, Loop]:
    """Return the loops of a cell or its class, by the names of their continuations."""
    members = cell.soma_members().items()
    return {name: getattr(member, _LOOP) for name, member in members if hasattr(member, _LOOP)}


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
