"""What a node held when it was taken out of the ring. It is taken back where others still have it.

Since then others may have deleted some of these entries, and forgotten the deletions. So none of
them counts, and nobody is shown any. But an entry that a serving member has under the very same
version need not travel again. Comparisons that fetch send digests of what the replica holds and
what lies aside together; where the peer's digests are the same, the entries are taken from here. So
a node that was away for long costs what has changed meanwhile. The rest is dropped when all has
been fetched, or with the process.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

from ...protocols.replica.replica_state import Replica, from_wire
from ...protocols.replica.version_table import VersionsInMemory
from ...protocols.wire.messages import VectorWire, VersionWire, Write
from .segment_digests import GROUP


class Quarantine:
    """Entries by table and key, with digests like those of the replica."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._versions: dict[str, VersionsInMemory] = {}
        self._writes: dict[tuple[str, str], Write] = {}
        self.taken = 0
        """How many entries have been taken back since `told` was last called."""
        self.dropped = 0
        self.seen: VectorWire = {}
        """Causal: the vector that this node had when it laid the entries aside. They may show
        effects of anything up to it."""

    def __len__(self) -> int:
        return len(self._writes)

    def fill(self, stays: Callable[[Write], bool]) -> int:
        """Lays aside all entries of the replica but those for which `stays` is true, and returns
        how many stay."""
        replica, kept = self._replica, 0
        for table in replica.tables:
            for segment in replica.segments(table):
                writes = replica.writes_of(table, replica.keys_of(table, segment))
                gone = [write for write in writes if not stays(write)]
                kept += len(writes) - len(gone)
                self.put(gone)
                replica.forget(table, [write.key for write in gone])
        return kept

    def put(self, writes: Iterable[Write]) -> None:
        """Lays aside entries that are no longer in the replica."""
        for write in writes:
            versions = self._versions.get(write.table)
            if versions is None:
                versions = self._versions[write.table] = VersionsInMemory(write.table)
            versions.put(write.key, from_wire(write.version))
            self._writes[write.table, write.key] = write

    def has(self, table: str, key: str) -> bool:
        """Whether an entry lies aside."""
        return (table, key) in self._writes

    def segments(self, table: str) -> frozenset[int]:
        """The segments with entries of a table."""
        versions = self._versions.get(table)
        return frozenset(versions.segments()) if versions is not None else frozenset()

    def discard(self, table: str, segment: int) -> None:
        """Drops what still lies aside of a segment: it is out of date, or may have been deleted."""
        versions = self._versions.get(table)
        for key in versions.keys_of(segment) if versions is not None else ():
            self.dropped += 1
            self._pop(self._versions[table], table, key)

    def told(self) -> str:
        """A log line about entries taken back and dropped since the last call; empty if there were
        none."""
        if not self.taken and not self.dropped:
            return ""
        told = f"cluster: {self.taken} entries were up to date, {self.dropped} were not"
        self.taken = self.dropped = 0
        return told

    def digests(self, table: str) -> Mapping[int, int]:
        """A digest per segment of what is in the replica or aside. Of a key in both only the
        replica's entry counts, and the other one is dropped."""
        mine = self._replica.digests(table)
        versions = self._versions.get(table)
        if versions is None:
            return mine
        for segment in versions.segments():
            if segment in mine:
                self._prune(versions, table, segment)
        found = dict(mine)
        for segment, digest in versions.digests.items():
            found[segment] = found.get(segment, 0) ^ digest
        return found

    def _prune(self, versions: VersionsInMemory, table: str, segment: int) -> None:
        for key in versions.keys_of(segment):
            if self._replica.version(table, key) is not None:
                self._pop(versions, table, key)

    # --- taking back -----------------------------------------------------------------------------

    def equal(self, table: str, holds: Callable[[int], bool]) -> Iterator[Write]:
        """Takes out the entries of those segments for which `holds` is true: a peer has the
        same."""
        versions = self._versions.get(table)
        for segment in versions.segments() if versions is not None else ():
            if holds(segment):
                for key in versions.keys_of(segment) if versions is not None else ():
                    yield self._take(table, key)

    def take_matching(self, table: str, theirs: Mapping[str, VersionWire]) -> Iterator[Write]:
        """Takes out the entries that a peer has under the same version."""
        for key, version in theirs.items():
            write = self._writes.get((table, key))
            if write is not None and write.version == version:
                yield self._take(table, key)

    def take_surviving(self, table: str, segment: int, collected: int) -> Iterator[Write]:
        """Takes out the entries of a segment that an owner lacks though nobody can have deleted
        them: they are later than any deletion that the owner has forgotten (`collected`, ms since
        the epoch)."""
        versions = self._versions.get(table)
        for key in versions.keys_of(segment) if versions is not None else ():
            if not collected or self._writes[table, key].version.stamp[0] > collected:
                yield self._take(table, key)

    def _take(self, table: str, key: str) -> Write:
        self.taken += 1
        return self._pop(self._versions[table], table, key)

    def _pop(self, versions: VersionsInMemory, table: str, key: str) -> Write:
        versions.drop(key)
        return self._writes.pop((table, key))


def outside_groups(groups: Iterable[int]) -> Callable[[int], bool]:
    """A test whether a segment is in none of these groups."""
    differing = frozenset(groups)
    return lambda segment: segment // GROUP not in differing
