"""The key versions of one table, with an incrementally maintained digest per segment.

A digest is the XOR of the hashes of each key and version. A write updates it in constant time, and
two replicas of a segment are equal if their digests are. Versions are held in memory or, for large
tables, on disk (`disk_versions.py`).
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from hashlib import blake2b
from heapq import heappop, heappush
from typing import NamedTuple, Protocol

from ...core.backends.version_rows import VersionInfo, VersionSnapshot
from ...core.protocols.conflict_resolution import HlcTimestamp
from ...core.protocols.key_versions import Version, decode_version, encode_version
from ...core.protocols.ring_hash import segment_of

Loader = Callable[[], Iterable[tuple[str, str, int, bool]]]
"""Returns the stored versions as (key, encoded version, expiry time or 0, whether the key has an
entry).
"""


def fingerprint(table: str, key: str, version: Version) -> int:
    """Return a 64-bit hash of a key and its version."""
    return _fingerprint(table, key, encode_version(version))


def _fingerprint(table: str, key: str, version: str) -> int:
    text = f"{table}\0{key}\0{version}"
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest())


class VersionChange(NamedTuple):
    """A key's version before and after a commit. None means that the key is unknown."""

    key: str
    before: VersionInfo | None
    after: VersionInfo | None


class VersionTable(Protocol):
    """The versions of a table, by segment and key. Reads may raise SomaError."""

    @property
    def digests(self) -> Mapping[int, int]:
        """The digest of the keys and versions of each non-empty segment."""

    @property
    def present(self) -> Mapping[int, int]:
        """The digest of each segment, excluding tombstones.

        It is the same on all nodes even though they collect tombstones at different times.
        """

    def __len__(self) -> int: ...

    def ready(self) -> None:
        """Prepare the table. Call this before each use."""

    def get(self, key: str) -> Version | None:
        """Return the version of a key, or None if the key is unknown."""

    def info(self, key: str) -> VersionInfo | None:
        """Return the full version information of a key, or None if the key is unknown."""

    def segments(self) -> list[int]:
        """Return the non-empty segments, sorted."""

    def size(self, segment: int) -> int:
        """Return the number of keys in a segment, including tombstones."""

    def keys_of(self, segment: int) -> list[str]:
        """Return the sorted keys of a segment, including tombstones."""

    def items_of(self, segment: int) -> list[tuple[str, Version]]:
        """Return the sorted keys of a segment with their versions."""

    def moment(self) -> VersionSnapshot:
        """Return a snapshot of all versions."""

    def apply(self, change: VersionChange) -> None:
        """Apply a commit's change to a key. This reads nothing, so it cannot fail."""

    def undo(self, change: VersionChange) -> None:
        """Undo the change of a lost commit. Later changes must have been undone first."""

    def take_expired(self, before: int) -> Iterable[str]:
        """Return keys whose entries expired before the given time, for the caller to drop."""

    def take_deleted(self, before: HlcTimestamp, most: int) -> Iterable[str]:
        """Return up to `most` keys with tombstones older than `before`, for the caller to drop."""

    def has_deleted(self, before: HlcTimestamp) -> bool:
        """Return whether there is a tombstone older than `before`."""


