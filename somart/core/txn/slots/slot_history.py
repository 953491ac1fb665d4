"""The previous values of a `versioned` slot, keyed by their rows (design/serving.md).

In history format 3, replacing the value 5 of row 7 at time 1000 adds this record:

    ("7", 1000, 1, "c0ffee00")  ->  {"key": "7", "value": 5, "replaced_at": 1000, "by": "ann", …}

It also has the digests of the `replaced` and the `stored` value. Format 2 lacks those, and the
insertions of handlers. Format 1 has the records of format 2 in one log for the whole slot.
"""

from collections.abc import Callable
from hashlib import sha256
from itertools import count
from typing import NamedTuple
from zlib import crc32

from ...base import limits
from ...base.key_digest import key_digest
from ...context.call_context import BY_HAND, SYSTEM, CallContext, tenant_of
from ...model.slot_properties import CHANGES, VERSION_LOG, history_rules
from ...storage.interface import KeyRange, Reader, TableHandle
from ...storage.rows import Item, TableEntry
from ...storage.value_codec import encode
from ...values import Value, Variant
from ...values.file_references import reference_of
from ...values.slot_keys import escaped, unescaped
from ...values.string_order import sortable
from ...values.tuple_keys import decode_key, encode_key
from ..owner import Owner
from ..transaction import Transaction

Version = dict[str, Value]

LOG_START = "__log_start"
"""The key of the time before which a full log of format 1 may have lost any row's versions."""
_CHECKS_PER_LIMIT = 100
"""How often a row is counted while it gains `VERSIONS_PER_ROW` versions, on average."""
_CREATION = {"created": True, "value": None, "unconverted": True}
"""Marks a handler's insertion. Soma 0.9.0 takes any record without a value for an operator's."""
_PLAIN = frozenset({str, int, float, bool})


class Position(NamedTuple):
    """What orders the records of one row. The `sequence` counts the versions of one `writer`."""

    at: int
    sequence: int
    writer: str

    @classmethod
    def of(cls, key: str) -> Position:
        """Return the position in the key of a record."""
        _, *position = decode_key(key) or []
        return cls(*position)

    @property
    def is_gap(self) -> bool:
        """Whether its record only says that older versions were removed. It is a row's first."""
        return self.at < 0


def version_key(row: str, position: Position) -> str:
    """Return the key of a record. Its first component puts it on the shard of its row."""
    return row_prefix(row) + encode_key(position).removeprefix("(")


def row_prefix(row: str) -> str:
    """Return how the keys of a row's records begin. `row` is their field `key`."""
    prefix = encode_key([row])
    if len(prefix.encode("utf-8", "surrogatepass")) > limits.VERSIONED_KEY_BYTES:
        return encode_key([int(key_digest(row, 10), 16)])  # an Int, unlike any other row's
    return prefix


def prefix_of(key: str) -> str:
    """Return the `row_prefix` in the key of a record."""
    return key[: key.index(" ") + 1]


def newest(prefix: str, limit: int) -> KeyRange:
    """Return the range of the newest records with a `row_prefix`."""
    return KeyRange(prefix, f"{prefix}~", limit, last=True)


def has_old_value(version: Version) -> bool:
    """Return whether a record is that of an update or a deletion."""
    return "value" in version and "created" not in version


def row_digest(stored: Value) -> str:
    """Return a digest of a stored row. It is stored too, so it must not change."""
    return key_digest(encode(_canonical(stored))[1], 6)


def _canonical(value: Value) -> Value:
    """Remove what may differ between a value as it is written, and as it is read again."""
    kind = type(value)
    if kind is dict:
        fields = ((name, item) for name, item in sorted(value.items()) if item is not None)
        return {name: item if type(item) in _PLAIN else _canonical(item) for name, item in fields}
    if kind is list:
        return [_canonical(item) for item in value]
    if kind is bytes:
        return sha256(value).hexdigest()
    if kind is Variant:  # The commit replaces a streamed file by its Bytes.
        file = reference_of(value)
        return file.digest if file else [value.name, _canonical(value.payload)]
    return value


