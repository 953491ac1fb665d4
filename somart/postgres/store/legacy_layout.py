"""The indexes of Soma 0.2, which every writer maintains until the last such node has gone.

An index key is the table's id followed by the key of each column (`storage/legacy_index_keys.py`).
A row's *shape* is the table's id followed by the type flags of all indexed columns.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct

from ...core.storage.legacy_index_keys import (
    SORTS,
    STATE,
    STATE_OF,
    IndexKey,
    column_index_key,
    index_key,
)
from ...core.storage.rows import Key, TableEntry, is_reserved_key

VALUE, WRITTEN = "#value", "#written"
"""Columns that stand for a row's whole value and its write time."""

GENERATION = 32
"""A layout's number is its generation times this, plus its number of indexes. Within a generation,
indexes are only appended.
"""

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


class LegacyLayout:
    """The column lists in `soma.tables`."""

    def __init__(self, table_id: int, number: int, indexes: Sequence[Sequence[str]]) -> None:
        self.number = number
        self.prefix = table_id.to_bytes(4)
        self.indexes = indexes
        self.columns = list(dict.fromkeys(column for index in indexes for column in index))
        self._keyed = [
            [one for one in index if one != STATE and not one.startswith(STATE_OF)]
            for index in indexes
        ]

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
