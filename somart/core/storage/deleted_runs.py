"""Finds the ranges of an index that a bulk deletion empties, so that they go without their rows.

The rows of one parent or tenant are adjacent in each index that begins with that column. Such a
*run* is found from any one of its entries. Each row must have exactly one entry in the index.
"""

from collections.abc import Callable, Iterable, Iterator

from .indexes import key_of
from .rows import Key

_SHORTEST_RUN = 16
"""After a shorter run the rows are taken to be scattered, and are left to the caller."""


def deleted_runs(
    deleted: set[Key],
    entries_of: Callable[[Key], list[bytes]],
    entries_from: Callable[[bytes, bool], Iterable[bytes]],
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the first and the last entry of some runs, and remove their keys from `deleted`.

    `entries_from` lazily lists the index from an entry on, or with True backwards from before it.
    """
    while deleted and (own := entries_of(next(iter(deleted)))):
        size = len(deleted)
        if last := _end_of_run(entries_from(own[0], False), deleted):
            yield _end_of_run(entries_from(own[0], True), deleted) or own[0], last
        if size - len(deleted) < _SHORTEST_RUN:
            return


def _end_of_run(entries: Iterable[bytes], deleted: set[Key]) -> bytes:
    """Take the keys of entries from `deleted` up to the first other one. Return the last entry."""
    end = b""
    for entry in entries:
        key = key_of(entry)
        if key not in deleted:
            break
        deleted.remove(key)
        end = entry
    return end
