"""Evaluates an effect-free lambda for many items, so that their reads share round trips.

Each item is a coroutine that runs until it lacks remote data. `transaction.fetch` then suspends it
here instead of waiting, and one fetch serves all suspended items. Nothing is evaluated twice.
See design/execution.md.
"""

from collections.abc import Callable, Coroutine, Iterable
from typing import Any

from ...base import limits
from ...errors import SomaError
from ...ops import truthy
from ...storage.fetching import combined
from ...storage.interface import NotFetched
from ...values import Lambda, Value
from ..preempt import paced
from ..transaction import CURRENT, fetch
from . import read_ahead

Test = Callable[[Value], bool]
Running = Coroutine[NotFetched, None, Value]

_END: Any = sentinel("_END")


def is_batched(function: Lambda) -> bool:
    """Return whether `apply` may evaluate an item before the earlier ones have finished."""
    transaction = CURRENT.get(None)
    return function.batched and transaction is not None and transaction.may_batch


async def apply(
    function: Lambda, items: Iterable[Value], wanted: int | None = None, test: Test = truthy
) -> list[Value]:
    """Return the results of an async lambda in order, up to the `wanted`th that passes `test`.

    The results, or the error, are those of evaluating one item after another.
    """
    if wanted == 0:
        return []
    if is_batched(function):
        return await _Batch(function, items, wanted, test).run()
    results, hits, evaluate = [], 0, function.fn
    rehearsal = (_apply_to_first, evaluate) if function.rehearsed else ()
    for item in paced(read_ahead.items(items, *function.keys, rehearsal=rehearsal)):
        results.append(await evaluate(item))
        if wanted is not None and (hits := hits + test(results[-1])) == wanted:
            break
    return results


def _apply_to_first(evaluate: Callable[[Value], Value], items: list[Value]) -> Value:
    return evaluate(items[0])


class _Batch:
    """One call of `apply`. Results before `_settled` are final, and `_hits` of them pass."""

    def __init__(
        self, function: Lambda, items: Iterable[Value], wanted: int | None, test: Test
    ) -> None:
        self._transaction = CURRENT.get()
        self._function, self._items = function, iter(paced(items))
        self._wanted, self._test = wanted, test
        self._results: list[Value] = []
        self._errors: dict[int, Exception] = {}
        self._suspended: dict[int, tuple[Running, NotFetched]] = {}
        self._settled = self._hits = 0

    async def run(self) -> list[Value]:
        try:
            self._start_items()
            while not self._is_decided() and self._suspended:
                await self._fetch_and_resume()
                self._start_items()
            return self._results[: self._settled]
        finally:
            for running, _ in self._suspended.values():
                running.close()
            self._errors.clear()  # their tracebacks refer to this batch

    def _is_decided(self) -> bool:
        """Return whether enough results are final. Raises the first error among those."""
        while self._hits != self._wanted:
            if self._settled == len(self._results) or self._settled in self._suspended:
                return False
            if self._settled in self._errors:
                raise self._errors[self._settled]
            if self._wanted is not None:
                self._hits += self._test(self._results[self._settled])
            self._settled += 1
        return True

    def _start_items(self) -> None:
        """Start items until the round trip is full. Nested batches share that bound."""
        transaction, function = self._transaction, self._function
        while not (self._is_decided() or self._errors):
            has_room = transaction.may_batch and transaction.suspended < limits.READ_BATCH_ITEMS
            if (self._suspended and not has_room) or (item := next(self._items, _END)) is _END:
                return
            self._results.append(None)
            if not self._resume(len(self._results) - 1, function.fn(item)) and function.keys:
                read_ahead.expect(*function.keys, item)

    def _resume(self, index: int, running: Running, failure: SomaError | None = None) -> bool:
        """Run an item until it lacks data. Return whether it has ended instead."""
        transaction = self._transaction
        outer, transaction.in_batch = transaction.in_batch, True
        expected = len(transaction.expected)
        try:
            missing = running.send(None) if failure is None else running.throw(failure)
        except StopIteration as end:
            self._results[index] = end.value
        except Exception as error:
            self._errors[index] = error
        else:
            self._suspended[index] = running, missing
            return False
        finally:
            transaction.in_batch = outer
        self._suspended.pop(index, None)
        while len(transaction.expected) > expected:  # it needs no more rows
            transaction.expected.popitem()
        return True

    async def _fetch_and_resume(self) -> None:
        transaction, failure = self._transaction, None
        served = list(self._suspended.items())[: None if transaction.may_batch else 1]
        missing = combined(lacked for _, (_, lacked) in served)
        missing.weight = 0  # its parts are already counted
        try:
            await fetch(missing)
        except SomaError as error:
            # It is unknown whose read has failed, so the items continue one after another. After
            # an outage that would only repeat the timeout, because the transaction is lost.
            transaction.batches = False
            if len(served) > 1 and not transaction.is_lost:
                return
            served, failure = served[:1], error
        for index, (running, _) in paced(served):
            self._resume(index, running, failure)
            if self._is_decided():
                return
