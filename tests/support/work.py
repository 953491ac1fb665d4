"""Measures the cost of code in a way that does not depend on the load of the machine."""

import signal
import sys
from contextlib import contextmanager


def executed_lines(call):
    """Return how many lines of Python `call` executes. Each pass through a loop counts."""
    count = 0

    def trace(_frame, event, _argument):
        nonlocal count
        count += event == "line"
        return trace

    outer = sys.gettrace()
    sys.settrace(trace)
    try:
        call()
    finally:
        sys.settrace(outer)
    return count


@contextmanager
def hang_guard(cpu_seconds):
    """Interrupt a block that does not end, for work that has no lines, as in a regular expression.

    Choose an input for which the right code takes milliseconds and the wrong code hours.
    """

    def interrupt(*_):
        raise TimeoutError(f"no result after {cpu_seconds} CPU seconds")

    previous = signal.signal(signal.SIGPROF, interrupt)
    signal.setitimer(signal.ITIMER_PROF, cpu_seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, previous)
