"""Runs independent work in forked processes, which inherit the translated program."""

import multiprocessing
import os
import threading
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from multiprocessing.connection import Connection, wait
from pickle import PicklingError
from typing import Any, Concatenate

from somart.core.base.system import IS_LINUX

from ..limits import WORKERS

CRASHED = "the solver crashed"


_Call = tuple[Callable[..., Any], tuple[object, ...]]
_LOST = (EOFError, OSError)
"""What the connection to a worker raises once that process has died."""


def in_parallel[T, R](work: Callable[[T], R], tasks: Sequence[T], lost: R) -> Iterator[tuple[T, R]]:
    """Yield each task with its result as it ends, or with `lost` if its process dies."""
    width = min(len(tasks), _usable_cores())
    if width < 2:
        yield from ((task, work(task)) for task in tasks)
        return
    waiting = list(range(len(tasks)))
    idle: list[_Worker[int, R]] = []
    busy: dict[_Worker[int, R], int] = {}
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
def in_background[T](subject: T, may_fork: bool = True) -> Iterator[Background[T]]:
    """Give a copy of an object to a process on another core, for as long as the block runs."""
    if not may_fork or _usable_cores() < 2:
        yield Background(subject, None)
        return

    def apply(call: _Call) -> object:
        function, args = call
        return function(subject, *args)

    with closing(_Worker(apply)) as worker:
        yield Background(subject, worker)


class Background[T]:
    """Applies functions to an object in the order of their submission, if possible elsewhere.

    Without a worker, or if that dies, they run in this process when a result is needed.
    """

    def __init__(self, subject: T, worker: _Worker[Any, Any] | None) -> None:
        self._subject, self._worker = subject, worker
        self._calls: list[_Call] = []
        self._results: list[Any] = []

    @property
    def is_forked(self) -> bool:
        return self._worker is not None

    def submit[**P, R](
        self, function: Callable[Concatenate[T, P], R], *args: P.args, **_: P.kwargs
    ) -> Callable[[], R]:
        """Begin a call with positional arguments, and return a function that waits for it."""
        self._calls.append((function, args))
        if self._worker is not None:
            self._worker.begin(self._calls[-1])
        return partial(self._result, len(self._calls) - 1)

    def _result(self, index: int) -> Any:
        while len(self._results) <= index:
            if self._worker is None:
                function, args = self._calls[len(self._results)]
                self._results.append(function(self._subject, *args))
                continue
            try:
                self._results.append(self._worker.result())
            except _LOST:  # The object here has yet to see the earlier calls.
                self._worker, self._results = None, []
        return self._results[index]


def _usable_cores() -> int:
    # Forking is unsafe on other systems, and beside busy threads. The main one waits for a command.
    is_command = threading.current_thread() is not threading.main_thread()
    harmless = sum(getattr(thread, "is_fork_safe", False) for thread in threading.enumerate())
    can_fork = IS_LINUX and threading.active_count() <= 1 + is_command + harmless
    if not can_fork or multiprocessing.current_process().daemon:
        return 1
    return min(WORKERS, len(os.sched_getaffinity(0)))


class _Worker[T, R]:
    """A process that does one task after another. A fork for each would cost more."""

    def __init__(self, work: Callable[[T], R]) -> None:
        self._work = work
        forks = multiprocessing.get_context("fork")
        self.connection, other_end = forks.Pipe()
        self._process = forks.Process(target=self._serve, args=(other_end,), daemon=True)
        # Python warns of any other thread, but `_usable_cores` has found them all to be harmless.
        with other_end, warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            self._process.start()

    def _serve(self, parent: Connection) -> None:
        self.connection.close()  # so that this process ends if the parent is killed
        # The parent learns of each of these from the closed connection, and gets no result.
        with suppress(KeyboardInterrupt, PicklingError, *_LOST):
            while True:
                parent.send(self._work(parent.recv()))

    def begin(self, task: T) -> None:
        with suppress(*_LOST):  # `result` reports that
            self.connection.send(task)

    def result(self) -> R:
        result: R = self.connection.recv()
        return result

    def close(self) -> None:
        self._process.kill()
        self._process.join()
        self.connection.close()
