"""Call counts, latencies, reads and errors for each handler. Calls are counted only here.

The dashboard, the metrics endpoint and `soma top` read this data. Its size is bounded: the set of
handlers is fixed, latencies go into a few buckets, and errors are grouped by source location.
"""

import math
import time
from bisect import bisect_right
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import perf_counter
from typing import Any, NamedTuple

from ...base import limits
from ...base.log_escaping import printable
from ...base.secret_text import mask_text
from ...base.url_credentials import without_url_paths
from ...context.call_context import LATER, CallContext
from ...context.job_context import ATTEMPT
from ...errors import (
    DEPOSED,
    FINAL,
    REQUIRE_FAILED,
    TOO_LARGE,
    BrokenRule,
    SomaError,
    without_database,
)
from ...model.error_location import callers, locate, variables
from ...model.program_spec import SourceMap
from ...model.step_labels import labelled
from ...storage.rows import slot_of
from ...values.masking import secrets_in
from .failure_reports import report_failure

BOUNDS = (
    *(0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05),
    *(0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0),
)
"""The upper bounds of the latency buckets, in seconds. A final bucket holds the rest."""

_SORTED_AT_ONCE = 512
_REFUSALS = frozenset({REQUIRE_FAILED, FINAL, TOO_LARGE})


def is_rejection(error: SomaError) -> bool:
    """Return whether the program deliberately rejected the call, as opposed to failing."""
    if error.status is not None:
        return error.status < 500
    return error.kind in _REFUSALS


class HandlerName(NamedTuple):
    """A cell's path and the name of a handler or the title of a timer (`every 5000ms`)."""

    cell: str
    handler: str


class HandlerMetrics:
    """The metrics of one handler's calls since `since` (Unix milliseconds).

    `refused` counts rejections and `failed` counts failures. `calls` includes both.
    """

    __slots__ = (
        "_buckets",
        "_seconds",
        "earlier_success",
        "failed",
        "ill",
        "last",
        "last_failure",
        "latencies",
        "refused",
        "round_trips",
        "rows_read",
        "since",
    )

    def __init__(self, since: int) -> None:
        self.since = since
        self.last = 0.0
        """The time when the last call ended, by `time.perf_counter`."""
        self.last_failure = self.earlier_success = 0.0
        """Likewise for the last call that failed or was rejected, and the success before it."""
        self.ill = False
        """Whether the last call failed or was rejected."""
        self.refused = self.failed = self.rows_read = self.round_trips = 0
        self.latencies: list[float] = []
        """Latencies that are not yet in buckets. Sorting them in batches is faster."""
        self._seconds = 0.0
        self._buckets = [0] * (len(BOUNDS) + 1)

    @property
    def last_success(self) -> float:
        """The time when the last successful call ended, or 0."""
        return self.earlier_success if self.ill else self.last

    @property
    def calls(self) -> int:
        """The number of calls."""
        return sum(self.buckets)

    @property
    def seconds(self) -> float:
        """The sum of all latencies."""
        self.sort()
        return self._seconds

    @property
    def buckets(self) -> list[int]:
        """The number of latencies in each bucket of `BOUNDS`, not cumulative."""
        self.sort()
        return self._buckets

    def sort(self) -> None:
        """Move the pending latencies into their buckets."""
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
    """The errors of one handler at one source location.

    `first` and `last` are in Unix milliseconds. `message` and `callers` are the latest error's.
    """

    __slots__ = ("callers", "count", "first", "is_job", "is_rejection", "last", "message")

    def __init__(self, first: int, is_rejection: bool) -> None:
        self.first = self.last = first
        self.count = 0
        self.message = ""
        self.callers: tuple[str, ...] = ()
        self.is_rejection = is_rejection
        self.is_job = False


class ErrorSite(NamedTuple):
    """A handler and a location such as `app.cell:81`, which is empty for runtime errors."""

    name: HandlerName
    at: str


