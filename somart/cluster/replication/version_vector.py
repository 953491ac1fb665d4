"""A node's version vector: the last batch applied from each origin.

Its rows are committed together with the batches. An origin, `{member}~{epoch}`, is one epoch of a
member's data directory. A member whose directory was wiped or may be stale numbers its batches and
increments from the start under a new origin (`stale_restore.py`).
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Protocol

from ...core.protocols.conflict_resolution import covers
from ..eventual.replica_state import SystemRows
from .system_rows import SystemRowCache

RECEIVED = "received"
"""The system table with the last applied batch number of each origin."""


@lru_cache(maxsize=1_024)
def member_of(origin: str) -> str:
    """Return the id of the member that `origin` belongs to."""
    return origin.rpartition("~")[0] or origin


def load_received(store: SystemRowCache) -> dict[str, int]:
    """Return the `RECEIVED` table as a vector."""
    return {origin: int(number) for origin, number in store.rows(RECEIVED).items()}


class OwnBatches(Protocol):
    """The numbers of the first and last batch that this node can send (`batch_log.py`)."""

    @property
    def first(self) -> int: ...

    @property
    def last(self) -> int: ...


class VersionVector:
    """This node's version vector. Its own entry is the number of its last batch."""

    def __init__(self, store: SystemRowCache, journal: OwnBatches) -> None:
        self._store = store
        self._journal = journal

    def get(self, origin: str, default: int = 0) -> int:
        """Return the number up to which all batches of `origin` have been applied."""
        if origin == self._store.origin:
            return self._journal.last
        return int(self._store.row(RECEIVED, origin) or default)

    @property
    def released(self) -> int:
        """The last local batch that this node can no longer send."""
        return self._journal.first - 1

    def vector(self) -> dict[str, int]:
        """Return the whole vector. Its latest changes may not be durable yet."""
        vector = load_received(self._store)
        vector[self._store.origin] = self._journal.last
        return vector

    def covers(self, other: Mapping[str, int]) -> bool:
        """Return whether every batch in `other` has been applied."""
        return covers(self, other)

    def rows_to_cover(self, to: Mapping[str, int]) -> SystemRows:
        """Return the rows that advance this vector to cover `to`."""
        return {
            (RECEIVED, origin): str(number)
            for origin, number in sorted(to.items())
            if number > self.get(origin) and origin != self._store.origin
        }
