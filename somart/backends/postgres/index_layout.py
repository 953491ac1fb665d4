"""A table's indexes, and the bytes by which the server orders rows in them.

An index key is the table's id followed by the place of each column (`storage/index_keys.py`), in an
encoding whose byte order is the order of places. A row's *shape* is the table's id followed by the
type flags of all indexed columns. This format is stored, and shared by nodes of all versions.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct

from ...model.query import Columns, field_columns
from ...storage.index_keys import SORTS, IndexKey, column_index_key, index_key
from ...storage.rows import Key, TableEntry, is_reserved_key

VALUE, WRITTEN = "#value", "#written"
"""Columns that stand for a row's whole value and its write time."""

GENERATION = 32
"""A layout's number is its generation times this, plus its number of indexes. Within a generation,
indexes are only appended.
"""

END = b"\xff"
"""Sorts after every encoded place."""

_ENTRY_BYTES = 2_680
"""What a B-tree entry of 2,704 bytes leaves for an index key and the row's key."""

_DOUBLE, _NUMBER = Struct(">d"), Struct(">BQH")
_SIGN, _ALL_BITS = 1 << 63, (1 << 64) - 1


def encode_index_key(sort_key: IndexKey) -> bytes:
    """Encode a place so that numbers sort by value, before all strings, and none is a prefix."""
    if isinstance(sort_key, str):
        return b"\x02" + sort_key.encode().replace(b"\0", b"\0\xff") + b"\0\0"
    rounded = sort_key + 0.0  # also turns -0.0 into 0.0
    bits = int.from_bytes(_DOUBLE.pack(rounded))
    remainder = sort_key - int(rounded) if isinstance(sort_key, int) else 0
    return _NUMBER.pack(1, bits ^ (_ALL_BITS if rounded < 0 else _SIGN), remainder + 0x8000)


class IndexLayout:
    """The indexes that every writer of a table maintains, of which the first are `complete`."""

    def __init__(
        self, table_id: int, number: int, indexes: Sequence[Sequence[str]], complete: int
    ) -> None:
        self.number = number
        self.generation = number // GENERATION
        self.prefix = table_id.to_bytes(4)
        self.indexes: list[Columns] = [tuple(columns) for columns in indexes]
        self.complete = complete
        self.columns = list(dict.fromkeys(column for index in indexes for column in index))
        self.complete_columns = {column for index in indexes[:complete] for column in index}
        self._keyed = [field_columns(index) for index in self.indexes]

    def position(self, columns: Columns) -> int | None:
        """Return the position of a complete index in a row's `places`, from 0."""
        usable = self.indexes[: self.complete]
        return usable.index(columns) if columns in usable else None

    def sorts(self, shapes: Sequence[bytes], column: str) -> int:
        """Return the type flags that rows with these shapes have in a column."""
        offset, found = len(self.prefix) + self.columns.index(column), 0
        for shape in shapes:
            found |= shape[offset]
        return found

    def index_row(self, key: Key, entry: TableEntry) -> tuple[bytes | None, list[bytes]]:
        """Return a row's shape and index keys. States are not in the keys: they are joined."""
        if not self.indexes or is_reserved_key(key):
            return None, []
        sort_keys, flags = {}, bytearray(self.prefix)
        for column in self.columns:
            if column in (VALUE, WRITTEN):
                sort_key, sort = index_key(entry.value if column == VALUE else entry.written)
            else:
                sort_key, sort = column_index_key(column, key, entry.value, "")
            sort_keys[column] = encode_index_key(sort_key)
            flags.append(sort)
        prefix = self.prefix
        keys = [prefix + b"".join([sort_keys[c] for c in one]) for one in self._keyed]
        room = _ENTRY_BYTES - len(str(key).encode("utf-8", "surrogatepass"))
        if max(map(len, keys)) > room:  # this shape makes queries scan, so none misses the row
            return prefix + bytes([sum(SORTS)] * len(self.columns)), [one[:room] for one in keys]
        return bytes(flags), keys


def array_literal(sort_keys: Sequence[bytes]) -> str | None:
    """Return index keys as the string form of a `bytea[]`, since arrays cannot be ragged."""
    return (
        "{" + ",".join([f"\\\\x{sort_key.hex()}" for sort_key in sort_keys]) + "}"
        if sort_keys
        else None
    )
