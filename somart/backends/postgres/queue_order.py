"""Decides which members of a commit queue may overtake those that are held. No I/O.

A member is held while it is one part of a transaction on several databases. Later members wait for
it only if their locks would conflict with its own, or with those of another member that waits.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from .cache import RowId
from .member import Member
from .table import PostgresTable


class _Footprint:
    """The rows and tables that some members lock."""

    def __init__(self, members: Iterable[Member] = ()) -> None:
        self._read: set[RowId] = set()
        self._written: set[RowId] = set()
        self._ranged: set[PostgresTable] = set()
        self._used: set[PostgresTable] = set()
        for member in members:
            self.add(member)

    def add(self, member: Member) -> None:
        written, ranged, used = member.footprint()
        self._read.update(member.reads)
        self._written |= written
        self._ranged |= ranged
        self._used |= used

    def conflicts_with(self, member: Member) -> bool:
        written, ranged, used = member.footprint()
        return not (
            self._written.isdisjoint(member.reads)
            and self._written.isdisjoint(written)
            and self._read.isdisjoint(written)
            and self._ranged.isdisjoint(used)
            and self._used.isdisjoint(ranged)
        )


def split_queue(queue: Sequence[Member]) -> tuple[list[Member], list[Member]]:
    """Return the members that can be sent now, and those that have to wait."""
    ready: list[Member] = []
    waiting: list[Member] = []
    footprint = _Footprint()
    for member in queue:
        if member.is_held or (waiting and footprint.conflicts_with(member)):
            waiting.append(member)
            footprint.add(member)
        else:
            ready.append(member)
    return ready, waiting


def at_front(sending: Sequence[Member], queue: Sequence[Member]) -> list[Member]:
    """Return the members with an `on_front` that no earlier member is in the way of.

    They start in the order of the queue. A later one could otherwise take the last connection,
    and then wait for the earlier one in another database.
    """
    left = sum(member.on_front is not None for member in queue)
    found: list[Member] = []
    footprint = _Footprint(one for one in sending if left and not one.outcome.done)
    for member in queue:
        if len(found) == left:
            break
        if member.on_front is not None:
            if footprint.conflicts_with(member):
                break
            found.append(member)
        footprint.add(member)
    return found
