"""Waits for a condition, so that no test has to guess how long something takes."""

import threading
import time

import trio

WAIT_SECONDS = 240
"""Only a failing test waits this long. It must suffice to compile the largest example on a machine
whose cores each run several tests."""


def wait_until(condition, what="the condition holds", seconds=WAIT_SECONDS, pause=None):
    """Return the first true result of `condition`, or fail after `seconds`.

    `what` describes the condition. If it is a function, it is called only on failure. Without a
    `pause`, the polls become rarer over time, since the awaited processes need the CPU themselves.
    """
    started = time.monotonic()
    while not (result := condition()):
        waited = time.monotonic() - started
        if waited >= seconds:
            description = what() if callable(what) else what
            raise AssertionError(f"timed out after {seconds} s: {description}")
        threading.Event().wait(pause or min(0.1, 0.02 + waited / 20))
    return result


async def until(condition, seconds=float("inf"), pause=0.01):
    """Let other tasks run until `condition` holds. The times are on trio's clock."""
    with trio.fail_after(seconds):
        while not condition():  # noqa: ASYNC110
            await trio.sleep(pause)
