"""How often handlers are called, how long that takes, and how it fails: the one place that counts.

The page, the metrics and `soma top` read what is here. All of it is bounded: a program has so many
handlers, a latency falls into one of a few buckets, and errors are grouped by where they arise.
"""

from __future__ import annotations

import math
import time
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import perf_counter
from typing import Any, NamedTuple

from ..base import limits
from ..base.log_escaping import printable
from ..errors import DEPOSED, FINAL, REQUIRE_FAILED, TOO_LARGE, SomaError
from ..model.error_location import locate
from ..model.program_spec import SourceMap
from .call_context import CallContext

BOUNDS = (
    *(0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05),
    *(0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0),
)
"""The upper ends of the buckets for latencies, in seconds; what takes longer is in one more."""

_SORTED_AT_ONCE = 512
_REFUSALS = frozenset({REQUIRE_FAILED, FINAL, TOO_LARGE})


def is_rejection(error: SomaError) -> bool:
    """Whether the program has said no to its caller, as it was written to: no fault of its own."""
    if error.status is not None:
        return error.status < 500
    return error.kind in _REFUSALS


class HandlerName(NamedTuple):
    """A handler by the path of its cell, or a timer by its title (`every 5000ms`)."""

    cell: str
    handler: str


class HandlerMetrics:
    """The calls of one handler since `since` (ms since the epoch). `refused` were answered with a
    refusal, `failed` with a fault; both are among `calls`."""

    __slots__ = ("_buckets", "_seconds", "failed", "ill", "last", "latencies", "refused", "since")

    def __init__(self, since: int) -> None:
        self.since = since
        self.last = 0.0
        """When the last one ended, by the monotonic clock (`time.perf_counter`)."""
        self.ill = False
        """Whether the last one has failed, or was refused."""
        self.refused = self.failed = 0
        self.latencies: list[float] = []
        """Those that have not been sorted into buckets yet: many at once take less time."""
        self._seconds = 0.0
        self._buckets = [0] * (len(BOUNDS) + 1)

    @property
    def calls(self) -> int:
        """How many there were."""
        return sum(self.buckets)

    @property
    def seconds(self) -> float:
        """The sum of their latencies."""
        self.sort()
        return self._seconds

    @property
    def buckets(self) -> list[int]:
        """How many latencies fell below each of `BOUNDS`, and not below the one before."""
        self.sort()
        return self._buckets

    def sort(self) -> None:
        """Puts all latencies into their buckets."""
        latencies = self.latencies
        if not latencies:
            return
        self._seconds += sum(latencies)
        latencies.sort()
        before = 0
        for index, bound in enumerate((*BOUNDS, math.inf)):
            below = bisect_right(latencies, bound, before)
            self._buckets[index] += below - before
            before = below
        latencies.clear()


class ErrorGroup:
    """Errors of one handler that arise at the same place: how many, when the first and the last one
    came (ms since the epoch), and what the last one said."""

    __slots__ = ("count", "first", "last", "message", "refusal")

    def __init__(self, first: int, refusal: bool) -> None:
        self.first = self.last = first
        self.count = 0
        self.message = ""
        self.refusal = refusal


class ErrorSite(NamedTuple):
    """Where errors arise: `at` is `app.cell:81`, empty for those of the runtime."""

    name: HandlerName
    at: str


class RecentMetrics(NamedTuple):
    """A handler in the last minutes: calls per second, the latencies (seconds) below which half and
    99 % of them stayed, and how many were refused or failed."""

    calls: int
    rate: float
    p50: float
    p99: float
    refused: int
    failed: int


class _MetricsSnapshot(NamedTuple):
    """What had been counted at a time."""

    at: float
    call_metrics: dict[HandlerName, tuple[int, int, int, list[int]]]


