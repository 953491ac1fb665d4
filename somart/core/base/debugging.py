"""Which of Python's tools watch this process. Only the `soma` command sets these flags."""

lazy from trio.abc import Clock

lazy from .debugger_clock import DebuggerClock

has_debugger = False
has_profiler = False
has_tracer = False
"""Whether a tool such as coverage.py records the executed lines."""


def has_tool() -> bool:
    """Return whether any tool needs the lines of `.cell` files."""
    return has_debugger or has_profiler or has_tracer


def event_loop_clock() -> Clock | None:
    """Return the clock for an event loop that runs handlers, or None for trio's own."""
    if not has_debugger:
        return None
    return DebuggerClock()
