"""Arrays in PostgreSQL's binary format, for the parameters of batches.

psycopg inspects each list for its type and shape, which takes longer than packing a small batch.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain, repeat
from struct import Struct, pack

_BOOL, _BYTEA, _BIGINT, _INT, _TEXT = 16, 17, 20, 23, 25
_HEADER, _LENGTH = Struct(">5i"), Struct(">i")
_NULL = _LENGTH.pack(-1)


class Array(bytes):
    """A packed array. The statement must determine its type."""


def _array(oid: int, count: int, items: bytes) -> Array:
    return Array(_HEADER.pack(1, 1, oid, count, 1) + items)


def _fixed(oid: int, code: str, size: int, values: Sequence[int]) -> Array:
    items = chain.from_iterable(zip(repeat(size), values))
    return _array(oid, len(values), pack(">" + f"i{code}" * len(values), *items))


def bools(values: Sequence[bool]) -> Array:
    return _fixed(_BOOL, "?", 1, values)


def ints(values: Sequence[int]) -> Array:
    return _fixed(_INT, "i", 4, values)


def bigints(values: Sequence[int]) -> Array:
    return _fixed(_BIGINT, "q", 8, values)


def byteas(values: Sequence[bytes | None], oid: int = _BYTEA) -> Array:
    items = [_NULL if one is None else _LENGTH.pack(len(one)) + one for one in values]
    return _array(oid, len(values), b"".join(items))


def texts(values: Sequence[str | None]) -> Array:
    return byteas([None if one is None else one.encode() for one in values], _TEXT)
