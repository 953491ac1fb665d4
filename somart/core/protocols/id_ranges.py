"""The ranges of `next_id` in a cluster and after a restore (design/replicas.md)."""

import re
from collections.abc import Iterator
from random import Random

from ..values import Value

TABLE = "ids"
"""The system table that holds the allocation state."""

REGION_FIRST = 1 << 40
"""Ids below this are handed out in order by the allocator (the frontier). Ids from here on are
divided into regions, one per node.
"""
LAST_ID = (1 << 53) - 1
"""The largest id that JSON parsers using floating point can distinguish from its successor."""
RESTORED_FIRST, RESTORED_LAST = 1 << 42, (1 << 51) - 1
"""The range in which the frontier continues after a restore. No region overlaps it."""
_RESTORED_SINCE_MS = 1_735_689_600_000
_RESTORED_PER_MS = 1 << 10
"""The ids reserved for each millisecond from 2025 on, which lasts until 2094."""
_RESTORED_GAP = 1 << 32
_RESTORED_REGION = 1 << 50
Span = tuple[int, int]
"""The first and last id of a block."""
_ID = re.compile(r"(?:\D*|.*[/:])([0-9]{1,16})")


def is_frontier_id(number: int) -> bool:
    """Return whether an id comes from the allocator's frontier rather than from a region."""
    return number < REGION_FIRST or RESTORED_FIRST <= number <= RESTORED_LAST


def last_frontier_id(frontier: int) -> int:
    """Return the last id of the range that `frontier` is in."""
    return RESTORED_LAST if frontier >= RESTORED_FIRST else REGION_FIRST - 1


def first_id_after_restore(now: int, highest: int, rng: Random) -> int:
    """Return the next id of a counter that was at `highest` in a backup; `now` is Unix time in ms.

    The result is above all ids issued since, even across earlier restores, provided that the clock
    is correct and fewer than a million ids were issued per second (design/replicas.md).
    """
    first = RESTORED_FIRST + max(0, now - _RESTORED_SINCE_MS) * _RESTORED_PER_MS
    if now < _RESTORED_SINCE_MS or (is_frontier_id(highest) and highest >= first):
        floor = max(first, highest if is_frontier_id(highest) else 0)  # the clock is behind
        return floor + _RESTORED_GAP + rng.randrange(_RESTORED_GAP << 4)
    return first


def region_after_restore(rng: Random) -> Span:
    """Return the id range that a restored cluster divides into regions.

    A newly founded cluster takes its regions from both ends of the id space. The random offset
    keeps two restored clusters apart.
    """
    first = RESTORED_LAST + 1 + REGION_FIRST + rng.randrange(_RESTORED_REGION // 2)
    return first, first + _RESTORED_REGION - 1


def ids_in(key: Value) -> Iterator[int]:
    """Yield the ids in a key such as 7, "u7", "ann/7" or ("ann", 7) that a counter could reach."""
    parts = key if type(key) is list else [key]
    for part in parts:
        if type(part) is str and (match := _ID.fullmatch(part)):
            part = int(match[1])
        if type(part) is int and part < RESTORED_LAST:
            yield part
