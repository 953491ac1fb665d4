"""The handle of a table in the database, and the stored form of its rows."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from sys import maxsize
from typing import NamedTuple
from unicodedata import unidata_version

from ....core.backends.sqlite.encryption import SEALED, Cipher
from ....core.base import limits
from ....core.errors import invalid_value, type_error
from ....core.model.slot_properties import SlotRules
from ....core.storage.indexes import FORMAT, Index
from ....core.storage.rows import HeaderKey, Key, RowHeader, TableEntry
from ....core.storage.value_codec import (
    BINARY,
    check_key,
    decode,
    decode_tagged,
    encode_stored,
    tagged,
)
lazy from .ids import IdCounter

NEW_RECORDS = 1 << 62
"""Record keys from here on are provisional: the database numbers records at their commit."""


class RemoteTable:
    """The `TableHandle` of a table in one or more databases.

    * `declared`: the indexes that this program needs.
    * `ids`: set for a counter of `next_id`, which has no rows.
    """

    strong = remote = durable = has_headers = True
    merges_increments = False
    backend = "postgresql"

    def __init__(
        self, name: str, rules: SlotRules, log: bool, ids: IdCounter | None = None
    ) -> None:
        self.name = name
        self.rules = rules
        self.log = log
        self.many = maxsize
        self.on_many: Callable[[int], None] = lambda _count: None
        self.ids = ids
        self.declared: list[Index] = []
        self.listeners: list[Callable[[PostgresTable, Key | None], None]] = []


class StoredIndex(NamedTuple):
    """A row of `soma.indexes`, and whether the index has pending entries."""

    id: bytes
    machine: PostgresTable | None
    complete: bool
    has_pending: bool


class PostgresTable(RemoteTable):
    """A table in one database. `id` and `cipher` are set when the store is opened.

    * `indexes`: those in the database that this node maintains, as of a short while ago.
    * `has_foreign_indexes`: the database has indexes whose entries this node cannot compute.
    * `has_server_entries`: the server computes entries for its writes, because an index has
      states or is unknown to this node.
    * `pending`: the latest write of each key among this node's unfinished commits.
    * `staleness`: the moving share of its cached rows that have turned out to be outdated.
    * `doubts`: how many more new keys are looked up, because one was wrongly assumed absent.
    * `estimate`: its number of rows a short while ago.
    """

    def __init__(
        self, name: str, rules: SlotRules, log: bool, ids: IdCounter | None = None
    ) -> None:
        super().__init__(name, rules, log, ids)
        self.id = 0
        self.indexes: dict[Index, StoredIndex] = {}
        self.has_foreign_indexes = self.has_server_entries = False
        self.cipher: Cipher | None = None
        self.pending: dict[Key, Write] = {}
        self.staleness = 0.0
        self.estimate = self.doubts = 0

    @property
    def has_states(self) -> bool:
        """Whether it belongs to a state machine."""
        return ".#machine." in self.name

    def index_id(self, index: Index) -> bytes:
        """Return the id of an index, which only nodes that compute the same entries share."""
        version = f"{FORMAT}, Unicode {unidata_version}" if index.uses_unicode else FORMAT
        return blake2b(f"{version} {self.name} {index.text}".encode(), digest_size=8).digest()

    def has_complete(self, index: Index) -> bool:
        return index in self.indexes and self.indexes[index].complete

    def awaits(self, index: Index) -> bool:
        """Return whether an index is being built, and the table is too large to scan meanwhile."""
        is_large = self.estimate > limits.POSTGRES_UNINDEXED_ROWS
        return is_large and index in self.declared and not self.has_complete(index)

    def encode_key(self, key: Key) -> bytes:
        """Return a key's stored form, which sorts as the key does."""
        found: bytes = key.to_bytes(8) if self.log else key.encode("utf-8", "surrogatepass")
        return found

    def decode_key(self, stored: bytes) -> Key:
        return int.from_bytes(stored) if self.log else stored.decode()

    def encode(self, key: Key, entry: TableEntry) -> tuple[str, bytes]:
        """Return a row's kind and content. Raises SomaError if it cannot be stored."""
        if not self.log:
            self._check_key(key)
        tag, stored = encode_stored(entry.value, self.rules.binary)
        if self.cipher is None or not self.rules.encrypted:
            return tag, stored if isinstance(stored, bytes) else stored.encode()
        return SEALED, self.cipher.seal_bytes(tagged(tag, stored), self.associated_data(key))

    def _check_key(self, key: str) -> None:
        check_key(key)
        if 4 * len(key) > limits.POSTGRES_KEY_BYTES < (size := len(key.encode())):
            raise invalid_value(
                f"a key of '{self.name}' has {size} bytes, and on PostgreSQL it can have at most "
                f"{limits.POSTGRES_KEY_BYTES}: use a digest of it, such as sha256(key)"
            )

    def associated_data(self, key: Key) -> str:
        """Return the associated data of an encrypted row. A record is numbered after sealing."""
        return f"{self.name}\0{'' if self.log else key}"

    def decode(
        self, key: Key, version: int, kind: str, content: bytes, written: int, expires: int
    ) -> TableEntry:
        """Return the entry of a stored row. Raises SomaError if it is damaged."""
        if kind != SEALED:
            value = content if kind == BINARY else decode(kind, _text(content))
        elif self.cipher is None:
            raise type_error(f"'{self.name}' has encrypted rows: start the node with --key-file")
        else:
            value = decode_tagged(self.cipher.open_bytes(content, self.associated_data(key)))
        return TableEntry(value, written, expires, version)

    def notify(self, key: Key | None) -> None:
        """Tell the listeners that a key has changed, or with None that any may have."""
        for listener in self.listeners:
            listener(self, key)


