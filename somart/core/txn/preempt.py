"""The points at which a running handler can be preempted (design/execution.md).

Generated code has `if preempt.due: preempt.poll()` in each loop and each recursive handler, and so
do the builtins that are marked `polls`. A timer sets the flag, so a loop pays only for reading it.
It stays false in a process without a `TimeSlicer`, such as the simulator's. Code that walks a value
reaches the same test through `base/pacing.py`.
"""

import math
import os
import time
from _thread import start_new_thread
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from functools import cache
from itertools import chain
from queue import SimpleQueue
from typing import Any

from ..base import limits, pacing
from ..values import Value
from .transaction import CURRENT, Abandoned, Transaction

_ITEMS_PER_POLL = 64
_PAGE_LENGTH = 10_000

_MAY_POLL = ContextVar("somart_may_poll", default=True)
PAUSE: ContextVar[Callable[[], None] | None] = ContextVar("somart_pause", default=None)
"""Lets others run during long work outside a transaction, such as parsing a request."""

due = False


def poll() -> None:
    """Let the app pause, restart or stop the running handler."""
    if not _MAY_POLL.get():
        return
    transaction = CURRENT.get(None)
    if transaction is not None and _is_young_page(transaction):
        return  # the few polls of a page cost less than a timer does
    if transaction is not None and transaction.allowance is not None:
        if transaction.allowance.is_overdue:  # a rehearsal is not worth a pause
            raise Abandoned
    elif transaction is None or transaction.app.slicer is None:
        start_timer()
    else:
        transaction.app.slicer.poll(transaction)


def _poll_after_work() -> None:
    if (pause := PAUSE.get()) is not None and CURRENT.get(None) is None:
        pause()
    elif due:
        poll()


pacing.poll = _poll_after_work


def uninterrupted(builtin: Callable[..., Value]) -> Callable[..., Value]:
    """Return a builtin without its polls, for a store, which must not pause within an update."""

    def call(*args: Value) -> Value:
        token = _MAY_POLL.set(False)
        try:
            return builtin(*args)
        finally:
            _MAY_POLL.reset(token)

    return call


def _is_young_page(transaction: Transaction) -> bool:
    """Return whether straight-line code is running, and began less than a time slice ago."""
    snapshot = transaction.snapshot
    return snapshot is not None and time.perf_counter() - snapshot.began < limits.TIME_SLICE_SECONDS


def paced(items: Iterable[Value]) -> Iterable[Value]:
    """Return `items` for a loop without statements, such as a comprehension, polling on the way."""
    if due:
        poll()
    if type(items) is dict and len(items) <= _ITEMS_PER_POLL:
        return items
    if type(items) is not list:
        return _polling(items)
    if len(items) <= _ITEMS_PER_POLL:
        return items
    starts = _polling(range(0, len(items), _ITEMS_PER_POLL))
    return chain.from_iterable(items[start : start + _ITEMS_PER_POLL] for start in starts)


def pages(items: list[Value]) -> Iterator[tuple[int, list[Value]]]:
    """Yield a List in parts with their positions, for code that works on a whole part at once."""
    for start in _polling(range(0, len(items), _PAGE_LENGTH)):
        yield start, items[start : start + _PAGE_LENGTH]


def paced_sorted(
    items: list[Value], key: Callable[[Value], Any] | None = None, reverse: bool = False
) -> list[Value]:
    """Do what `sorted` does. One sort cannot pause, so a long List is sorted in parts."""
    if len(items) <= _PAGE_LENGTH:
        return sorted(items, key=key, reverse=reverse)
    if reverse:
        return paced_sorted(items[::-1], key)[::-1]  # equal items keep their order
    keys = items if key is None else list(map(key, paced(items)))
    key_at = keys.__getitem__
    runs = [sorted(range(start, start + len(page)), key=key_at) for start, page in pages(keys)]
    # A sample of the runs gives bounds, between which the runs together have about one page.
    step = math.isqrt(_PAGE_LENGTH)
    sample = sorted(key_at(at) for run in _polling(runs) for at in run[::step])
    merged: list[Value] = []
    for bound in _polling([*sample[step::step], None]):
        part = []
        for run in runs:
            end = len(run) if bound is None else bisect_right(run, bound, key=key_at)
            part += run[:end]
            del run[:end]
        merged += map(items.__getitem__, sorted(part, key=key_at))
    return merged


def _polling(items: Iterable[Value]) -> Iterator[Value]:
    for item in items:
        if due:
            poll()
        yield item


def start_timer() -> None:
    """Clear `due` for one time slice. Only polls renew the timer, so an idle node never wakes."""
    global due
    due = False
    try:
        _timer_requests(os.getpid()).put(None)  # a forked process has no thread yet
    except RuntimeError:  # without a thread, polling all the time is slow but correct
        due = True


@cache
def _timer_requests(_process: int) -> SimpleQueue[None]:
    """Start the timer's thread, and return the queue that wakes it."""
    requests: SimpleQueue[None] = SimpleQueue()
    start_new_thread(_expire, (requests,))
    return requests


def _expire(requests: SimpleQueue[None]) -> None:
    global due
    while True:
        requests.get()
        time.sleep(limits.TIME_SLICE_SECONDS)
        while not requests.empty():  # this expiry also serves the requests that came meanwhile
            requests.get()
        due = True
