"""The entries that a node held when it was removed from the ring.

They may have been deleted since and their tombstones purged, so none is served. But an entry that a
serving member has at the same version need not be transferred again. Fetches send digests of the
replica and the quarantine combined, and reinstate the entries whose digests match. Rejoining thus
costs only as much as has changed. The rest is dropped when the fetch completes or the process
exits.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping

from ...core.protocols.wire.messages import VectorWire, VersionWire, Write
from ..eventual.replica_state import Replica, from_wire
from ..eventual.version_table import VersionsInMemory
from .segment_digests import GROUP


class Quarantine:
    """Quarantined entries by table and key, with the same kind of digests as the replica."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._versions: dict[str, VersionsInMemory] = {}
        self._writes: dict[tuple[str, str], Write] = {}
        self.taken = 0
        """The number of entries reinstated since the last call to `take_report`."""
        self.dropped = 0
        self.seen: VectorWire = {}
        """Under `causal`, the version vector at the time of the quarantine. The entries may reflect
        any batch in it.
        """

    def __len__(self) -> int:
        return len(self._writes)

    def fill(self, should_keep: Callable[[Write], bool]) -> int:
        """Quarantine the replica entries that fail `should_keep`. Return how many remain."""
        replica = self._replica
        retained = 0
        for table in replica.tables:
            for segment in replica.segments(table):
                writes = replica.writes_of(table, replica.keys_of(table, segment))
                untrusted = [write for write in writes if not should_keep(write)]
                retained += len(writes) - len(untrusted)
                self.put(untrusted)
                replica.forget(table, [write.key for write in untrusted])
        return retained

    def put(self, writes: Iterable[Write]) -> None:
        """Add entries that are being removed from the replica."""
        for write in writes:
            versions = self._versions.get(write.table)
            if versions is None:
                versions = self._versions[write.table] = VersionsInMemory(write.table)
            versions.put(write.key, from_wire(write.version))
            self._writes[write.table, write.key] = write

    def has(self, table: str, key: str) -> bool:
        """Return whether a key is quarantined."""
        return (table, key) in self._writes

    def segments(self, table: str) -> frozenset[int]:
        """Return the segments of `table` that have quarantined entries."""
        versions = self._versions.get(table)
        return frozenset(versions.segments()) if versions is not None else frozenset()

    def discard(self, table: str, segment: int) -> None:
        """Drop a segment's remaining entries, which are stale or may have been deleted."""
        versions = self._versions.get(table)
        if versions is None:
            return
        for key in versions.keys_of(segment):
            self.dropped += 1
            self._pop(versions, table, key)

    def take_report(self) -> str:
        """Return a log line on the entries reinstated and dropped since the last call, or ""."""
        if not self.taken and not self.dropped:
            return ""
        reported = f"cluster: {self.taken} entries were up to date, {self.dropped} were not"
        self.taken = self.dropped = 0
        return reported

    def digests(self, table: str) -> Mapping[int, int]:
        """Return per-segment digests of the replica and the quarantine combined.

        If a key is in both, the quarantined entry is dropped.
        """
        mine = self._replica.digests(table)
        versions = self._versions.get(table)
        if versions is None:
            return mine
        for segment in versions.segments():
            if segment in mine:
                self._prune(versions, table, segment)
        combined = dict(mine)
        for segment, digest in versions.digests.items():
            combined[segment] = combined.get(segment, 0) ^ digest
        return combined

    def _prune(self, versions: VersionsInMemory, table: str, segment: int) -> None:
        for key in versions.keys_of(segment):
            if self._replica.version(table, key) is not None:
                self._pop(versions, table, key)

    # --- reinstating ------------------------------------------------------------------------------

    def take_segments(self, table: str, matches: Callable[[int], bool]) -> Iterator[Write]:
        """Remove and yield the entries of the segments for which `matches` is true."""
        versions = self._versions.get(table)
        if versions is None:
            return
        for segment in versions.segments():
            if matches(segment):
                for key in versions.keys_of(segment):
                    yield self._take(table, key)

    def take_matching(self, table: str, theirs: Mapping[str, VersionWire]) -> Iterator[Write]:
        """Remove and yield the entries that a peer has at the same version."""
        for key, version in theirs.items():
            write = self._writes.get((table, key))
            if write is not None and write.version == version:
                yield self._take(table, key)

    def take_surviving(self, table: str, segment: int, collected: int) -> Iterator[Write]:
        """Remove and yield the entries of a segment that cannot have been deleted.

        Those are the ones newer than `collected`, the Unix time in ms of the latest tombstone that
        the owner has purged.
        """
        versions = self._versions.get(table)
        if versions is None:
            return
        for key in versions.keys_of(segment):
            if not collected or self._writes[table, key].version.stamp[0] > collected:
                yield self._take(table, key)

    def _take(self, table: str, key: str) -> Write:
        self.taken += 1
        return self._pop(self._versions[table], table, key)

    def _pop(self, versions: VersionsInMemory, table: str, key: str) -> Write:
        versions.drop(key)
        return self._writes.pop((table, key))


def outside_groups(groups: Iterable[int]) -> Callable[[int], bool]:
    """Return a predicate that is true for the segments outside `groups`."""
    differing = frozenset(groups)
    return lambda segment: segment // GROUP not in differing
