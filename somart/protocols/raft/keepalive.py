"""Lets a node show that it is alive while long work holds up its event loop.

A leader sends its heartbeats meanwhile, a follower tells its leader that it is there. Otherwise the
others would elect another leader because of a large transaction.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")

PART = 1_000
"""How many rows are processed between two signs of life. That takes some milliseconds, or tens of
them on a busy machine."""


def with_keepalive(rows: Collection[T], breathe: Callable[[], None]) -> Iterable[T]:
    """The rows; if there are many, `breathe` is called after every `PART` of them."""
    return rows if len(rows) <= PART else stream_with_keepalive(rows, breathe)


def stream_with_keepalive(rows: Iterable[T], breathe: Callable[[], None]) -> Iterator[T]:
    """The rows, with a call of `breathe` after every `PART` of them, for rows whose number is
    unknown."""
    for number, row in enumerate(rows):
        if number % PART == 0:
            breathe()
        yield row
