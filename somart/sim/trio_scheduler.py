"""Runs trio deterministically, on the simulation's clock.

Handlers that wait are trio tasks, and trio deliberately shuffles runnable tasks. A simulation seeds
the shuffle through the switch that trio provides for Hypothesis. Only the simulator uses that
switch.
"""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from math import inf
from typing import Any

import trio
from trio._core import _run as _scheduler
from trio.testing import wait_all_tasks_blocked

from ..core.std.numbers.randomness import generator as handlers
from .virtual_time import SimulatedWorld


class WorldClock(trio.abc.Clock):
    """A trio clock that reports virtual time in seconds."""

    def __init__(self, world: SimulatedWorld) -> None:
        self._world = world

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        return self._world.now / 1000

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return 0 if deadline <= self.current_time() else inf


@contextmanager
def deterministic_scheduling(seed: int) -> Iterator[None]:
    """Seed trio's scheduler, the `random` builtin and `evict(random)` within the block."""
    scheduler: Any = _scheduler
    generators: list[Any] = [scheduler._r, handlers, random]
    before = scheduler._ALLOW_DETERMINISTIC_SCHEDULING
    states = [generator.getstate() for generator in generators]
    scheduler._ALLOW_DETERMINISTIC_SCHEDULING = True
    for generator in generators:
        generator.seed(seed)
    try:
        yield
    finally:
        scheduler._ALLOW_DETERMINISTIC_SCHEDULING = before
        for generator, state in zip(generators, states, strict=True):
            generator.setstate(state)


async def settle() -> float:
    """Run all other tasks until they block. Return the virtual seconds until the next deadline."""
    now = trio.lowlevel.current_statistics()
    if now.tasks_runnable or now.run_sync_soon_queue_size or now.seconds_to_next_deadline <= 0:
        await wait_all_tasks_blocked()
        now = trio.lowlevel.current_statistics()
    return now.seconds_to_next_deadline