class CallMetrics:
    """Counts the calls of one app. `clock` gives ms since the epoch."""

    def __init__(self, clock: Callable[[], int], source_map: SourceMap) -> None:
        self._clock = clock
        self._source_map = source_map
        self.since = clock()
        self.handlers: dict[HandlerName, HandlerMetrics] = {}
        self.errors: dict[ErrorSite, ErrorGroup] = {}
        self._marks: deque[_MetricsSnapshot] = deque([_MetricsSnapshot(perf_counter(), {})])
        self._next_mark = self._marks[0].at + limits.MARK_SECONDS

    def count(self, cause: CallContext | None, error: SomaError | None = None) -> None:
        """A call has ended. What nobody has called is not counted."""
        if cause is None or cause.goes_on or (error is not None and error.kind == DEPOSED):
            return
        name: Any = (cause.cell, cause.handler)  # equal to a `Name`, and made sooner
        tally = self.handlers.get(name)
        if tally is None:
            tally = self.handlers[HandlerName(*name)] = HandlerMetrics(self._clock())
        tally.last = now = perf_counter()
        if now >= self._next_mark:
            self.mark()
        tally.latencies.append(now - cause.began)
        if len(tally.latencies) >= _SORTED_AT_ONCE:
            tally.sort()
        tally.ill = error is not None
        if error is not None:
            self._record_failure(HandlerName(*name), tally, error)

    @contextmanager
    def steps(self, cause: CallContext) -> Iterator[None]:
        """The rest of a call that is several transactions: it counts once, with all of them."""
        failure: SomaError | None = None
        cause.goes_on = True
        try:
            yield
        except SomaError as error:
            failure = error
            raise
        finally:
            cause.goes_on = False
            self.count(cause, failure)

    def _record_failure(self, name: HandlerName, tally: HandlerMetrics, error: SomaError) -> None:
        refusal = is_rejection(error)
        if refusal:
            tally.refused += 1
        else:
            tally.failed += 1
        at = locate(error, self._source_map)
        place = ErrorSite(name, "" if at is None else f"{at.file}:{at.line}")
        now = self._clock()
        found = self.errors.pop(place, None) or ErrorGroup(now, refusal)
        if len(self.errors) >= limits.ERRORS_KEPT:
            del self.errors[next(iter(self.errors))]  # the one that has been quiet for longest
        self.errors[place] = found
        found.count += 1
        found.last = now
        found.message = printable(str(error))[: limits.ERROR_SHOWN]

    def mark(self) -> None:
        """Remembers the numbers of now, for `recent`. To be called now and then, in silence too."""
        now = perf_counter()
        if now < self._next_mark:
            return
        self._next_mark = now + limits.MARK_SECONDS
        counted = {
            n: (t.calls, t.refused, t.failed, t.buckets[:]) for n, t in self.handlers.items()
        }
        self._marks.append(_MetricsSnapshot(now, counted))
        while len(self._marks) > 1 and now - self._marks[1].at >= limits.RECENT_SECONDS:
            self._marks.popleft()

    def recent(self) -> dict[HandlerName, RecentMetrics]:
        """Every handler in the last minutes, as far as marks reach."""
        self.mark()
        before = self._marks[0]
        seconds = max(perf_counter() - before.at, 1.0)
        found = {}
        for name, tally in self.handlers.items():
            old = before.call_metrics.get(name, (0, 0, 0, [0] * len(tally.buckets)))
            buckets = [now - then for now, then in zip(tally.buckets, old[3], strict=True)]
            calls = tally.calls - old[0]
            found[name] = RecentMetrics(
                calls,
                calls / seconds,
                quantile(buckets, 0.5),
                quantile(buckets, 0.99),
                tally.refused - old[1],
                tally.failed - old[2],
            )
        return found


def quantile(buckets: list[int], share: float) -> float:
    """The latency (seconds) below which that share of the calls stayed, as exactly as buckets tell;
    0 without any call."""
    wanted = share * sum(buckets)
    if not wanted:
        return 0.0
    low = 0.0
    for high, count in zip(BOUNDS, buckets, strict=False):
        if count >= wanted:
            return low + (high - low) * wanted / count
        wanted -= count
        low = high
    return low


def to_wall(at: float) -> int:
    """A time of the monotonic clock as ms since the epoch."""
    return round((time.time() - (perf_counter() - at)) * 1000)
