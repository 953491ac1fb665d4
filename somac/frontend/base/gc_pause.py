"""Pauses the garbage collector during work that allocates many objects and frees few."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager

_MANY_OBJECTS = 10_000
_has_frozen_objects = False
"""Whether other code has frozen objects, which must stay frozen. Counting them visits each."""


@contextmanager
def gc_paused() -> Iterator[None]:
    """Disable cyclic garbage collection, which takes a third of the time if all objects survive."""
    collects = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collects:
            _promote_survivors()
            gc.enable()


def _promote_survivors() -> None:
    """Move many new objects to the oldest generation, or the next allocation traverses them all."""
    global _has_frozen_objects
    if _has_frozen_objects or gc.get_count()[0] <= _MANY_OBJECTS:
        return
    _has_frozen_objects = gc.get_freeze_count() > 0
    if not _has_frozen_objects:
        gc.freeze()
        gc.unfreeze()
