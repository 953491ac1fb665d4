"""The threads on which handlers run: how deep their stacks are, also under `ulimit`.

A Soma activation is a Python frame, at times with C frames between (a lambda inside `map`).
"""

from __future__ import annotations

import resource
import threading
from contextlib import suppress

STACK_BYTES = 512 * 1024 * 1024
"""Address space, not memory: only what a deep recursion touches is ever used."""
RECURSION_LIMIT = 220_000
"""Frames that such a stack holds."""
_SHARE = 16
"""Where `ulimit` bounds the address space, the stack takes one part in so many."""
_M_ARENA_MAX = -8
"""The option of `mallopt` for the number of heaps."""


def stack_bytes() -> int:
    """The size of the stack on which handlers run."""
    bounds = (resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_AS, resource.RLIMIT_DATA))
    shares = [bound // _SHARE >> 20 << 20 for bound in bounds if bound != resource.RLIM_INFINITY]
    return min([STACK_BYTES, *shares])


def recursion_limit() -> int:
    """The frames that this stack holds."""
    return RECURSION_LIMIT * stack_bytes() // STACK_BYTES


def start_deep(thread: threading.Thread) -> None:
    """Starts it with such a stack."""
    if resource.getrlimit(resource.RLIMIT_AS)[0] != resource.RLIM_INFINITY:
        _share_one_heap()
    before = threading.stack_size(stack_bytes())
    try:
        thread.start()
    finally:
        threading.stack_size(before)


def _share_one_heap() -> None:
    """Else glibc reserves 64 MiB of address space for each thread, and hardly uses them."""
    with suppress(ImportError, OSError, AttributeError):  # other libraries do not
        import ctypes

        ctypes.CDLL(None).mallopt(_M_ARENA_MAX, 1)
