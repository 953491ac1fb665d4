"""Runs independent work in forked processes, which inherit the translated program."""

from __future__ import annotations

import multiprocessing
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from multiprocessing.connection import Connection, wait
from typing import Generic, TypeVar

from somart.core.base.system import IS_LINUX

from .limits import WORKERS

CRASHED = "the solver crashed"

T = TypeVar("T")
R = TypeVar("R")

_LOST = (EOFError, OSError)
"""What the connection to a worker raises once that process has died."""


def in_parallel(work: Callable[[T], R], tasks: Sequence[T], lost: R) -> Iterator[tuple[T, R]]:
    """Yield each task with its result as it ends, or with `lost` if its process dies."""
    width = min(len(tasks), _usable_cores())
    if width < 2:
        yield from ((task, work(task)) for task in tasks)
        return
    waiting, idle, busy = list(range(len(tasks))), list[_Worker[R]](), dict[_Worker[R], int]()
    with ExitStack() as workers:
        while waiting or busy:
            while waiting and len(busy) < width:
                if not idle:
                    idle.append(workers.enter_context(closing(_Worker(lambda x: work(tasks[x])))))
                worker = idle.pop()
                busy[worker] = waiting.pop(0)
                worker.begin(busy[worker])
            ready = wait([worker.connection for worker in busy])
            worker, result = next(x for x in busy if x.connection in ready), lost
            with suppress(*_LOST):
                result = worker.result()
                idle.append(worker)
            yield tasks[busy.pop(worker)], result


@contextmanager
def in_background(work: Callable[[], R]) -> Iterator[Callable[[], R]]:
    """Begin the work on another core, and yield a function that returns its result.

    Without another core, or if that process dies, the function does the work itself.
    """
    if _usable_cores() < 2:
        yield work
        return

    def result() -> R:
        with suppress(*_LOST):
            return worker.result()
        return work()

    with closing(_Worker(lambda _: work())) as worker:
        worker.begin(0)
        yield result


def _usable_cores() -> int:
    # Forking is unsafe on other systems, and beside busy threads. The main one waits for a command.
    is_command = threading.current_thread() is not threading.main_thread()
    harmless = sum(getattr(thread, "is_fork_safe", False) for thread in threading.enumerate())
    can_fork = IS_LINUX and threading.active_count() <= 1 + is_command + harmless
    if not can_fork or multiprocessing.current_process().daemon:
        return 1
    return min(WORKERS, len(os.sched_getaffinity(0)))


class _Worker(Generic[R]):
    """A process that does one numbered task after another. A fork for each would cost more."""

    def __init__(self, work: Callable[[int], R]) -> None:
        self._work = work
        forks = multiprocessing.get_context("fork")
        self.connection, other_end = forks.Pipe()
        self._process = forks.Process(target=self._serve, args=(other_end,), daemon=True)
        with other_end:
            self._process.start()

    def _serve(self, parent: Connection) -> None:
        self.connection.close()  # so that this process ends if the parent is killed
        with suppress(KeyboardInterrupt, *_LOST):
            while True:
                parent.send(self._work(parent.recv()))

    def begin(self, number: int) -> None:
        with suppress(*_LOST):  # `result` reports that
            self.connection.send(number)

    def result(self) -> R:
        result: R = self.connection.recv()
        return result

    def close(self) -> None:
        self._process.kill()
        self._process.join()
        self.connection.close()
