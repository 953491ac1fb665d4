"""Tuning of the cyclic garbage collector for servers.

Most of a node's objects (program, tables, log) are long-lived, and those of a request are freed by
reference counting. With Python's default thresholds the collector still scans everything every few
thousand requests, which pauses the node for tens of milliseconds and frees nothing.
"""

import gc
from collections.abc import Iterator
from contextlib import contextmanager

from . import limits


def collect_young() -> None:
    """Collect the young generations, for callers that free as many objects as they allocate.

    Python collects only once allocations exceed deallocations, which for such callers would happen
    late and then take long.
    """
    if gc.isenabled():
        gc.collect(1)


@contextmanager
def tuned_gc() -> Iterator[None]:
    """Freeze the existing objects and make collections rare while the server runs."""
    before = gc.get_threshold()
    gc.collect()
    gc.freeze()
    gc.set_threshold(*limits.COLLECT_AFTER)
    try:
        yield
    finally:
        gc.set_threshold(*before)
        gc.unfreeze()
