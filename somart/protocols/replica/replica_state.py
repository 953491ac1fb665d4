"""What a node holds of replicated memory, at which versions, and how it merges writes of others.

The replica decides what changes, and the engine changes it (`ReplicaStore.apply`): entries and
versions change together in memory at once, and are stored in one commit. Nothing here waits.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from sys import intern
from typing import NamedTuple, Protocol

from ...storage.table import Table, TableEntry
from ...storage.value_codec import decode, encode
from ..conflict_resolution import BEGINNING, HlcTimestamp, tick
from ..wire.clocks import Clock
from ..wire.messages import VersionWire, Write
from .key_versions import (
    ABSENT,
    NEVER,
    KeyState,
    Version,
    carry_counter_overflow,
    encode_version,
    merge,
)
from .placement import Placement
from .version_table import VersionsInMemory, VersionTable

DRIFT_MS = 3_600_000
"""Stamps further ahead of this node's clock are refused: one wrong clock must not decide for years
which write is the later one."""
EXPIRED_MS = 60_000
"""How long the version of an expired entry is kept: longer than clocks of nodes differ."""
COLLECTED = 1_000
"""How many deleted keys one call of `collect` forgets."""

NODE = "node"
"""The system table with what a node has to remember of itself."""

SystemRows = Mapping[tuple[str, str], str | bytes | None]
"""By system table and key the value to store; None deletes the row."""


Deletion = tuple[str, str, HlcTimestamp]
"""A deleted key: its table, the key, and the stamp of the deletion."""


class KeyChange(NamedTuple):
    """The new state of one key. `version` None: every trace of the key is removed."""

    table: Table
    versions: VersionTable
    key: str
    entry: TableEntry | None
    version: Version | None
    expires: int


class ReplicaStore(Protocol):
    """The engine, as the replica sees it."""

    def replicated(self, name: str) -> tuple[Table, VersionTable] | None:
        """The replicated table of this name with its versions, loaded; None if the program has
        none."""

    def apply(self, changes: Sequence[KeyChange], rows: SystemRows) -> int:
        """Makes the changes in memory at once, and stores them in one commit with the rows. Returns
        its ticket."""


class OriginProvider(Protocol):
    """Decides under which name a node writes (`cluster/replication/stale_restore.py`)."""

    def claim(self) -> None:
        """A write of this node is about to get its stamp. This may change `Replica.origin`."""


@dataclass(slots=True)
class MergeResult:
    """What merging writes of another node has done."""

    ticket: int = 0
    """The ticket of the commit to wait for before the writes are acknowledged; 0: there is none."""
    applied: int = 0
    """How many keys have changed."""
    conflicts: int = 0
    """How many keys had a different value, which has been replaced."""
    stale: list[tuple[str, str]] | None = None
    """Tables and keys of which this node knows more than the sender."""
    lacking: list[tuple[str, str]] = field(default_factory=list)
    """Tables and keys of entities that have made steps before these, which have not come here."""
    unknown: int = 0
    """How many writes were to tables that this program does not have."""
    refused: str = ""
    """Why nothing at all was merged: a sentence for the log. The sender must keep what it has."""


class Replica:
    """The replicated memory of one node. Not thread safe."""

    def __init__(
        self,
        placements: Mapping[str, Placement],
        clock: Clock,
        store: ReplicaStore,
        origin: str = "",
    ) -> None:
        self.placements = placements
        self.clock = clock
        self.origin = origin
        """The name under which this node writes, in stamps and additions. Each life of its data
        directory has another one (`origins.py`). Set before the first write."""
        self.last = BEGINNING
        self.floor = BEGINNING
        """Deletions before this stamp have been forgotten or are about to be, so those that arrive
        are ignored."""
        self._store = store
        self._namer: OriginProvider | None = None

    # --- what there is ---------------------------------------------------------------------------

    @property
    def tables(self) -> list[str]:
        """The names of all replicated tables of the program, ascending."""
        return sorted(self.placements)

    def copies(self, table: str) -> int | None:
        """On how many nodes each key of a table lies; None: on all members."""
        return self.placements[table].copies

    def consistency(self, table: str) -> str:
        """The consistency of the cell that a table belongs to: `eventual` or `causal`."""
        return self.placements[table].consistency

    def digests(self, table: str) -> Mapping[int, int]:
        """Per segment a digest of its keys and versions; a segment without any is not there."""
        return self._versions(table).digests

    def present(self, table: str) -> Mapping[int, int]:
        """Per segment a digest of the keys that are not deleted, and their versions."""
        return self._versions(table).present

    def segments(self, table: str) -> list[int]:
        """The segments of which this node holds any key, ascending."""
        return self._versions(table).segments()

    def size(self, table: str, segment: int) -> int:
        """How many keys of a segment this node holds, deleted ones too."""
        return self._versions(table).size(segment)

    def keys_of(self, table: str, segment: int) -> list[str]:
        """The keys of a segment, deleted ones too, ascending."""
        return self._versions(table).keys_of(segment)

    def summary(self, table: str, segment: int) -> list[tuple[str, VersionWire]]:
        """The keys of a segment with their versions, deleted ones too, ascending."""
        items = self._versions(table).items_of(segment)
        return [(key, to_wire(version)) for key, version in items]

    def version(self, table: str, key: str) -> Version | None:
        """The version of a key on this node; None if nothing is known of it."""
        return self._versions(table).get(key)

    def knows(self, table: str, key: str, version: VersionWire) -> bool:
        """Whether merging that version could not change anything here."""
        held = self._versions(table).get(key)
        return held is not None and covers(held, from_wire(version))

    def write_of(self, table: str, key: str) -> Write | None:
        """A key as it is here; None when nothing is known of it."""
        found = self._tables(table)
        return None if found is None else _write_of(*found, key)

    def writes_of(self, table: str, keys: Iterable[str]) -> list[Write]:
        """Several keys as they are here, without those of which nothing is known."""
        found = self._tables(table)
        if found is None:
            return []
        return [write for key in keys if (write := _write_of(*found, key)) is not None]

    def count(self, table: str, segment: int) -> int:
        """How many keys of a segment have an entry, reserved ones not counted."""
        return sum(1 for _ in self.visible(table, segment))

    def visible(self, table: str, segment: int) -> Iterator[str]:
        """The keys of a segment that `keys` of a slot shows, ascending."""
        found = self._tables(table)
        if found is not None:
            held = found[0]
            keys = found[1].keys_of(segment)
            yield from (key for key in keys if held.has(key) and key[:2] != "__")

    def shows(self, table: str, key: str) -> bool:
        """Whether a key has an entry."""
        found = self._tables(table)
        return found is not None and found[0].has(key)

    def _tables(self, name: str) -> tuple[Table, VersionTable] | None:
        return self._store.replicated(name)

    def _versions(self, name: str) -> VersionTable:
        found = self._store.replicated(name)
        return VersionsInMemory(name) if found is None else found[1]

    # --- stamps ----------------------------------------------------------------------------------

    def doubt(self, namer: OriginProvider) -> None:
        """`origin` may have been used further than the data here know: from now on `namer` is asked
        before each write."""
        self._namer = namer

    def tick(self, after: HlcTimestamp = BEGINNING) -> HlcTimestamp:
        """A stamp for a write of this node, later than `after` and all that it has seen."""
        if self._namer is not None:
            self._namer.claim()
        return self.now(after)

    def now(self, after: HlcTimestamp = BEGINNING) -> HlcTimestamp:
        """A stamp later than `after` and all that this node has seen, for anything but a write."""
        self.last = carry_counter_overflow(
            tick(max(self.last, after), self.clock.wall(), self.origin)
        )
        return self.last

    def rejected_for_ms(self) -> int:
        """For how long (ms) others will refuse what this node writes. Stamps never go back, so
        after its clock was far ahead they stay there until the others' clocks are near. 0: others
        take its writes."""
        ahead = self.last.physical - self.clock.wall()
        return max(0, ahead - DRIFT_MS) if self.placements else 0

    def observe(self, stamp: HlcTimestamp) -> bool:
        """Makes all further stamps of this node later than this one. Returns False, and does
        nothing, if the stamp is too far in the future."""
        if stamp.physical - self.clock.wall() > DRIFT_MS:
            return False
        if stamp > self.last:
            self.last = stamp
        return True

    # --- merging ---------------------------------------------------------------------------------

    def merge(self, writes: Sequence[Write], rows: SystemRows | None = None) -> MergeResult:
        """Merges writes of another node, and stores `rows` in the same commit. Merging them again
        changes nothing.

        No handler and no invariant runs. Transactions under way that have read a changed key will
        run again.
        """
        latest = max((write.version.stamp for write in writes), default=BEGINNING)
        if not self.observe(HlcTimestamp(*latest)):
            ahead = latest[0] - self.clock.wall()
            return MergeResult(
                refused=f"writes of '{latest[2]}' are {ahead // 1000} s ahead of this node's "
                f"clock: taken in {(ahead - DRIFT_MS) // 1000} s, or once this clock is set right"
            )
        result = MergeResult(stale=[])
        changes: dict[tuple[str, str], KeyChange] = {}
        for write in writes:
            found = self._tables(write.table)
            if found is None:
                result.unknown += 1
            else:
                self._merge(write, *found, changes, result)
        result.applied = len(changes)
        if changes or rows:
            result.ticket = self._store.apply(list(changes.values()), rows or {})
        return result

    def _merge(
        self,
        write: Write,
        table: Table,
        versions: VersionTable,
        changes: dict[tuple[str, str], KeyChange],
        result: MergeResult,
    ) -> None:
        place = (write.table, write.key)
        pending = changes.get(place)
        held = versions.get(write.key) if pending is None else pending.version
        theirs = from_wire(write.version)
        if held is None and 0 < write.expires < self.clock.wall() - EXPIRED_MS:
            return  # it has been forgotten here, as it will be there
        if self._is_collected_tombstone(write, held, theirs):
            return
        if write.past and table.beside is not None:
            table.beside.hear(write.past)  # also a step that another has overtaken was made
            if write.after > version_ordinal(held):
                result.lacking.append(place)
        if held is not None and covers(held, theirs):
            if held != theirs and result.stale is not None:
                result.stale.append(place)
            return
        entry = table.entry(write.key) if pending is None else pending.entry
        mine = NEVER if held is None else state_of(held, entry)
        merged = merge(mine, _state_of_write(write, theirs))
        if merged.version != theirs and result.stale is not None:
            result.stale.append(place)
        if entry is not None and merged.version.stamp != mine.version.stamp and held is not None:
            result.conflicts += merged.value is ABSENT or merged.value != entry.value
        after = None
        if merged.value is not ABSENT:
            after = TableEntry(merged.value, write.written, write.expires)
        changes[place] = KeyChange(table, versions, write.key, after, merged.version, write.expires)

    def _is_collected_tombstone(self, write: Write, held: Version | None, theirs: Version) -> bool:
        """Whether a write is a deletion that all members have known and this node may have
        forgotten already. It must not delete what this node has added to the key since."""
        return (
            write.kind is None
            and not write.expires
            and theirs.stamp < self.floor
            and (held is None or held.stamp == BEGINNING)
        )

    def hear(self, write: Write) -> None:
        """Takes nothing of a write but the history in it. It is stored with the next commit."""
        found = self._tables(write.table)
        if found is not None and found[0].beside is not None:
            found[0].beside.hear(write.past)

    # --- forgetting ------------------------------------------------------------------------------

    def forget(self, table: str, keys: Iterable[str], rows: SystemRows | None = None) -> int:
        """Removes every trace of keys that other nodes hold. Returns the ticket."""
        found = self._tables(table)
        if found is None:
            return 0
        held, versions = found
        gone = [
            KeyChange(held, versions, key, None, None, 0)
            for key in keys
            if versions.get(key) is not None
        ]
        return self._store.apply(gone, rows or {}) if gone or rows else 0

    def collect(
        self, before: HlcTimestamp, note: Callable[[list[Deletion]], SystemRows] = lambda gone: {}
    ) -> int:
        """Forgets keys that were deleted before a stamp, which all members must know. Forgets at
        most COLLECTED keys, and returns how many. The rows that `note` makes of them are stored in
        the same commit."""
        gone: list[KeyChange] = []
        deletions: list[Deletion] = []
        for name in self.tables:
            found = self._tables(name)
            if found is not None:
                taken = found[1].take_deleted(before, COLLECTED - len(gone))
                for key in taken:
                    version = found[1].get(key)
                    if not found[0].has(key) and version is not None:
                        gone.append(KeyChange(*found, key, None, None, 0))
                        deletions.append((name, key, version.stamp))
        rows = dict(note(deletions))
        if before > self.floor:
            self.floor = before
            rows[NODE, "floor"] = encode_version(Version(before))
        if gone or rows:
            self._store.apply(gone, rows)
        return len(gone)

    def expire(self) -> int:
        """Forgets versions whose entries expired a while ago. Every node does so at about the same
        time, without a message. Returns how many."""
        before = self.clock.wall() - EXPIRED_MS
        gone: list[KeyChange] = []
        for name in self.tables:
            found = self._tables(name)
            if found is not None and found[0].rules.ttl is not None:
                keys = list(found[1].take_expired(before))
                gone += [KeyChange(*found, key, None, None, 0) for key in keys]
        if gone:
            self._store.apply(gone, {})
        return len(gone)


# --- versions and entries on the wire ------------------------------------------------------------


def to_wire(version: Version) -> VersionWire:
    """The wire form of a version."""
    return VersionWire((*version.stamp,), dict(version.added) if version.added else None)


def from_wire(wire: VersionWire) -> Version:
    """The version behind its wire form."""
    physical, logical, node = wire.stamp
    return Version(HlcTimestamp(physical, logical, intern(node)), wire.added or None)


def covers(mine: Version, other: Version) -> bool:
    """Whether `mine` contains all that `other` has."""
    if mine.stamp != other.stamp:
        return mine.stamp > other.stamp
    known = mine.added or {}
    return all(
        known.get(node, (0, 0))[0] >= count for node, (count, _) in (other.added or {}).items()
    )


def state_of(version: Version, entry: TableEntry | None) -> KeyState:
    """The state of a key, as `versions.merge` takes it."""
    return KeyState(version, ABSENT if entry is None else entry.value)


def entry_of_write(write: Write) -> TableEntry | None:
    """The entry that a write puts into the table; None if it deletes the key. Raises SomaError for
    a value that cannot be read."""
    if write.kind is None:
        return None
    return TableEntry(decode(write.kind, write.value), write.written, write.expires)


def _state_of_write(write: Write, version: Version) -> KeyState:
    value = ABSENT if write.kind is None else decode(write.kind, write.value)
    return KeyState(version, value)


def write_from(
    table: str,
    key: str,
    version: Version,
    entry: TableEntry | None,
    expires: int = 0,
    past: str = "",
) -> Write:
    """The write for an entry, with the history of its entity if it has one. Raises SomaError for a
    value that cannot be stored."""
    if entry is None:
        return Write(table, key, to_wire(version), None, "", 0, expires)
    kind, text = encode(entry.value)
    return Write(table, key, to_wire(version), kind, text, entry.written, entry.expires, past)


def version_ordinal(version: Version | None) -> int:
    """A number that is larger for a version that was made after another was seen; 0 for none."""
    if version is None:
        return 0
    physical, logical, _ = version.stamp
    return (physical << 20) + min(logical, 1 << 20)


def _write_of(table: Table, versions: VersionTable, key: str) -> Write | None:
    held = versions.held(key)
    if held is None:
        return None
    entry = table.entry(key)
    past = "" if table.beside is None else table.beside.lines(key)
    return write_from(table.name, key, held.version, entry, held.expires, past)
