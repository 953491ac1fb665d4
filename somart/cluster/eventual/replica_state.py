"""A node's replicated data, its key versions, and the merging of remote writes.

The replica decides what changes, and the backend applies it (`ReplicaStore.apply`). Entries and
versions change atomically in memory and are stored in one commit. Nothing here blocks.

Merging is last-writer-wins by hybrid logical clock (HLC) timestamp. Increments are counted per
origin on top of the last write, so concurrent ones add up: if a adds 1 and b adds 2 to a written
10, both reach 13. Replicas that have merged the same writes, in any order, are equal.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from sys import intern
from typing import NamedTuple, Protocol

from ...core.backends.placement import Placement
from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.protocols.conflict_resolution import BEGINNING, HlcTimestamp, tick
from ...core.protocols.key_versions import (
    ABSENT,
    NEVER,
    KeyState,
    Version,
    encode_version,
    is_same_write,
    merge,
    retimed,
    write_stamp,
)
from ...core.protocols.record_keys import carry_counter_overflow
from ...core.protocols.ring_hash import segment_of
from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.messages import VersionWire, Write, size_of
from ...core.storage.index_ranges import IndexRange, IndexUnusable
from ...core.storage.lifetime import Lifetime
from ...core.storage.rows import Item, TableEntry, is_reserved_key
from ...core.storage.value_codec import decode, encode
from ...core.values import Value
from ..ids.system_rows import SystemRows as SystemRows
from .shard_search import Position, ShardQuery, search
from .version_table import VersionsInMemory, VersionTable

MAX_CLOCK_DRIFT_MS = 3_600_000
"""Timestamps further ahead of the local clock than this are rejected, so that one wrong clock
cannot win every conflict for years.
"""
JOURNAL = "journal"
"""The system table with one row per batch of this node's writes, keyed by number."""

EXPIRED_MS = 60_000
"""How long the version of an expired entry is retained. This must exceed the clock skew between
nodes.
"""
MAX_TOMBSTONES_PER_PURGE = 1_000
"""The maximum number of tombstones that one call of `collect` discards."""

NODE = "node"
"""The system table that holds a node's own metadata."""

Deletion = tuple[str, str, HlcTimestamp]
"""A tombstone: its table, key and timestamp."""


class KeyChange(NamedTuple):
    """The new state of one key. If `version` is None, the key is removed without a tombstone."""

    table: Table
    versions: VersionTable
    key: str
    entry: TableEntry | None
    version: Version | None
    expires: int


class ReplicaStore(Protocol):
    """The interface that the replica needs to the backend."""

    def replicated(self, name: str) -> tuple[Table, VersionTable] | None:
        """Return the named table, loaded, and its versions; None if it is not replicated."""

    def apply(self, changes: Sequence[KeyChange], rows: SystemRows) -> int:
        """Apply `changes` in memory immediately, and store them in one commit with `rows`.

        Returns the commit's ticket.
        """


class OriginProvider(Protocol):
    """Chooses the origin under which a node writes (`cluster/replication/stale_restore.py`)."""

    def claim(self) -> None:
        """Prepare to timestamp a local write. This may change `Replica.origin`."""


@dataclass(slots=True)
class MergeResult:
    """The result of merging another node's writes."""

    ticket: int = 0
    """The ticket to wait for before acknowledging the writes, or 0 if there is none."""
    applied: int = 0
    """The number of keys that changed."""
    conflicts: int = 0
    """The number of keys whose different value was replaced."""
    stale: list[tuple[str, str]] | None = None
    """The (table, key) pairs for which the sender lacks changes that this node has."""
    lacking: list[tuple[str, str]] = field(default_factory=list)
    """The (table, key) pairs of entities whose earlier transitions have not arrived here."""
    unknown: int = 0
    """The number of writes to tables that this program does not have."""
    rejection: str = ""
    """If all writes were rejected, the reason, for the log. The sender must retain them."""
    rejected_writer: str = ""
    """The node whose clock has caused the rejection."""