class VersionsInMemory:
    """An in-memory `VersionTable`, loaded on first use."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.digests: dict[int, int] = {}
        self.present: dict[int, int] = {}
        self._tombstones: set[str] = set()
        self._segments: dict[int, dict[str, Version]] = {}
        self._expires: dict[str, int] = {}
        self._expiring: list[tuple[int, str]] = []
        """A heap of (expiry time, key). Items that a later write has outdated are skipped."""
        self._deleted: list[tuple[HlcTimestamp, str]] = []
        """A heap of (timestamp, key) of tombstones, with outdated items as in `_expiring`."""
        self._loader: Loader | None = None

    def load_lazily(self, loader: Loader) -> None:
        """Discard all versions. The next call of `ready` reloads them from `loader`."""
        self._loader = loader
        self.digests = {}
        self.present = {}
        self._tombstones = set()
        self._segments = {}
        self._expires = {}
        self._expiring = []
        self._deleted = []

    def ready(self) -> None:
        """Load the versions if necessary. Call this before each use."""
        if self._loader is not None:
            stored = list(self._loader())  # if this fails, the next call retries
            self._loader = None
            for key, text, expires, present in stored:
                self._load(key, text, expires, present)

    def __len__(self) -> int:
        return sum(map(len, self._segments.values()))

    def get(self, key: str) -> Version | None:
        keys = self._segments.get(segment_of(key))
        return None if keys is None else keys.get(key)

    def info(self, key: str) -> VersionInfo | None:
        version = self.get(key)
        if version is None:
            return None
        return VersionInfo(version, self._expires.get(key, 0), key not in self._tombstones)

    def segments(self) -> list[int]:
        return sorted(segment for segment, keys in self._segments.items() if keys)

    def size(self, segment: int) -> int:
        return len(self._segments.get(segment, ()))

    def keys_of(self, segment: int) -> list[str]:
        return sorted(self._segments.get(segment, ()))

    def items_of(self, segment: int) -> list[tuple[str, Version]]:
        return sorted(self._segments.get(segment, {}).items())

    def moment(self) -> dict[str, VersionInfo]:
        expiry_times, tombstones = self._expires, self._tombstones
        return {
            key: VersionInfo(version, expiry_times.get(key, 0), key not in tombstones)
            for keys in self._segments.values()
            for key, version in keys.items()
        }

    def apply(self, change: VersionChange) -> None:
        if change.after is None:
            self.drop(change.key)
        else:
            self.put(change.key, *change.after)

    def undo(self, change: VersionChange) -> None:
        self.apply(VersionChange(change.key, change.after, change.before))

    def put(self, key: str, version: Version, expires: int = 0, present: bool = True) -> None:
        """Set the version of a key."""
        segment = segment_of(key)
        keys = self._segments.get(segment)
        if keys is None:
            keys = self._segments[segment] = {}
        new_hash = fingerprint(self.name, key, version)
        old = keys.get(key)
        old_hash = 0 if old is None else fingerprint(self.name, key, old)
        keys[key] = version
        self.digests[segment] = self.digests.get(segment, 0) ^ new_hash ^ old_hash
        present_digest = self.present.get(segment, 0)
        if key not in self._tombstones:
            present_digest ^= old_hash
        if present:
            present_digest ^= new_hash
            self._tombstones.discard(key)
        else:
            self._tombstones.add(key)
        self.present[segment] = present_digest
        self._track_expiry(key, version, expires, present)

    def _load(self, key: str, text: str, expires: int, present: bool) -> None:
        """Add a new key. Equivalent to `put`, but faster."""
        segment = segment_of(key)
        version = decode_version(text)
        self._segments.setdefault(segment, {})[key] = version
        digest = _fingerprint(self.name, key, text)
        self.digests[segment] = self.digests.get(segment, 0) ^ digest
        if present:
            self.present[segment] = self.present.get(segment, 0) ^ digest
        else:
            self._tombstones.add(key)
        self._track_expiry(key, version, expires, present)

    def _track_expiry(self, key: str, version: Version, expires: int, present: bool) -> None:
        """Schedule a new version for collection if it expires or is a tombstone."""
        if expires:
            self._expires[key] = expires
            heappush(self._expiring, (expires, key))
        elif self._expires:
            self._expires.pop(key, None)
        if not present and not expires:
            heappush(self._deleted, (version.stamp, key))

    def drop(self, key: str) -> Version | None:
        """Remove a key entirely and return its version."""
        segment = segment_of(key)
        old = self._segments.get(segment, {}).pop(key, None)
        if old is not None:
            old_hash = fingerprint(self.name, key, old)
            if self._segments[segment]:
                self.digests[segment] ^= old_hash
                if key not in self._tombstones:
                    self.present[segment] ^= old_hash
            else:
                del self._segments[segment], self.digests[segment]
                self.present.pop(segment, None)
            self._tombstones.discard(key)
            self._expires.pop(key, None)
        return old

    def take_expired(self, before: int) -> Iterator[str]:
        while self._expiring and self._expiring[0][0] < before:
            expires, key = _pop_distinct(self._expiring)
            if self._expires.get(key) == expires:
                yield key

    def take_deleted(self, before: HlcTimestamp, most: int) -> Iterator[str]:
        while most and self._deleted and self._deleted[0][0] < before:
            stamp, key = _pop_distinct(self._deleted)
            # Skip a key that was written or incremented after this tombstone.
            if self.get(key) == (stamp, None):
                most -= 1
                yield key

    def has_deleted(self, before: HlcTimestamp) -> bool:
        self.ready()
        return any(at < before and self.get(key) == (at, None) for at, key in self._deleted)


def _pop_distinct[Time: (int, HlcTimestamp)](
    heap: list[tuple[Time, str]],
) -> tuple[Time, str]:
    """Pop the first item with its copies. Undoing a lost commit schedules a version again."""
    first = heappop(heap)
    while heap and heap[0] == first:
        heappop(heap)
    return first
