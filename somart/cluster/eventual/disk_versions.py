"""The key versions of a large table, read from disk on demand (design/replicas.md).

They are stored in one database table whose keys make every query a range scan:

    d{time}:{key}      a tombstone written at that time, to be collected later
    e{time}:{key}      an entry that expires at that time
    n{segment}         a segment's two digests and its key count
    s{segment}:{key}   the version of a key

Memory holds the digests, recently used versions, and committed changes that are not yet stored,
which always take precedence over the disk.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Protocol
from weakref import WeakSet

from ...core.backends.tables.cached_row import CachedRow
from ...core.backends.tables.disk_table import Items
from ...core.backends.version_rows import VersionInfo
from ...core.base import limits
from ...core.protocols.conflict_resolution import HlcTimestamp
from ...core.protocols.key_versions import Version, decode_version, encode_version
from ...core.protocols.ring_hash import SEGMENTS, segment_of
from ...core.storage.rows import Key, TableEntry
from .version_table import VersionChange, fingerprint

EXPIRED_AT_ONCE = 5_000
"""How many expired versions a sweep discards beyond those needed to keep up with writes."""

_DELETED = "d"
_EXPIRES = "e"
_DIGESTS = "n"
_VERSION = "s"
_UNKNOWN: Any = sentinel("_UNKNOWN")

Row = tuple[str, str, str, int, int]
"""A row's key, value, type and two timestamps. In a version row, the first timestamp is a flag for
whether the key has an entry.
"""


class OrderedRows(Protocol):
    """Stored rows in key order: a subset of `disk_table.RowStore`."""

    def read(self, key: Key) -> CachedRow | None: ...

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items: ...


class VersionsOnDisk:
    """A `VersionTable` stored in `rows`, with a cache of up to `cache_size` versions.

    After calling `apply`, the caller must store the result of `rows_for` and then call `stored`.
    """

    def __init__(self, name: str, rows: OrderedRows, cache_size: int) -> None:
        """Load the digests. Raises SomaError."""
        self.name = name
        self.digests: dict[int, int] = {}
        self.present: dict[int, int] = {}
        self._rows = rows
        self._cache_size = cache_size
        self._sizes: dict[int, int] = {}
        self._unstored: dict[int, dict[str, VersionChange]] = {}
        """The latest change of each key that is not yet on disk, by segment and key."""
        self._recent: OrderedDict[str, VersionInfo | None] = OrderedDict()
        """An LRU cache of the versions on disk, most recently used last."""
        self._expiring_writes = 0
        """The number of expiring versions written since the last sweep."""
        self._snapshots: WeakSet[_DiskVersionSnapshot] = WeakSet()
        for location, entry in self._range(_DIGESTS, limits.ROWS_PER_PAGE):
            segment = int(location, 16)
            numbers = [int(number, 16) for number in entry.value.split()]
            self.digests[segment], self.present[segment], self._sizes[segment] = numbers

    def __len__(self) -> int:
        return sum(self._sizes.values())

    def ready(self) -> None:
        """Trim the cache. Evicting only here lets a commit rely on the versions it has read."""
        while len(self._recent) > self._cache_size:
            self._recent.popitem(last=False)

    # --- reading ---------------------------------------------------------------------------------

    def get(self, key: str) -> Version | None:
        info = self.info(key)
        return None if info is None else info.version

    def info(self, key: str) -> VersionInfo | None:
        """Return a key's version from the unstored changes, the cache or the disk, or None."""
        segment = segment_of(key)
        unstored = self._unstored.get(segment)
        if unstored is not None and key in unstored:
            return unstored[key].after
        info: VersionInfo | None = self._recent.get(key, _UNKNOWN)
        if info is _UNKNOWN:
            entry = self._rows.read(_version_key(segment, key)) if segment in self._sizes else None
            info = self._recent[key] = None if entry is None else _decode_version_info(entry)
        else:
            self._recent.move_to_end(key)
        return info

    def segments(self) -> list[int]:
        return sorted(self._sizes)

    def size(self, segment: int) -> int:
        return self._sizes.get(segment, 0)

    def keys_of(self, segment: int) -> list[str]:
        return sorted(self.segment(segment))

    def items_of(self, segment: int) -> list[tuple[str, Version]]:
        return sorted((key, info.version) for key, info in self.segment(segment).items())

    def segment(self, segment: int) -> dict[str, VersionInfo]:
        """Return the version information of every key in a segment."""
        if segment not in self._sizes:
            return {}
        size = min(self._sizes[segment] + 1, limits.ROWS_PER_PAGE)  # +1 to detect the end
        infos = {
            key: _decode_version_info(entry)
            for key, entry in self._range(_version_key(segment, ""), size)
        }
        for key, change in self._unstored.get(segment, {}).items():
            if change.after is None:
                infos.pop(key, None)
            else:
                infos[key] = change.after
        return infos

    def _range(self, prefix: str, size: int) -> Iterator[tuple[str, TableEntry]]:
        """Yield the stored rows whose keys start with `prefix`, with the prefix removed."""
        last = prefix.removesuffix(":")  # the empty key is stored under the prefix itself
        while True:
            page = self._rows.page(last, size, False, 0)
            for last, entry in page:
                if not last.startswith(prefix):
                    return
                yield last[len(prefix) :], entry
            if len(page) < size:
                return

    def moment(self) -> _DiskVersionSnapshot:
        moment = _DiskVersionSnapshot(self)
        self._snapshots.add(moment)
        return moment

    # --- garbage collection -----------------------------------------------------------------------

    def take_expired(self, before: int) -> list[str]:
        """Return a bounded batch of expired keys, since after long downtime all may be expired."""
        limit = EXPIRED_AT_ONCE + 2 * self._expiring_writes
        self._expiring_writes = 0
        due = self._due_keys(_EXPIRES, before, lambda info: info.expires < before)
        return list(islice(due, limit))

    def take_deleted(self, before: HlcTimestamp, most: int) -> list[str]:
        due = self._due_keys(_DELETED, before.physical, lambda info: info.version.stamp < before)
        return list(islice(due, most))

    def has_deleted(self, before: HlcTimestamp) -> bool:
        return bool(self.take_deleted(before, 1))  # on disk, taking a key does not remove it

    def _due_keys(
        self, kind: str, until: int, is_due: Callable[[VersionInfo], bool]
    ) -> Iterator[str]:
        """Yield the keys in the `kind` range, up to time `until`, that satisfy `is_due`."""
        for position, entry in self._range(kind, limits.ROWS_PER_PAGE):
            time, _, key = position.partition(":")
            if int(time, 16) > until:
                break
            # The unstored change of a key overrides its row, and is examined below.
            is_overridden = key in self._unstored.get(segment_of(key), ())
            if not is_overridden and is_due(_decode_version_info(entry)):
                yield key
        for changes in self._unstored.values():
            for key, _, info in changes.values():
                if info is not None and _expiry_key(key, info).startswith(kind) and is_due(info):
                    yield key

    # --- writing ---------------------------------------------------------------------------------

    def apply(self, change: VersionChange) -> None:
        """Apply a commit's change in memory. It overrides the disk until `stored` is called."""
        key, before, after = change
        for moment in self._snapshots:
            moment.note(key, before)
        self._unstored.setdefault(segment_of(key), {})[key] = change
        self._recent.pop(key, None)
        if after is not None and after.expires != 0:
            self._expiring_writes += 1
        self._update_digests(key, before, after)

    def undo(self, change: VersionChange) -> None:
        """Undo a lost change. Earlier commits are stored, so the disk is authoritative again."""
        key, before, after = change
        self._release(key)
        self._update_digests(key, after, before)

    def _update_digests(
        self, key: str, removed: VersionInfo | None, added: VersionInfo | None
    ) -> None:
        """Replace the version `removed` of a key by `added` in its segment's digests and size."""
        segment = segment_of(key)
        digest, present = self.digests.get(segment, 0), self.present.get(segment, 0)
        for info in (removed, added):
            if info is not None:
                key_hash = fingerprint(self.name, key, info.version)
                digest ^= key_hash
                if info.present:
                    present ^= key_hash
        size = self.size(segment)
        if added is not None:
            size += 1
        if removed is not None:
            size -= 1
        if size:
            self.digests[segment], self.present[segment] = digest, present
            self._sizes[segment] = size
        elif segment in self._sizes:
            del self.digests[segment], self.present[segment], self._sizes[segment]

    def rows_for(self, changes: Iterable[VersionChange]) -> dict[str, Row | None]:
        """Return the rows to store (None to delete) for the changes that were just applied."""
        rows: dict[str, Row | None] = {}
        segments: dict[int, bool] = {}
        for key, before, after in changes:
            segment = segment_of(key)
            segments[segment] = True
            row_key = _version_key(segment, key)
            if before is not None and (expiry_key := _expiry_key(key, before)):
                rows[expiry_key] = None
            rows[row_key] = None if after is None else _row(row_key, after)
            if after is not None and (expiry_key := _expiry_key(key, after)):
                rows[expiry_key] = _row(expiry_key, after)
        for segment in segments:
            row_key = f"{_DIGESTS}{segment:03x}"
            rows[row_key] = None
            if size := self.size(segment):
                numbers = f"{self.digests[segment]:x} {self.present[segment]:x} {size:x}"
                rows[row_key] = (row_key, numbers, "string", 0, 0)
        return rows

    def stored(self, changes: Iterable[VersionChange]) -> None:
        """Record that these changes are on disk. Their keys may have changed again since."""
        for change in changes:
            if self._unstored.get(segment_of(change.key), {}).get(change.key) is change:
                self._release(change.key)
                self._recent[change.key] = change.after
        self.ready()

    def _release(self, key: str) -> None:
        """Forget the unstored change of a key, so that the disk is read again."""
        segment = segment_of(key)
        unstored = self._unstored.get(segment)
        if unstored is not None:
            unstored.pop(key, None)
            if not unstored:
                del self._unstored[segment]


