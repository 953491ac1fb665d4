"""The vector of a node: by origin the last batch that is here. Its rows are stored together with
the batches.

An origin is one life of a member's data directory, `{member}~{life}`: a member whose directory was
wiped, or may be an older copy, numbers its batches, and counts its additions, anew under another
name (`stale_restore.py`).
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import TYPE_CHECKING

from ...protocols.conflict_resolution import covers
from ...protocols.replica.replica_state import SystemRows
from .system_rows import SystemRowCache

if TYPE_CHECKING:
    from .batch_log import BatchJournal

RECEIVED = "received"
"""System table: per origin the number of its last batch that is here."""


@lru_cache(maxsize=1_024)
def member_of(origin: str) -> str:
    """The member to which an origin belongs."""
    return origin.rpartition("~")[0] or origin


def load_received(store: SystemRowCache) -> dict[str, int]:
    """The rows of `RECEIVED`."""
    return {origin: int(number) for origin, number in store.rows(RECEIVED).items()}


class VersionVector:
    """The vector of this node. Its own entry is the number of its last batch."""

    def __init__(self, store: SystemRowCache, journal: BatchJournal) -> None:
        self._store = store
        self._journal = journal

    def get(self, origin: str, none: int = 0) -> int:
        """The number of the last batch of an origin that has been applied here; all before it have,
        too."""
        if origin == self._store.origin:
            return self._journal.last
        return int(self._store.row(RECEIVED, origin) or none)

    @property
    def released(self) -> int:
        """The last of this node's own batches that it cannot send any more."""
        return self._journal.first - 1

    def vector(self) -> dict[str, int]:
        """The whole vector. Its latest changes may not be durable yet."""
        found = load_received(self._store)
        found[self._store.origin] = self._journal.last
        return found

    def covers(self, other: Mapping[str, int]) -> bool:
        """Whether every batch of another vector is here."""
        return covers(self, other)

    def raised(self, to: Mapping[str, int]) -> SystemRows:
        """The rows that make this vector contain another one."""
        return {
            (RECEIVED, origin): str(number)
            for origin, number in sorted(to.items())
            if number > self.get(origin) and origin != self._store.origin
        }
