"""The key versions of a large table, read from disk on demand (design/replicas.md).

They are stored in one database table whose keys make every query a range scan:

    d{time}:{key}      a tombstone written at that time, to be collected later
    e{time}:{key}      an entry that expires at that time
    n{segment}         a segment's two digests and its key count
    s{segment}:{key}   the version of a key

Memory holds the digests, recently used versions, and committed changes that are not yet stored,
which always take precedence over the disk.
"""

from __future__ import annotations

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

_DELETED, _EXPIRES, _NUMBERS, _VERSION = "d", "e", "n", "s"
_UNKNOWN: Any = object()

Row = tuple[str, str, str, int, int]
"""A row's key, value, type and two timestamps. In a version row, the first timestamp is a flag for
whether the key has an entry.
"""


class OrderedRows(Protocol):
    """Stored rows in key order: a subset of `disk_table.RowStore`."""

    def read(self, key: Key) -> CachedRow | None: ...

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items: ...


class VersionsOnDisk:
    """A `VersionTable` stored in `rows`, with a cache of up to `most` versions.

    After calling `step`, the caller must store the result of `rows_for` and then call `stored`.
    """

    def __init__(self, name: str, rows: OrderedRows, most: int) -> None:
        """Load the digests. Raises SomaError."""
        self.name = name
        self.digests: dict[int, int] = {}
        self.present: dict[int, int] = {}
        self._rows = rows
        self._most = most
        self._sizes: dict[int, int] = {}
        self._unstored: dict[int, dict[str, VersionChange]] = {}
        """The latest change of each key that is not yet on disk, by segment and key."""
        self._recent: OrderedDict[str, VersionInfo | None] = OrderedDict()
        """An LRU cache of the versions on disk, most recently used last."""
        self._ending = 0
        """The number of expiring versions written since the last sweep."""
        self._moments: WeakSet[_DiskVersionSnapshot] = WeakSet()
        for location, entry in self._range(_NUMBERS, limits.ROWS_PER_PAGE):
            segment = int(location, 16)
            numbers = [int(number, 16) for number in entry.value.split()]
            self.digests[segment], self.present[segment], self._sizes[segment] = numbers

    def __len__(self) -> int:
        return sum(self._sizes.values())

    def ready(self) -> None:
        """Trim the cache. Evicting only here lets a commit rely on the versions it has read."""
        while len(self._recent) > self._most:
            self._recent.popitem(last=False)

    # --- reading ---------------------------------------------------------------------------------

    def get(self, key: str) -> Version | None:
        held = self.held(key)
        return None if held is None else held.version

    def held(self, key: str) -> VersionInfo | None:
        segment = segment_of(key)
        unstored = self._unstored.get(segment)
        if unstored is not None and key in unstored:
            return unstored[key].after
        found: VersionInfo | None = self._recent.get(key, _UNKNOWN)
        if found is _UNKNOWN:
            entry = self._rows.read(_version_key(segment, key)) if segment in self._sizes else None
            found = self._recent[key] = None if entry is None else _decode_version_info(entry)
        else:
            self._recent.move_to_end(key)
        return found

    def segments(self) -> list[int]:
        return sorted(self._sizes)

    def size(self, segment: int) -> int:
        return self._sizes.get(segment, 0)

    def keys_of(self, segment: int) -> list[str]:
        return sorted(self.segment(segment))

    def items_of(self, segment: int) -> list[tuple[str, Version]]:
        return sorted((key, held.version) for key, held in self.segment(segment).items())

    def segment(self, segment: int) -> dict[str, VersionInfo]:
        """Return the version information of every key in a segment."""
        if segment not in self._sizes:
            return {}
        size = min(self._sizes[segment] + 1, limits.ROWS_PER_PAGE)  # +1 to detect the end
        found = {
            key: _decode_version_info(entry)
            for key, entry in self._range(_version_key(segment, ""), size)
        }
        for key, step in self._unstored.get(segment, {}).items():
            if step.after is None:
                found.pop(key, None)
            else:
                found[key] = step.after
        return found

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
        self._moments.add(moment)
        return moment

    # --- garbage collection -----------------------------------------------------------------------

    def take_expired(self, before: int) -> list[str]:
        """Return a bounded batch of expired keys, since after long downtime all may be expired."""
        most, self._ending = EXPIRED_AT_ONCE + 2 * self._ending, 0
        due = self._due_keys(_EXPIRES, before, lambda held: held.expires < before)
        return list(islice(due, most))

    def take_deleted(self, before: HlcTimestamp, most: int) -> list[str]:
        due = self._due_keys(_DELETED, before.physical, lambda held: held.version.stamp < before)
        return list(islice(due, most))

    def has_deleted(self, before: HlcTimestamp) -> bool:
        return bool(self.take_deleted(before, 1))  # on disk, taking a key does not remove it

    def _due_keys(
        self, kind: str, until: int, over: Callable[[VersionInfo], bool]
    ) -> Iterator[str]:
        """Yield the keys in the `kind` range, up to time `until`, that satisfy `over`."""
        for position, entry in self._range(kind, limits.ROWS_PER_PAGE):
            time, _, key = position.partition(":")
            if int(time, 16) > until:
                break
            if key not in self._unstored.get(segment_of(key), ()) and over(
                _decode_version_info(entry)
            ):
                yield key
        for steps in self._unstored.values():
            for key, _, held in steps.values():
                if held is not None and _expiry_key(key, held).startswith(kind) and over(held):
                    yield key

    # --- writing ---------------------------------------------------------------------------------

    def step(self, step: VersionChange) -> None:
        key, before, after = step
        for moment in self._moments:
            moment.note(key, before)
        self._unstored.setdefault(segment_of(key), {})[key] = step
        self._recent.pop(key, None)
        self._ending += after is not None and after.expires != 0
        self._count(key, before, after)

    def take_back(self, step: VersionChange) -> None:
        """Undo a lost change. Earlier commits are stored, so the disk is authoritative again."""
        key, before, after = step
        self._release(key)
        self._count(key, after, before)

    def _count(self, key: str, gone: VersionInfo | None, come: VersionInfo | None) -> None:
        segment = segment_of(key)
        digest, present = self.digests.get(segment, 0), self.present.get(segment, 0)
        for held in (gone, come):
            if held is not None:
                mark = fingerprint(self.name, key, held.version)
                digest ^= mark
                present ^= mark if held.present else 0
        size = self.size(segment) + (come is not None) - (gone is not None)
        if size:
            self.digests[segment], self.present[segment] = digest, present
            self._sizes[segment] = size
        elif segment in self._sizes:
            del self.digests[segment], self.present[segment], self._sizes[segment]

    def rows_for(self, steps: Iterable[VersionChange]) -> dict[str, Row | None]:
        """Return the rows to store (None to delete) for the changes that were just applied."""
        rows: dict[str, Row | None] = {}
        segments: dict[int, bool] = {}
        for key, before, after in steps:
            segment = segment_of(key)
            segments[segment] = True
            position = _version_key(segment, key)
            if before is not None and (end := _expiry_key(key, before)):
                rows[end] = None
            rows[position] = None if after is None else _row(position, after)
            if after is not None and (end := _expiry_key(key, after)):
                rows[end] = _row(end, after)
        for segment in segments:
            position = f"{_NUMBERS}{segment:03x}"
            rows[position] = None
            if size := self.size(segment):
                numbers = f"{self.digests[segment]:x} {self.present[segment]:x} {size:x}"
                rows[position] = (position, numbers, "string", 0, 0)
        return rows

    def stored(self, steps: Iterable[VersionChange]) -> None:
        """Record that these changes are on disk. Their keys may have changed again since."""
        for step in steps:
            if self._unstored.get(segment_of(step.key), {}).get(step.key) is step:
                self._release(step.key)
                self._recent[step.key] = step.after
        self.ready()

    def _release(self, key: str) -> None:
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

    def note(self, key: str, held: VersionInfo | None) -> None:
        """Save the old version of a key that is about to change."""
        self._before.setdefault(segment_of(key), {}).setdefault(key, held)

    def get(self, key: str) -> VersionInfo | None:
        before = self._before.get(segment_of(key), {})
        if key in before:
            return before[key]
        self._versions.ready()
        return self._versions.held(key)

    def items(self) -> Iterator[tuple[str, VersionInfo]]:
        for segment in range(SEGMENTS):
            found = {**self._versions.segment(segment), **self._before.get(segment, {})}
            yield from ((key, held) for key, held in found.items() if held is not None)


def _version_key(segment: int, key: str) -> str:
    return f"{_VERSION}{segment:03x}:{key}"


def _expiry_key(key: str, held: VersionInfo) -> str:
    """Return the key that schedules a version for collection, or "" if it is never collected."""
    if held.expires:
        return f"{_EXPIRES}{max(held.expires, 0):016x}:{key}"
    if held.present or held.version.added:
        return ""
    return f"{_DELETED}{max(held.version.stamp.physical, 0):016x}:{key}"


def _row(row_key: str, held: VersionInfo) -> Row:
    return (row_key, encode_version(held.version), "string", int(held.present), held.expires)


def _decode_version_info(entry: TableEntry) -> VersionInfo:
    return VersionInfo(decode_version(entry.value), entry.expires, bool(entry.written))