class Replica:
    """The replicated data of one node. Not thread-safe."""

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
        """The name under which this node writes timestamps and increments. It differs for each
        epoch of the data directory, and is set before the first write.
        """
        self.last = BEGINNING
        """The HLC: the latest timestamp that this node has issued or observed."""
        self.floor = BEGINNING
        """Tombstones older than this have been or are about to be collected, so incoming ones are
        ignored.
        """
        self.lifetimes: dict[str, Lifetime] = {}
        """The lifetime of each slot's tables. Incoming rows may predate it."""
        self._store = store
        self._origin_provider: OriginProvider | None = None

    # --- queries ----------------------------------------------------------------------------------

    @property
    def tables(self) -> list[str]:
        """The names of the program's replicated tables, sorted."""
        return sorted(self.placements)

    def copies(self, table: str) -> int | None:
        """Return the number of replicas of each key in a table, or None for all members.

        A table that only another version of the program has is None too: nothing is handed off.
        """
        placement = self.placements.get(table)
        return None if placement is None else placement.copies

    def consistency(self, table: str) -> str:
        """Return the consistency level of a table's cell: `eventual` or `causal`."""
        return self.placements[table].consistency

    def digests(self, table: str) -> Mapping[int, int]:
        """Return a digest of the keys and versions of each non-empty segment."""
        return self._versions(table).digests

    def present(self, table: str) -> Mapping[int, int]:
        """Return a digest of the keys and versions of each segment, excluding tombstones."""
        return self._versions(table).present

    def segments(self, table: str) -> list[int]:
        """Return the segments in which this node holds any key, sorted."""
        return self._versions(table).segments()

    def size(self, table: str, segment: int) -> int:
        """Return the number of keys that this node holds in a segment, including tombstones."""
        return self._versions(table).size(segment)

    def keys_of(self, table: str, segment: int) -> list[str]:
        """Return the sorted keys of a segment, including tombstones."""
        return self._versions(table).keys_of(segment)

    def summary(self, table: str, segment: int) -> list[tuple[str, VersionWire]]:
        """Return the sorted keys of a segment with their versions, including tombstones."""
        items = self._versions(table).items_of(segment)
        return [(key, to_wire(version)) for key, version in items]

    def version(self, table: str, key: str) -> Version | None:
        """Return the local version of a key, or None if the key is unknown."""
        return self._versions(table).get(key)

    def knows(self, table: str, key: str, version: VersionWire) -> bool:
        """Return whether the local version covers `version`, making a merge a no-op."""
        held = self._versions(table).get(key)
        return held is not None and covers(held, from_wire(version))

    def write_of(self, table: str, key: str) -> Write | None:
        """Return the local state of a key as a `Write`, or None if the key is unknown."""
        replicated = self._replicated(table)
        return None if replicated is None else _write_of(*replicated, key)

    def writes_of(self, table: str, keys: Iterable[str]) -> list[Write]:
        """Return the local state of several keys as writes, omitting unknown keys."""
        replicated = self._replicated(table)
        if replicated is None:
            return []
        return [write for key in keys if (write := _write_of(*replicated, key)) is not None]

    def states_of(self, table: str, keys: Iterable[str], values: bool) -> list[Write]:
        """Return the same as `writes_of`, but with values only if `values` is set."""
        if values:
            return self.writes_of(table, keys)
        versions = self._versions(table)
        writes = []
        for key in keys:
            if (info := versions.info(key)) is not None:
                kind = "" if info.present else None  # None marks a tombstone
                writes.append(Write(table, key, to_wire(info.version), kind, "", 0, info.expires))
        return writes

    def index_range(self, table: str, text: str, low: bytes, high: bytes) -> IndexRange:
        """Return a range of an index that a peer names. Raises IndexUnusable if it is unknown."""
        replicated = self._replicated(table)
        indexes = None if replicated is None else replicated[0].indexes
        if indexes is None or text not in indexes:
            raise IndexUnusable
        return IndexRange(indexes[text].index, low, high)

    def search(
        self,
        table: str,
        query: ShardQuery,
        after: Position | None,
        limit: int,
        max_bytes: int,
        segments: Container[int] | None = None,
    ) -> tuple[list[Write], Position | None, int]:
        """Examine up to `limit` positions after `after`, for about `max_bytes` of matching rows.

        Returns the rows, only those of `segments` if given; the last position examined, or None if
        there are no more; and the type flags of the index. Raises IndexUnusable.
        """
        replicated = self._replicated(table)
        if replicated is None or limit <= 0:
            return [], None, 0
        positions, flags = search(replicated[0], query, after, limit)
        writes: list[Write] = []
        for position in positions:
            key = position[1]
            if segments is not None and segment_of(key) not in segments:
                continue
            for write in self.states_of(table, (key,), query.values):
                writes.append(write)
                max_bytes -= size_of(write)
            if max_bytes <= 0:
                return writes, position, flags
        return writes, positions[-1] if len(positions) == limit else None, flags

    def count(self, table: str, segment: int) -> int:
        """Return the number of keys in a segment that have an entry, excluding reserved keys."""
        return sum(1 for _ in self.visible(table, segment))

    def visible(self, table: str, segment: int) -> Iterator[str]:
        """Yield, in order, the keys of a segment that a slot's `keys` would list."""
        replicated = self._replicated(table)
        if replicated is not None:
            rows, versions = replicated
            keys = versions.keys_of(segment)
            yield from (key for key in keys if rows.has(key) and key[:2] != "__")

    def has_entry(self, table: str, key: str) -> bool:
        """Return whether a key has an entry."""
        replicated = self._replicated(table)
        return replicated is not None and replicated[0].has(key)

    def contents(self, table: str) -> dict[str, tuple[Version | None, Value]]:
        """Return the version and value of every entry, for the simulator's checks."""
        replicated = self._replicated(table)
        if replicated is None:
            return {}
        rows, versions = replicated
        return {key: (versions.get(key), entry.value) for key, entry in rows.scan()}

    def _replicated(self, name: str) -> tuple[Table, VersionTable] | None:
        return self._store.replicated(name)

    def _versions(self, name: str) -> VersionTable:
        """Return the versions of a table, which are empty if it is not replicated."""
        replicated = self._store.replicated(name)
        return VersionsInMemory(name) if replicated is None else replicated[1]

    # --- timestamps -------------------------------------------------------------------------------

    def set_origin_provider(self, provider: OriginProvider) -> None:
        """Consult `provider` before each write from now on.

        Used when `origin` may have written more than the local data records.
        """
        self._origin_provider = provider

    def tick(self, after: HlcTimestamp = BEGINNING) -> HlcTimestamp:
        """Return a timestamp for a local write, later than `after` and all timestamps seen."""
        if self._origin_provider is not None:
            self._origin_provider.claim()
        return self.now(after)

    def now(self, after: HlcTimestamp = BEGINNING) -> HlcTimestamp:
        """Return a timestamp later than `after` and all timestamps seen. Not for writes."""
        self.last = carry_counter_overflow(
            tick(max(self.last, after), self.clock.wall(), self.origin)
        )
        return self.last

    def rejected_for_ms(self) -> int:
        """Return for how many more milliseconds peers will reject this node's writes, or 0.

        Timestamps never decrease, so after the clock was far ahead they stay ahead until the peers'
        clocks come close.
        """
        ahead = self.last.physical - self.clock.wall()
        return max(0, ahead - MAX_CLOCK_DRIFT_MS) if self.placements else 0

    def observe(self, stamp: HlcTimestamp) -> bool:
        """Advance the HLC so that all future timestamps are later than `stamp`.

        Returns False, and does nothing, if `stamp` is too far in the future.
        """
        if stamp.physical - self.clock.wall() > MAX_CLOCK_DRIFT_MS:
            return False
        if stamp > self.last:
            self.last = stamp
        return True

    # --- merging ---------------------------------------------------------------------------------

    def merge(self, writes: Sequence[Write], rows: SystemRows | None = None) -> MergeResult:
        """Merge another node's writes, and store `rows` in the same commit. This is idempotent.

        No handlers or invariants run. Running transactions that have read a changed key will be
        retried.
        """
        latest = max((write.version.stamp for write in writes), default=BEGINNING)
        if not self.observe(HlcTimestamp(*latest)):
            ahead = latest[0] - self.clock.wall()
            return MergeResult(
                rejection=(
                    f"writes of '{latest[2]}' are {ahead // 1000} s ahead of this node's clock: "
                    f"they will be accepted in {(ahead - MAX_CLOCK_DRIFT_MS) // 1000} s, "
                    "or once this clock is corrected"
                ),
                rejected_writer=latest[2],
            )
        result = MergeResult(stale=[])
        changes: dict[tuple[str, str], KeyChange] = {}
        for write in writes:
            replicated = self._replicated(write.table)
            if replicated is None:
                result.unknown += 1
            else:
                self._merge(write, *replicated, changes, result)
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
        """Merge one write into `changes`, the uncommitted result of the writes before it."""
        row_id = (write.table, write.key)
        pending = changes.get(row_id)
        local_version = versions.get(write.key) if pending is None else pending.version
        remote_version = from_wire(write.version)
        if local_version is None and 0 < write.expires < self.clock.wall() - EXPIRED_MS:
            return  # already discarded here, as it will be on the sender
        if self._is_collected_tombstone(write, local_version, remote_version):
            return
        if write.past and table.beside is not None:
            table.beside.hear(write.past)  # even a superseded transition happened
            # The transition follows a version that this node has not seen, so its history has a
            # gap.
            if write.after > version_ordinal(local_version):
                result.lacking.append(row_id)
        if local_version is not None and covers(local_version, remote_version):
            if local_version != remote_version and result.stale is not None:
                result.stale.append(row_id)
            return
        entry = table.entry(write.key) if pending is None else pending.entry
        local_state = NEVER if local_version is None else state_of(local_version, entry)
        merged = merge(local_state, _state_of_write(write, remote_version))
        if merged.version != remote_version and result.stale is not None:
            result.stale.append(row_id)
        is_overwritten = (
            local_version is not None and merged.version.stamp != local_state.version.stamp
        )
        if (
            is_overwritten
            and entry is not None
            and (merged.value is ABSENT or merged.value != entry.value)
        ):
            result.conflicts += 1
        written, expires = write.written, write.expires
        if local_state.stamp > remote_version.stamp and (
            own := pending or versions.info(write.key)
        ):
            # Only its increments are new: this node has changed the expiry time since.
            written = 0 if entry is None else entry.written
            expires = own.expires
        after = None if merged.value is ABSENT else TableEntry(merged.value, written, expires)
        change = KeyChange(table, versions, write.key, after, merged.version, expires)
        if (expires or table.timed) and write.table in self.lifetimes:
            change = _with_lifetime(change, self.lifetimes[write.table], self.clock.wall())
        changes[row_id] = change

    def _is_collected_tombstone(
        self, write: Write, local_version: Version | None, remote_version: Version
    ) -> bool:
        """Return whether a write is a tombstone that all members saw and that may be collected.

        Such a write must not delete increments that this node has made since.
        """
        return (
            write.kind is None
            and not write.expires
            and remote_version.stamp < self.floor
            and (local_version is None or write_stamp(local_version.stamp) == BEGINNING)
        )

    def merge_history(self, write: Write) -> None:
        """Take only the history lines from a write. They are stored with the next commit."""
        replicated = self._replicated(write.table)
        if replicated is not None and replicated[0].beside is not None:
            replicated[0].beside.hear(write.past)

    # --- a changed `ttl` --------------------------------------------------------------------------

    def page(self, table: str, after: str | None) -> list[Item]:
        """Return the next rows of a table that this node holds, in key order."""
        replicated = self._replicated(table)
        return [] if replicated is None else replicated[0].items(after, limits.VALIDATION_ROWS)

    def retime(self, table: str, page: list[Item], lifetime: Lifetime, time: int) -> bool:
        """Apply a lifetime to a page that was just read, and return whether any row changed.

        Nothing is sent: every node does the same, and anti-entropy settles the differences.
        """
        replicated = self._replicated(table)
        assert replicated is not None
        rows, versions = replicated
        changes = []
        for key, entry in page:
            old = KeyChange(rows, versions, key, entry, versions.get(key), entry.expires)
            new = _with_lifetime(old, lifetime, time)
            if new is not old:
                changes.append(new)
        if changes:
            self._store.apply(changes, {})
        return bool(changes)

    # --- garbage collection -----------------------------------------------------------------------

    def forget(self, table: str, keys: Iterable[str], rows: SystemRows | None = None) -> int:
        """Remove keys that other nodes hold, without leaving tombstones. Returns the ticket."""
        replicated = self._replicated(table)
        if replicated is None:
            return 0
        local_table, versions = replicated
        removals = [
            KeyChange(local_table, versions, key, None, None, 0)
            for key in keys
            if versions.get(key) is not None
        ]
        return self._store.apply(removals, rows or {}) if removals or rows else 0

    def collect(
        self,
        before: HlcTimestamp,
        rows_for: Callable[[list[Deletion]], SystemRows] = lambda removals: {},
    ) -> int:
        """Discard a bounded number of tombstones older than `before`, and return how many.

        All members must already have these tombstones. The rows that `rows_for` builds from them
        are stored in the same commit.
        """
        removals: list[KeyChange] = []
        deletions: list[Deletion] = []
        for name in self.tables:
            replicated = self._replicated(name)
            if replicated is None:
                continue
            table, versions = replicated
            for key in versions.take_deleted(before, MAX_TOMBSTONES_PER_PURGE - len(removals)):
                version = versions.get(key)
                if not table.has(key) and version is not None:
                    removals.append(KeyChange(table, versions, key, None, None, 0))
                    deletions.append((name, key, version.stamp))
        rows = dict(rows_for(deletions))
        if before > self.floor:
            self.floor = before
            rows[NODE, "floor"] = encode_version(Version(before))
        if removals or rows:
            self._store.apply(removals, rows)
        return len(removals)

    def expire(self) -> int:
        """Discard the versions of entries that expired over EXPIRED_MS ago, and return how many.

        Every node does this at about the same time, without coordination.
        """
        before = self.clock.wall() - EXPIRED_MS
        removals: list[KeyChange] = []
        for name in self.tables:
            replicated = self._replicated(name)
            if replicated is None:
                continue
            table, versions = replicated
            keys = list(versions.take_expired(before))
            if table.rules.ttl is None:  # the `ttl` was removed, so the remaining rows stay
                keys = [key for key in keys if not table.has(key)]
            removals += [KeyChange(table, versions, key, None, None, 0) for key in keys]
        if removals:
            self._store.apply(removals, {})
        return len(removals)


