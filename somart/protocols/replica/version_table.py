"""The versions of one table's keys, with a digest per segment that is kept up to date.

A digest is the XOR of hashes of key and version, so each write changes it in constant time, and two
replicas of a segment are equal when their digests are. Versions lie in memory, or, where there are
many, on disk (`disk_versions.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from hashlib import blake2b
from heapq import heappop, heappush
from typing import NamedTuple, Protocol

from ..conflict_resolution import HlcTimestamp
from ..wire.ring_hash import segment_of
from .key_versions import Version, decode_version, encode_version

Loader = Callable[[], Iterable[tuple[str, str, int, bool]]]
"""Returns the stored versions: key, version as text, when its entry expires (0: never), and whether
the key has an entry."""


def fingerprint(table: str, key: str, version: Version) -> int:
    """A digest (64 bits) of a key and its version."""
    return _fingerprint(table, key, encode_version(version))


def _fingerprint(table: str, key: str, version: str) -> int:
    text = f"{table}\0{key}\0{version}"
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest())


class VersionInfo(NamedTuple):
    """What is known of a key: its version, when its entry expires or expired (0: never), and
    whether it has an entry at all."""

    version: Version
    expires: int
    present: bool


class VersionChange(NamedTuple):
    """A key before and after a commit; None: nothing is known of it."""

    key: str
    before: VersionInfo | None
    after: VersionInfo | None


class VersionSnapshot(Protocol):
    """The versions of a table as they were when this was made, read while others write."""

    def get(self, key: str) -> VersionInfo | None:
        """What was known of a key."""

    def items(self) -> Iterable[tuple[str, VersionInfo]]:
        """All keys, in any order."""


class VersionTable(Protocol):
    """All versions of a table, by segment and key. Reading may raise SomaError."""

    @property
    def digests(self) -> Mapping[int, int]:
        """By segment the digest of its keys and versions; a segment without keys is missing."""

    @property
    def present(self) -> Mapping[int, int]:
        """By segment the digest of the keys that are not deleted. It is the same on all nodes,
        although each forgets deletions at another time."""

    def __len__(self) -> int: ...

    def ready(self) -> None:
        """Every use begins with it."""

    def get(self, key: str) -> Version | None:
        """The version of a key; None if nothing is known of it."""

    def held(self, key: str) -> VersionInfo | None:
        """All that is known of a key."""

    def segments(self) -> list[int]:
        """The segments with any keys, ascending."""

    def size(self, segment: int) -> int:
        """How many keys a segment has, deleted ones too."""

    def keys_of(self, segment: int) -> list[str]:
        """The keys of a segment, deleted ones too, ascending."""

    def items_of(self, segment: int) -> list[tuple[str, Version]]:
        """The keys of a segment with their versions, ascending."""

    def moment(self) -> VersionSnapshot:
        """All versions as they are now, whatever is written later."""

    def step(self, step: VersionChange) -> None:
        """A commit changes a key. This reads nothing, so it cannot fail."""

    def take_back(self, step: VersionChange) -> None:
        """The commit of a step is lost, and so are all after it, whose steps were taken back
        before."""

    def take_expired(self, before: int) -> Iterable[str]:
        """Keys whose entries expired before that time; the caller drops them."""

    def take_deleted(self, before: HlcTimestamp, most: int) -> Iterable[str]:
        """Up to `most` keys that were deleted before that stamp and not written since; the caller
        drops them."""


class VersionsInMemory:
    """A `VersionTable` in dicts. Loaded when first used."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.digests: dict[int, int] = {}
        self.present: dict[int, int] = {}
        self._gone: set[str] = set()
        self._segments: dict[int, dict[str, Version]] = {}
        self._expires: dict[str, int] = {}
        self._expiring: list[tuple[int, str]] = []
        self._deleted: list[tuple[HlcTimestamp, str]] = []
        self._loader: Loader | None = None

    def load_lazily(self, loader: Loader) -> None:
        """Forgets everything; the next `ready` reads it again."""
        self._loader = loader
        self.digests = {}
        self.present = {}
        self._gone = set()
        self._segments = {}
        self._expires = {}
        self._expiring = []
        self._deleted = []

    def ready(self) -> None:
        """Loads the versions if that has not happened yet; every use begins with it."""
        if self._loader is not None:
            stored = list(self._loader())  # may fail, and then is tried again
            self._loader = None
            for key, text, expires, present in stored:
                self._load(key, text, expires, present)

    def __len__(self) -> int:
        return sum(map(len, self._segments.values()))

    def get(self, key: str) -> Version | None:
        keys = self._segments.get(segment_of(key))
        return None if keys is None else keys.get(key)

    def held(self, key: str) -> VersionInfo | None:
        version = self.get(key)
        if version is None:
            return None
        return VersionInfo(version, self._expires.get(key, 0), key not in self._gone)

    def segments(self) -> list[int]:
        return sorted(segment for segment, keys in self._segments.items() if keys)

    def size(self, segment: int) -> int:
        return len(self._segments.get(segment, ()))

    def keys_of(self, segment: int) -> list[str]:
        return sorted(self._segments.get(segment, ()))

    def items_of(self, segment: int) -> list[tuple[str, Version]]:
        return sorted(self._segments.get(segment, {}).items())

    def moment(self) -> dict[str, VersionInfo]:
        ends, gone = self._expires, self._gone
        return {
            key: VersionInfo(version, ends.get(key, 0), key not in gone)
            for keys in self._segments.values()
            for key, version in keys.items()
        }

    def step(self, step: VersionChange) -> None:
        if step.after is None:
            self.drop(step.key)
        else:
            self.put(step.key, *step.after)

    def take_back(self, step: VersionChange) -> None:
        self.step(VersionChange(step.key, step.after, step.before))

    def put(self, key: str, version: Version, expires: int = 0, present: bool = True) -> None:
        """Sets the version of a key."""
        segment = segment_of(key)
        keys = self._segments.get(segment)
        if keys is None:
            keys = self._segments[segment] = {}
        mark = fingerprint(self.name, key, version)
        old = keys.get(key)
        former = 0 if old is None else fingerprint(self.name, key, old)
        keys[key] = version
        self.digests[segment] = self.digests.get(segment, 0) ^ mark ^ former
        shown = self.present.get(segment, 0) ^ (0 if key in self._gone else former)
        self.present[segment] = shown ^ (mark if present else 0)
        (self._gone.discard if present else self._gone.add)(key)
        self._track_expiry(key, version, expires, present)

    def _load(self, key: str, text: str, expires: int, present: bool) -> None:
        """Does what `put` does, but quicker, for a key that is new."""
        segment, version = segment_of(key), decode_version(text)
        self._segments.setdefault(segment, {})[key] = version
        digest = _fingerprint(self.name, key, text)
        self.digests[segment] = self.digests.get(segment, 0) ^ digest
        if present:
            self.present[segment] = self.present.get(segment, 0) ^ digest
        else:
            self._gone.add(key)
        self._track_expiry(key, version, expires, present)

    def _track_expiry(self, key: str, version: Version, expires: int, present: bool) -> None:
        if expires:
            self._expires[key] = expires
            heappush(self._expiring, (expires, key))
        elif self._expires:
            self._expires.pop(key, None)
        if not present and not expires:
            heappush(self._deleted, (version.stamp, key))

    def drop(self, key: str) -> Version | None:
        """Forgets a key altogether, and returns its version."""
        segment = segment_of(key)
        old = self._segments.get(segment, {}).pop(key, None)
        if old is not None:
            former = fingerprint(self.name, key, old)
            if self._segments[segment]:
                self.digests[segment] ^= former
                if key not in self._gone:
                    self.present[segment] ^= former
            else:
                del self._segments[segment], self.digests[segment]
                self.present.pop(segment, None)
            self._gone.discard(key)
            self._expires.pop(key, None)
        return old

    def take_expired(self, before: int) -> Iterator[str]:
        while self._expiring and self._expiring[0][0] < before:
            expires, key = heappop(self._expiring)
            if self._expires.get(key) == expires:
                yield key

    def take_deleted(self, before: HlcTimestamp, most: int) -> Iterator[str]:
        while most and self._deleted and self._deleted[0][0] < before:
            stamp, key = heappop(self._deleted)
            if self.get(key) == (stamp, None):
                most -= 1
                yield key
