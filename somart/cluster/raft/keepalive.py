"""Keepalives for long operations that block the event loop.

During such an operation, a leader keeps sending heartbeats and a follower keeps contacting its
leader. Otherwise a large transaction would trigger an election.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")

PART = 1_000
"""The number of rows processed between keepalives. This takes a few milliseconds, or tens of
milliseconds on a busy machine.
"""


def with_keepalive(rows: Collection[T], send_keepalives: Callable[[], None]) -> Iterable[T]:
    """Iterate over `rows`, calling `send_keepalives` every `PART` rows if there are more than
    that."""
    return rows if len(rows) <= PART else stream_with_keepalive(rows, send_keepalives)


def stream_with_keepalive(rows: Iterable[T], send_keepalives: Callable[[], None]) -> Iterator[T]:
    """Yield `rows`, whose number may be unknown, calling `send_keepalives` every `PART` rows."""
    for number, row in enumerate(rows):
        if number % PART == 0:
            send_keepalives()
        yield row
