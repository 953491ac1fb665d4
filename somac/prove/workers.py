"""Runs independent proofs in forked processes, which inherit the translated program."""

from __future__ import annotations

import multiprocessing
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from multiprocessing.connection import Connection, wait
from typing import Any, TypeVar

from somart.core.base.system import IS_LINUX

from .limits import WORKERS

CRASHED = "the solver crashed"

T = TypeVar("T")
R = TypeVar("R")


def in_parallel(work: Callable[[T], R], tasks: Sequence[T], lost: R) -> Iterator[tuple[T, R]]:
    """Yield each task with its result as it ends, or with `lost` if its process dies."""
    # Forking is unsafe on other systems, and beside busy threads. The main one waits for a command.
    is_command = threading.current_thread() is not threading.main_thread()
    can_fork = IS_LINUX and threading.active_count() <= 1 + is_command
    width = min(len(tasks), WORKERS, len(os.sched_getaffinity(0))) if can_fork else 1
    if width < 2 or multiprocessing.current_process().daemon:
        yield from ((task, work(task)) for task in tasks)
        return

    def run(task: T, sender: Connection) -> None:
        sender.send(work(task))

    forks, waiting, running = multiprocessing.get_context("fork"), list(tasks), dict[Any, Any]()
    try:
        while waiting or running:
            while waiting and len(running) < width:
                receiver, sender = forks.Pipe(duplex=False)
                process = forks.Process(target=run, args=(waiting[0], sender), daemon=True)
                with sender:
                    process.start()
                running[receiver] = waiting.pop(0), process
            ready: Any = wait(list(running))[0]
            with ready:
                try:
                    result = ready.recv()
                except (EOFError, OSError):
                    result = lost
            task, process = running.pop(ready)
            process.join()
            yield task, result
    finally:
        for _, process in running.values():
            process.kill()
            process.join()
