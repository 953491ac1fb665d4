"""The clock of an event loop under a debugger, which leaves out the time spent at breakpoints.

All timeouts and leases of a node are measured on its event loop, so a stop triggers none of them.
Debuggers do not announce a stop. Instead, the loop wakes at every tick, and a longer gap is a stop.
"""

import sys
import time
from collections.abc import Callable
from traceback import walk_stack

import trio

_TICK_SECONDS = 0.02
_LONGEST_GAP_SECONDS = 2 * _TICK_SECONDS

_PROMPTS = {("pdb", "interaction"), ("pydevd", "do_wait_suspend")}
"""The modules and functions in which a stopped thread waits for its user."""


class DebuggerClock(trio.abc.Clock):
    """A monotonic clock that stands still while any thread is stopped."""

    def __init__(self, real_time: Callable[[], float] = time.monotonic) -> None:
        self._real_time = real_time
        self._now = self._read_at = self._checked_at = real_time()
        self._is_stopped = False

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        real_now = self._real_time()
        if real_now - self._checked_at >= _TICK_SECONDS:
            # The event loop keeps running if only the thread of a Python handler is stopped.
            self._is_stopped = _has_stopped_thread()
            self._checked_at = real_now
        if not self._is_stopped:
            self._now += min(real_now - self._read_at, _LONGEST_GAP_SECONDS)
        self._read_at = real_now
        return self._now

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return min(deadline - self.current_time(), _TICK_SECONDS)


def _has_stopped_thread() -> bool:
    return any(
        (frame.f_globals.get("__name__"), frame.f_code.co_name) in _PROMPTS
        for innermost in sys._current_frames().values()
        for frame, _ in walk_stack(innermost)
    )
