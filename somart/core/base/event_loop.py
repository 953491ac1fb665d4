"""Cooperation between CPU-bound work and the other tasks of the event loop."""

from time import process_time

import trio

_QUIET_TURNS = 8
"""trio runs a turn's tasks in random order, so one turn hides a busy task half of the time."""


async def let_others_run(seconds: float) -> None:
    """Yield until no other task is runnable, but for at most `seconds` of CPU time."""
    end, quiet = process_time() + seconds, 0
    await trio.lowlevel.checkpoint()
    await trio.lowlevel.checkpoint()  # I/O that the first has found ready
    while quiet < _QUIET_TURNS and process_time() < end:
        quiet = 0 if trio.lowlevel.current_statistics().tasks_runnable else quiet + 1
        await trio.lowlevel.checkpoint()
