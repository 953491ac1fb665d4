"""The handle of a table in the database, and the stored form of its rows."""

from __future__ import annotations

from collections.abc import Callable
from sys import maxsize
from typing import TYPE_CHECKING

from ...base import limits
from ...errors import type_error
from ...model.query import Columns
from ...model.slot_properties import SlotRules
from ...storage.rows import Key, TableEntry
from ...storage.value_codec import check_key, decode, encode
from ..sqlite.encryption import SEALED, Cipher
from .index_layout import IndexLayout

if TYPE_CHECKING:
    from .ids import IdBlocks

NEW_RECORDS = 1 << 62
"""Record keys from here on are provisional: the database numbers records at their commit."""


class RemoteTable:
    """The `TableHandle` of a table in one or more databases.

    * `declared`: the indexes that this program needs.
    * `ids`: set for a counter of `next_id`, which has no rows.
    """

    strong = remote = durable = True
    merges_increments = False
    backend = "postgresql"

    def __init__(self, name: str, rules: SlotRules, log: bool, ids: IdBlocks | None = None) -> None:
        self.name = name
        self.rules = rules
        self.log = log
        self.many = maxsize
        self.on_many: Callable[[int], None] = lambda _count: None
        self.ids = ids
        self.declared: list[Columns] = []
        self.listeners: list[Callable[[PostgresTable, Key | None], None]] = []


class PostgresTable(RemoteTable):
    """A table in one database. `id`, `layout` and `cipher` are set when the store is opened.

    * `pending`: the latest write of each key among this node's unfinished commits.
    * `staleness`: the moving share of its cached rows that have turned out to be outdated.
    * `estimate`: its number of rows a short while ago.
    """

    def __init__(self, name: str, rules: SlotRules, log: bool, ids: IdBlocks | None = None) -> None:
        super().__init__(name, rules, log, ids)
        self.id = 0
        self.layout = IndexLayout(0, 0, (), 0)
        self.cipher: Cipher | None = None
        self.pending: dict[Key, Write] = {}
        self.staleness = 0.0
        self.estimate = 0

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
        tag, stored = encode(entry.value)
        if self.cipher is None or not self.rules.encrypted:
            return tag, stored.encode()
        return SEALED, self.cipher.seal(f"{tag}\n{stored}", self.associated_data(key))

    def _check_key(self, key: str) -> None:
        check_key(key)
        if 4 * len(key) > limits.POSTGRES_KEY_BYTES < (size := len(key.encode())):
            raise type_error(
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
            stored = _text(content)
        elif self.cipher is None:
            raise type_error(f"'{self.name}' has encrypted rows: start the node with --key-file")
        else:
            kind, _, stored = self.cipher.open(content, self.associated_data(key)).partition("\n")
        return TableEntry(decode(kind, stored), written, expires, version)

    def notify(self, key: Key | None) -> None:
        """Tell the listeners that a key has changed, or with None that any may have."""
        for listener in self.listeners:
            listener(self, key)


class Write:
    """A row in its stored form, or a deletion. `existed` is None if the key was not read before.

    Raises SomaError if the row cannot be stored.
    """

    __slots__ = ("_indexed", "content", "entry", "existed", "key", "kind", "table")

    def __init__(
        self, table: PostgresTable, key: Key, entry: TableEntry | None, existed: bool | None
    ) -> None:
        self.table = table
        self.key = key
        self.entry = entry
        self.existed = existed
        self.kind, self.content = ("", b"") if entry is None else table.encode(key, entry)
        self._indexed: tuple[IndexLayout, tuple[bytes | None, list[bytes]]] | None = None

    @property
    def is_new_record(self) -> bool:
        return self.table.log and self.key >= NEW_RECORDS

    def index_row(self, layout: IndexLayout) -> tuple[bytes | None, list[bytes]]:
        """Return the row's shape and index keys in a layout."""
        if self.entry is None or not layout.indexes:
            return None, []
        if self._indexed is None or self._indexed[0] is not layout:
            self._indexed = layout, layout.index_row(self.key, self.entry)
        return self._indexed[1]


def _text(content: bytes) -> str:
    try:
        return content.decode()
    except UnicodeDecodeError:
        raise type_error(f"damaged record in the database: {content[:40]!r}") from None
