"""The versions of a large table, read from disk when they are asked for (decision 039).

They lie in one table of the database, whose keys are made so that each question is a range:

    d{time}:{key}      the key was deleted at that time, and can be forgotten some day
    e{time}:{key}      its entry expires at that time
    n{segment}         both digests of a segment, and the number of its keys
    s{segment}:{key}   the version of a key

In memory are the digests, what is committed but not stored yet, which always wins over the disk,
and the versions that were used last.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Protocol
from weakref import WeakSet

from ...base import limits
from ...storage.cached_row import Kept
from ...storage.disk_table import Items
from ...storage.table import Key, TableEntry
from ..conflict_resolution import HlcTimestamp
from ..wire.ring_hash import SEGMENTS, segment_of
from .key_versions import Version, decode_version, encode_version
from .version_table import VersionChange, VersionInfo, fingerprint

EXPIRED_AT_ONCE = 5_000
"""How many expired versions one sweep forgets beyond what is needed to keep up with the writes."""

_DELETED, _EXPIRES, _NUMBERS, _VERSION = "d", "e", "n", "s"
_UNKNOWN: Any = object()

Row = tuple[str, str, str, int, int]
"""Key, value, kind and the two times of a row. In that of a version the first time says whether the
key has an entry."""


class OrderedRows(Protocol):
    """Stored rows in the order of their keys: a part of `memory.ondisk.Rows`."""

    def read(self, key: Key) -> Kept | None: ...

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items: ...


class VersionsOnDisk:
    """A `VersionTable` in `rows`, of which `most` versions are kept in memory. Whoever makes steps
    stores what `rows_for` gives for them, and says when that is `stored`."""

    def __init__(self, name: str, rows: OrderedRows, most: int) -> None:
        """Reads the digests. Raises SomaError."""
        self.name = name
        self.digests: dict[int, int] = {}
        self.present: dict[int, int] = {}
        self._rows = rows
        self._most = most
        self._sizes: dict[int, int] = {}
        self._unstored: dict[int, dict[str, VersionChange]] = {}
        """By segment and key the last step, while it is not on disk."""
        self._recent: OrderedDict[str, VersionInfo | None] = OrderedDict()
        """What is on disk of the keys that were used last, the very last at the end."""
        self._ending = 0
        """How many versions that expire were written since the last sweep."""
        self._moments: WeakSet[_DiskVersionSnapshot] = WeakSet()
        for place, entry in self._range(_NUMBERS, limits.ROWS_PER_PAGE):
            segment = int(place, 16)
            numbers = [int(number, 16) for number in entry.value.split()]
            self.digests[segment], self.present[segment], self._sizes[segment] = numbers

    def __len__(self) -> int:
        return sum(self._sizes.values())

    def ready(self) -> None:
        """Versions leave the memory only here, so a commit finds again what it has looked at."""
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
        """All that is known of the keys of a segment."""
        if segment not in self._sizes:
            return {}
        size = min(self._sizes[segment] + 1, limits.ROWS_PER_PAGE)  # one more shows the end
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
        """The stored rows whose keys begin with a prefix, by the rest of their keys."""
        last = prefix.removesuffix(":")  # the empty key has the prefix itself for its place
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

    # --- forgetting ------------------------------------------------------------------------------

    def take_expired(self, before: int) -> list[str]:
        """Not all at once: after a long stop they may be all that there are."""
        most, self._ending = EXPIRED_AT_ONCE + 2 * self._ending, 0
        due = self._due_keys(_EXPIRES, before, lambda held: held.expires < before)
        return list(islice(due, most))

    def take_deleted(self, before: HlcTimestamp, most: int) -> list[str]:
        due = self._due_keys(_DELETED, before.physical, lambda held: held.version.stamp < before)
        return list(islice(due, most))

    def _due_keys(
        self, kind: str, until: int, over: Callable[[VersionInfo], bool]
    ) -> Iterator[str]:
        """The keys that end in this way at `until` or earlier, and for which `over` holds."""
        for place, entry in self._range(kind, limits.ROWS_PER_PAGE):
            time, _, key = place.partition(":")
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
        """Commits before the lost ones are stored, so the disk is right again."""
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
        """The rows to store, or with None to delete, for the steps that were just made."""
        rows: dict[str, Row | None] = {}
        segments: dict[int, bool] = {}
        for key, before, after in steps:
            segment = segment_of(key)
            segments[segment] = True
            place = _version_key(segment, key)
            if before is not None and (end := _expiry_key(key, before)):
                rows[end] = None
            rows[place] = None if after is None else _row(place, after)
            if after is not None and (end := _expiry_key(key, after)):
                rows[end] = _row(end, after)
        for segment in segments:
            place = f"{_NUMBERS}{segment:03x}"
            rows[place] = None
            if size := self.size(segment):
                numbers = f"{self.digests[segment]:x} {self.present[segment]:x} {size:x}"
                rows[place] = (place, numbers, "string", 0, 0)
        return rows

    def stored(self, steps: Iterable[VersionChange]) -> None:
        """These steps are on disk now. They may not be the last ones of their keys."""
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
    """A `versiontable.Moment`: what the table has, but for the keys that were written since."""

    def __init__(self, versions: VersionsOnDisk) -> None:
        self._versions = versions
        self._before: dict[int, dict[str, VersionInfo | None]] = {}

    def note(self, key: str, held: VersionInfo | None) -> None:
        """A key is about to change."""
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
    """The place at which a version is found when it can be forgotten; empty if it never can."""
    if held.expires:
        return f"{_EXPIRES}{max(held.expires, 0):016x}:{key}"
    if held.present or held.version.added:
        return ""
    return f"{_DELETED}{max(held.version.stamp.physical, 0):016x}:{key}"


def _row(place: str, held: VersionInfo) -> Row:
    return (place, encode_version(held.version), "string", int(held.present), held.expires)


def _decode_version_info(entry: TableEntry) -> VersionInfo:
    return VersionInfo(decode_version(entry.value), entry.expires, bool(entry.written))
