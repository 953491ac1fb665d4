"""Waits for the data of several reads at once."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Any

lazy import trio

from ..base import limits
from ..errors import SomaError

Source = Callable[[list[Any]], Awaitable[None]]


class NotFetched(BaseException):
    """A read needs data from elsewhere. It succeeds when it is repeated after `await fetch()`.

    `fetch` raises SomaError if the data cannot be obtained, or NotFetched to restart the handler.
    This is not an `Exception`, so that no error handling between the read and the code that waits
    can swallow it. `weight` is its share of `limits.READ_BATCH_ITEMS`.
    """

    weight = limits.RANGE_READ_WEIGHT
    round_trips = 1
    """0 if it only waits for another call of this node."""

    def __init__(self, fetch: Callable[[], Awaitable[None]]) -> None:
        self.fetch = fetch


class Missing(NotFetched):
    """A read lacks `items`, which `source` can fetch together with those of other reads."""

    def __init__(self, source: Source, items: list[Any], weight: int = 1) -> None:
        self.weight = weight
        self.fetch = partial(source, items)
        self.source = source
        self.items = items


class RunAbandoned(NotFetched):
    """Raised by a fetch to end the call with `error`, without any effect."""

    def __init__(self, error: Exception) -> None:
        self.error = error
        self.fetch = self._raise

    async def _raise(self) -> None:
        raise self


def combined(missing: Iterable[NotFetched]) -> NotFetched:
    """Return one exception for several, whose fetch takes one round trip to each database."""
    parts = [one.with_traceback(None) for one in missing]
    return Missing(fetch_all, parts, sum(one.weight for one in parts))


def gather[T](reads: Iterable[Callable[[], T]]) -> list[T]:
    """Return the results of independent reads, or raise one NotFetched for all that they lack."""
    results, missing = [], []
    for read in reads:
        try:
            results.append(read())
        except NotFetched as absent:
            missing.append(absent)
    if missing:
        raise combined(missing)
    return results


def _by_source(missing: Sequence[NotFetched]) -> list[NotFetched]:
    """Merge the exceptions that have the same source, and drop the repeats of others."""
    items: dict[Source, list[Any]] = {}
    todo, others = list(missing), dict[object, NotFetched]()
    for one in todo:
        if not isinstance(one, Missing):
            call = one.fetch
            others[(call.func, call.args) if isinstance(call, partial) else call] = one
        elif one.source is fetch_all:
            todo += one.items
        else:
            items.setdefault(one.source, []).extend(one.items)
    return [*others.values(), *(Missing(*one) for one in items.items())]


async def fetch_all(missing: Sequence[NotFetched]) -> None:
    """Run the fetches concurrently, and then raise the first failure, if any."""
    missing = _by_source(missing)
    if len(missing) == 1:
        await missing[0].fetch()
        return
    failures: list[BaseException] = []
    waiting = iter(missing)

    async def work() -> None:
        try:
            for one in waiting:
                await one.fetch()
        except (SomaError, NotFetched) as failure:
            failures.append(failure)

    async with trio.open_nursery() as nursery:
        for _ in missing[: limits.READ_BATCH_ITEMS // limits.RANGE_READ_WEIGHT]:
            nursery.start_soon(work)
    if failures:
        raise failures[0]
