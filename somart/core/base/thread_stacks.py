"""Stack sizes of the threads that run handlers, taking `ulimit` into account.

A Soma call is one Python frame, sometimes with C frames in between (a lambda inside `map`).
"""

import threading
from contextlib import suppress
lazy import ctypes

from . import system

STACK_BYTES = 512 * 1024 * 1024
"""This is address space, not memory: only the pages that a deep recursion touches are used."""
RECURSION_LIMIT = 220_000
"""Frames that fit in a stack of `STACK_BYTES`."""
_SHARE = 16
"""If `ulimit` bounds the address space, the stack takes one part in this many."""
_M_ARENA_MAX = -8
"""The `mallopt` parameter for the maximum number of arenas."""


def stack_bytes() -> int:
    """Return the stack size for threads that run handlers."""
    bounds = map(system.soft_limit, ("AS", "DATA"))
    shares = [bound // _SHARE >> 20 << 20 for bound in bounds if bound is not None]
    return min([STACK_BYTES, system.LARGEST_STACK, *shares])


def recursion_limit() -> int:
    """Return the number of frames that fit in a stack of `stack_bytes()`."""
    return RECURSION_LIMIT * stack_bytes() // STACK_BYTES


def start_deep(thread: threading.Thread) -> None:
    """Start `thread` with a stack of `stack_bytes()`."""
    if system.soft_limit("AS") is not None:
        _share_one_heap()
    before = threading.stack_size(stack_bytes())
    try:
        thread.start()
    finally:
        threading.stack_size(before)


def _share_one_heap() -> None:
    """Stop glibc from reserving 64 MiB of mostly unused address space for each thread."""
    with suppress(ImportError, OSError, AttributeError):  # only glibc needs this
        ctypes.CDLL(None).mallopt(_M_ARENA_MAX, 1)