class RecentMetrics(NamedTuple):
    """A handler's metrics over the last minutes. `rate` is per second, latencies are in seconds."""

    calls: int
    rate: float
    p50: float
    p99: float
    refused: int
    failed: int
    rows_read: int
    round_trips: int


class _MetricsSnapshot(NamedTuple):
    """The cumulative counts at one point in time."""

    at: float
    call_metrics: dict[HandlerName, tuple[int, int, int, list[int], int, int]]


class CallMetrics:
    """Counts the calls of one app. `clock` returns Unix milliseconds."""

    def __init__(self, clock: Callable[[], int], source_map: SourceMap) -> None:
        self._clock = clock
        self._source_map = source_map
        self.since = clock()
        self.handlers: dict[HandlerName, HandlerMetrics] = {}
        self.errors: dict[ErrorSite, ErrorGroup] = {}
        self.reruns: Counter[HandlerName] = Counter()
        self.conflicts: Counter[tuple[HandlerName, str]] = Counter()
        """The number of conflicts by handler and table. The table is empty if it is unknown."""
        self.violations: Counter[tuple[HandlerName, BrokenRule]] = Counter()
        """The number of calls that each rule has rejected."""
        self.log: Callable[[str], None] = lambda _line: None
        """Receives a line for each call that a rule has rejected."""
        self._shedding: ErrorGroup | None = None
        self._marks: deque[_MetricsSnapshot] = deque([_MetricsSnapshot(perf_counter(), {})])
        self._next_mark = self._marks[0].at + limits.MARK_SECONDS

    def count(self, cause: CallContext | None, error: SomaError | None = None) -> None:
        """Count a finished call. The runtime's own work, which has no `cause`, is not counted."""
        if cause is None or cause.in_batches or (error is not None and error.kind == DEPOSED):
            return
        name: Any = (cause.cell, cause.handler)  # equal to a `HandlerName`, but cheaper
        tally = self.handlers.get(name)
        if tally is None:
            tally = self.handlers[HandlerName(*name)] = HandlerMetrics(self._clock())
        now = perf_counter()
        if error is not None:
            tally.earlier_success, tally.last_failure = tally.last_success, now
        tally.last = now
        if now >= self._next_mark:
            self.mark()
        tally.latencies.append(now - cause.began)
        if len(tally.latencies) >= _SORTED_AT_ONCE:
            tally.sort()
        tally.rows_read += cause.rows_read
        tally.round_trips += cause.round_trips
        tally.ill = error is not None
        if error is not None:
            if cause.has_secrets:  # every call's final error passes here, also that of an `each`
                error.conceal()
            self._record_failure(cause, tally, error)

    def recount(self, cause: CallContext, error: SomaError) -> None:
        """Count the call that has just ended as failed after all, because of what it returned."""
        if (tally := self.handlers.get(HandlerName(cause.cell, cause.handler))) is not None:
            tally.ill = True
            self._record_failure(cause, tally, error)

    def count_shed_call(self) -> None:
        """Count a call that was rejected because the node is overloaded."""
        now = self._clock()
        self._shedding = self.recent_shedding() or ErrorGroup(now, is_rejection=True)
        self._shedding.count += 1
        self._shedding.last = now

    def recent_shedding(self) -> ErrorGroup | None:
        """Return the calls that the current overload has rejected, or None without an overload."""
        shedding = self._shedding
        is_recent = shedding and self._clock() - shedding.last <= limits.SHEDDING_SHOWN_MS
        return shedding if is_recent else None

    def count_rerun(self, cause: CallContext | None, table: str | None = None) -> None:
        """Count a run that must be repeated: for a conflict on `table`, or to fetch remote data."""
        if cause is not None:
            name = HandlerName(cause.cell, cause.handler)
            self.reruns[name] += 1
            if table is not None:
                self.conflicts[name, "" if table.startswith("#") else slot_of(table)] += 1

    @contextmanager
    def steps(self, cause: CallContext) -> Iterator[None]:
        """Count a call that spans several transactions once, when the block ends."""
        failure: SomaError | None = None
        cause.in_batches = True
        try:
            yield
        except SomaError as error:
            failure = error
            raise
        finally:
            cause.in_batches = False
            self.count(cause, failure)

    def _record_failure(self, cause: CallContext, tally: HandlerMetrics, error: SomaError) -> None:
        name, rejection = HandlerName(cause.cell, cause.handler), is_rejection(error)
        if not error.secrets:
            error.secrets = secrets_in(variables(error, self._source_map), cause.has_secrets)
        if not rejection:  # the message of a rejection is the program's response
            error.mask()
        if (attempt := ATTEMPT.get()) is not None and attempt.endpoint_failed:
            rejection = True
            tally.ill = False
        bug = self._count_violation(name, error)
        rejection = rejection and not bug
        if rejection:
            tally.refused += 1
        else:
            tally.failed += 1
        at = locate(error, self._source_map)
        site = ErrorSite(name, "" if at is None else f"{at.file}:{at.line}")
        now = self._clock()
        group = self.errors.pop(site, None) or ErrorGroup(now, rejection)
        if len(self.errors) >= limits.ERROR_GROUPS:
            del self.errors[next(iter(self.errors))]  # the least recently seen
        self.errors[site] = group
        group.count += 1
        group.last = now
        group.is_job = cause.by == LATER
        # Without source text, which may hold secrets and would enlarge every node's report.
        chain = () if rejection else callers(error, self._source_map)
        group.callers = tuple(line.partition(": ")[0] for line in chain)
        message = bug or without_database(error.required_reason) or error.public_message
        if error.detail and not error.is_concealed:
            message += f": {error.detail}"
        message = mask_text(message, error.secrets)
        group.message = printable(without_url_paths(message))[: limits.ERROR_SHOWN]

    def _count_violation(self, name: HandlerName, error: SomaError) -> str:
        """Count and log a rejection by a rule. Return its description if it is a bug."""
        if (rule := error.broken_rule) is None:
            return ""
        self.violations[name, rule] += 1
        subject = f"{name.cell}.{name.handler}"
        if not rule.is_bug:
            self.log(printable(f"{labelled(subject)}: rejected by {rule.title}"))
            return ""
        bug = f"bug: it would have violated {rule.title}, and was rolled back"
        self.log(printable(f"error: {labelled(subject)}: {bug}"))
        report_failure(error, self._source_map, subject, rule=rule.title)
        return bug

    def mark(self) -> None:
        """Take a snapshot for `recent`, if one is due. Call this periodically, even when idle."""
        now = perf_counter()
        if now < self._next_mark:
            return
        self._next_mark = now + limits.MARK_SECONDS
        counted = {
            n: (t.calls, t.refused, t.failed, t.buckets[:], t.rows_read, t.round_trips)
            for n, t in self.handlers.items()
        }
        self._marks.append(_MetricsSnapshot(now, counted))
        while len(self._marks) > 1 and now - self._marks[1].at >= limits.RECENT_SECONDS:
            self._marks.popleft()

    def recent(self) -> dict[HandlerName, RecentMetrics]:
        """Return each handler's metrics since the oldest snapshot, a few minutes ago."""
        self.mark()
        before = self._marks[0]
        seconds = max(perf_counter() - before.at, 1.0)
        found = {}
        for name, tally in self.handlers.items():
            old = before.call_metrics.get(name, (0, 0, 0, [0] * len(tally.buckets), 0, 0))
            buckets = [now - then for now, then in zip(tally.buckets, old[3], strict=True)]
            calls = tally.calls - old[0]
            found[name] = RecentMetrics(
                calls,
                calls / seconds,
                quantile(buckets, 0.5),
                quantile(buckets, 0.99),
                tally.refused - old[1],
                tally.failed - old[2],
                tally.rows_read - old[4],
                tally.round_trips - old[5],
            )
        return found


def quantile(buckets: list[int], share: float) -> float:
    """Estimate the latency quantile `share` in seconds from buckets. Return 0 if they are empty."""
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
    """Convert a `perf_counter` time to Unix milliseconds."""
    return round((time.time() - (perf_counter() - at)) * 1000)