def _with_lifetime(row: KeyChange, lifetime: Lifetime, time: int) -> KeyChange:
    """Return a key's state after a change of `ttl` at `time`, or `row` if it is unaffected."""
    if row.entry is None or row.version is None or is_reserved_key(row.key):
        return row
    entry = lifetime.applied(row.entry, time)
    if entry is row.entry:
        return row
    if entry is None:
        return row._replace(entry=None)
    version = retimed(row.version, entry.expires)
    return row._replace(entry=entry, version=version, expires=entry.expires)


# --- versions and entries on the wire ------------------------------------------------------------


def to_wire(version: Version) -> VersionWire:
    """Convert a version to its wire format."""
    return VersionWire((*version.stamp,), dict(version.added) if version.added else None)


def from_wire(wire: VersionWire) -> Version:
    """Convert a version from its wire format."""
    physical, logical, node = wire.stamp
    return Version(HlcTimestamp(physical, logical, intern(node)), wire.added or None)


def covers(mine: Version, other: Version) -> bool:
    """Return whether `mine` includes every change in `other`."""
    if mine.stamp < other.stamp:
        return False
    # Increments count only on top of the same write. A later write supersedes them.
    if not (other.added and is_same_write(mine, other)):
        return True
    known = mine.added or {}
    return all(
        known.get(node, (0, 0))[0] >= count for node, (count, _) in (other.added or {}).items()
    )


