"""The due times of an `every` block that a leader runs, on Raft and on PostgreSQL alike.

They are multiples of the interval since the Unix epoch, so all leaders agree on them. A new leader
catches up on those missed in the last `CATCH_UP_MS`, and always on the latest one.
"""

from collections.abc import Callable

from ..base import limits
from .timers import Tick, TimerDecision
lazy from ..model.program_spec import TimerInfo

CATCH_UP_MS = 60_000
"""How far back a new leader catches up on missed ticks. The latest one is always run."""

NOTICEABLE_SKEW_MS = 5_000
"""How far the clock must be behind a served due time before the pause is reported."""


def next_due(last: int, now: int, timer: TimerInfo) -> int:
    """Return the next due time to run after `last`, as a Unix time in ms."""
    due = timer.due_after(last)
    if due <= now - CATCH_UP_MS:
        due = min(timer.latest_due(now), timer.due_after(now - CATCH_UP_MS))
    return due


def recheck_delay(timer: TimerInfo) -> int:
    """Return the ms after which a block is judged again while its next due time is unknown."""
    return min(limits.TIMER_RETRY_MS, timer.milliseconds or limits.TIMER_RETRY_MS)


def decide_every(
    timer: TimerInfo, last: int, now: int, tick_at: Callable[[int], Tick]
) -> TimerDecision:
    """Return the leader's decision about a block that has served the due time `last`, or 0."""
    if not last:  # anchor a new schedule, so that any leader runs all later due times
        return TimerDecision(run=False, tick=tick_at(now), then=recheck_delay(timer))
    due = next_due(last, now, timer)
    if due > now:
        wait = min(due - now, limits.CLOCK_LOOK_MS)
        behind_ms = last - now if last - now > NOTICEABLE_SKEW_MS else 0
        return TimerDecision(run=False, then=wait, clock_behind_ms=behind_ms)
    following = min(max(0, timer.due_after(due) - now), limits.CLOCK_LOOK_MS)
    return TimerDecision(run=True, tick=tick_at(due), then=following)