def _author(cause: CallContext) -> Version:
    """Return the fields of a record that say who has written."""
    if cause.handler == BY_HAND:
        return {"by": cause.by, "handler": BY_HAND}
    # For other calls, `cause.by` may be a client's address, which is not to be stored.
    caller = cause.origin
    author: Version = {"by": None if caller is None else caller.user, "handler": cause.handler}
    is_system = caller is SYSTEM or (caller is not None and tenant_of(caller) is not None)
    if author["by"] is None and not is_system:
        author["anonymous"] = True
    return author


class SlotHistory:
    """The `table` with the versions of a slot's `rows`, and the `log` of earlier releases."""

    def __init__(self, rows: TableHandle, cell: Owner) -> None:
        self._cell = cell
        self._engine = cell.app.engine
        sequence = count(1)
        self.next_sequence: Callable[[str], int] = lambda _row: next(sequence)
        self.rows = rows
        self.retention = rows.rules.history_retention
        self.log = self._engine.table(rows.name + VERSION_LOG, rows.rules, log=True)
        self.table = self._engine.table(rows.name + CHANGES, history_rules(rows.rules))
        self.grown: set[str] = set()
        """The prefixes of a sample of the changed rows, whose versions are to be counted."""
        self.form = ""
        """The cell's last migration, if any. Only digests of the same form can be compared."""
        self.upgrade: Callable[[str, Version], TableEntry | None]
        """Returns the old value under a stored key after all migrations, or None if they fail."""
        self.upgrade = lambda _key, version: TableEntry(version["value"])

    def save(
        self,
        transaction: Transaction,
        key: str,
        old: TableEntry | None,
        new: TableEntry | None,
        states: dict[str, str] | None = None,
    ) -> None:
        """Record a write to a stored key. It reads nothing, so it neither waits nor conflicts.

        A deletion keeps the `states` that end with its row.
        """
        cause, row, now = transaction.cause, unescaped(key), self._engine.clock()
        record: Version = {"key": row, "replaced_at": now}
        if old is not None:
            record |= {"value": old.value, "replaced": row_digest(old.value)}
        elif cause is None or cause.handler != BY_HAND:
            record |= _CREATION
        if new is None:
            record["deleted"] = True
        else:
            record["stored"] = row_digest(new.value)
        if self.form:
            record["form"] = self.form
        if states is not None:
            record["states"] = states
        if cause is not None:
            record |= _author(cause)
        position = Position(now, self.next_sequence(row), key_digest(self._cell.app.node, 4))
        transaction.write(self.table, version_key(row, position), TableEntry(record))
        # A hash, because every hundredth write could always miss one of two alternating rows.
        sample = crc32(repr(position).encode()) % limits.VERSIONS_PER_ROW
        if sample < _CHECKS_PER_LIMIT and len(self.grown) < limits.GROWN_ROWS:
            self.grown.add(row_prefix(row))

    def retained_from(self) -> int:
        """Return the time of the oldest change that the retention still covers."""
        return 0 if self.retention is None else max(0, self._engine.clock() - self.retention)

    def current_row(self, reader: Reader, version: Version) -> Item | None:
        """Return the stored key and the entry of a version's row, or None if that is gone."""
        row = version["key"]
        for key in dict.fromkeys((escaped(row), row, sortable(row))):  # all that `unescaped` undoes
            if (entry := reader.get(self.rows, key)) is not None:
                return key, entry
        return None

    def migration_of(self, version: Version) -> int:
        """Return the last migration that was applied to a version, or 0.

        If the slot has moved since, that was another cell's, and says nothing about this one's.
        """
        path = self._cell.soma_path
        return int(version.get("migration", 0)) if version.get("cell", path) == path else 0

    def migrated(self, version: Version, number: int) -> Version:
        """Return a version with the mark that its value has the form of migration `number`."""
        return {**version, "migration": number, "cell": self._cell.soma_path}

    def adopt(self, transaction: Transaction, oldest: list[Item]) -> None:
        """Move the oldest records of the log to their rows. Any node gives them the same keys."""
        if oldest and transaction.count(self.log) >= limits.VERSIONS_PER_LOG:
            start = min(entry.value["replaced_at"] for _, entry in oldest)
            transaction.write(self.table, LOG_START, TableEntry(start))
        for number, entry in oldest:
            version = entry.value
            if migration := self.migration_of(version):
                version = self.migrated(version, migration)
            position = Position(version["replaced_at"], 0, f"{number:0>12}")
            key = version_key(version["key"], position)
            transaction.write(self.table, key, TableEntry(version))
            transaction.write(self.log, number, None)