RowId = tuple[PostgresTable, Key]


def in_table(table: PostgresTable, row: tuple[object, Key]) -> RowId:
    """Return a row's key in another table. A `HeaderKey` stays one."""
    return HeaderKey((table, row[1])) if type(row) is HeaderKey else (table, row[1])


class Write:
    """A row in its stored form, or a deletion. `existed` is None if the key was not read before.

    If its transaction `has_read` the key, `replaced` is the row that it found, even if expired.
    `version` identifies the transaction. Raises SomaError if the row cannot be stored.
    """

    __slots__ = (
        "_entries",
        "content",
        "entry",
        "existed",
        "has_read",
        "key",
        "kind",
        "replaced",
        "table",
        "version",
    )

    def __init__(
        self, table: PostgresTable, key: Key, entry: TableEntry | None, existed: bool | None
    ) -> None:
        self.table = table
        self.key = key
        self.entry = entry
        self.existed = existed
        self.kind, self.content = ("", b"") if entry is None else table.encode(key, entry)
        self.has_read = False
        self.version = -1
        self.replaced: TableEntry | None = None
        self._entries: dict[Index, list[bytes]] = {}

    @property
    def is_new_record(self) -> bool:
        return self.table.log and self.key >= NEW_RECORDS

    def knows_replaced(self, needs_value: bool) -> bool:
        """Return whether `replaced` is known, and if it `needs_value` is no mere header."""
        return self.has_read and not (needs_value and type(self.replaced) is RowHeader)

    def affects(self, index: Index) -> bool:
        """Return whether it may change the entries of the `replaced` row."""
        return not index.is_unaffected(self.replaced, self.entry)

    def entries(self, index: Index) -> list[bytes]:
        """Return the row's entries. The server puts in the state of its entity."""
        if self.entry is None:
            return []
        if index not in self._entries:
            self._entries[index] = index.entries(self.key, self.entry)
        return self._entries[index]

    @property
    def entry_count(self) -> int:
        """How many entries were computed for it, and at least one for each index."""
        return max(len(self.table.indexes), sum(map(len, self._entries.values())))

    def state_rows(self) -> list[tuple[PostgresTable, Key]]:
        """Return the states that its entries depend on, which must not change during its commit."""
        return [(one.machine, self.key) for one in self.table.indexes.values() if one.machine]


def _text(content: bytes) -> str:
    try:
        return content.decode()
    except UnicodeDecodeError:
        raise type_error(f"damaged record in the database: {content[:40]!r}") from None