class _DiskVersionSnapshot:
    """A `VersionSnapshot`: the live table, overlaid with the old versions of keys written since."""

    def __init__(self, versions: VersionsOnDisk) -> None:
        self._versions = versions
        self._before: dict[int, dict[str, VersionInfo | None]] = {}

    def note(self, key: str, info: VersionInfo | None) -> None:
        """Save the old version of a key that is about to change."""
        self._before.setdefault(segment_of(key), {}).setdefault(key, info)

    def get(self, key: str) -> VersionInfo | None:
        before = self._before.get(segment_of(key), {})
        if key in before:
            return before[key]
        self._versions.ready()
        return self._versions.info(key)

    def items(self) -> Iterator[tuple[str, VersionInfo]]:
        for segment in range(SEGMENTS):
            infos = {**self._versions.segment(segment), **self._before.get(segment, {})}
            yield from ((key, info) for key, info in infos.items() if info is not None)


def _version_key(segment: int, key: str) -> str:
    return f"{_VERSION}{segment:03x}:{key}"


def _expiry_key(key: str, info: VersionInfo) -> str:
    """Return the key that schedules a version for collection, or "" if it is never collected."""
    if info.expires:
        return f"{_EXPIRES}{max(info.expires, 0):016x}:{key}"
    if info.present or info.version.added:
        return ""
    return f"{_DELETED}{max(info.version.stamp.physical, 0):016x}:{key}"


def _row(row_key: str, info: VersionInfo) -> Row:
    return (row_key, encode_version(info.version), "string", int(info.present), info.expires)


def _decode_version_info(entry: TableEntry) -> VersionInfo:
    return VersionInfo(decode_version(entry.value), entry.expires, bool(entry.written))