def state_of(version: Version, entry: TableEntry | None) -> KeyState:
    """Return the state of a key, for `key_versions.merge`."""
    return KeyState(version, ABSENT if entry is None else entry.value)


def entry_of_write(write: Write) -> TableEntry | None:
    """Return the entry that a write stores, or None for a deletion.

    Raises SomaError if the value cannot be decoded.
    """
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
    """Return the `Write` for an entry, including its entity's history, if any.

    Raises SomaError if the value cannot be encoded.
    """
    if entry is None:
        return Write(table, key, to_wire(version), None, "", 0, expires, past)
    kind, text = encode(entry.value)
    return Write(table, key, to_wire(version), kind, text, entry.written, entry.expires, past)


def version_ordinal(version: Version | None) -> int:
    """Return a number that increases with the causal order of versions, or 0 for None."""
    if version is None:
        return 0
    physical, logical, _ = version.stamp
    return (physical << 20) + min(logical, 1 << 20)


def _write_of(table: Table, versions: VersionTable, key: str) -> Write | None:
    """Return the state of a key with its entity history as a `Write`, or None if unknown."""
    info = versions.info(key)
    if info is None:
        return None
    entry = table.entry(key)
    past = "" if table.beside is None else table.beside.lines(key)
    return write_from(table.name, key, info.version, entry, info.expires, past)
