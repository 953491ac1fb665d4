"""Sums, extremes and groups over index entries (design/storage.md).

The last column of such an index is a String, `|key,key|cell|cell|`. Numbers are decimal text, which
keeps the places of a Decimal and which PostgreSQL adds exactly. Other values are text that sorts as
they do. An empty cell is `()`.

The total of a group has the same form as one row, so totals of disjoint rows can be folded again.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from functools import reduce
from typing import Any, NamedTuple
from urllib.parse import unquote

from ..model.row_expression import GROUP_KEY
from ..values import Value
from ..values.string_order import from_sortable, sortable
from .index_keys import INVERTED, encode_value

_EXACT = Context(MAX_PREC, Emin=MIN_EMIN, Emax=MAX_EMAX)
_BIGINT = 2**63
_RESERVED = re.compile(r"[|,%\x00\x01]")
_CONSTANTS = {"None": None, "True": True, "False": False}
_NUMBERS: dict[str, Any] = {"Int": int, "Decimal": Decimal, "Float": float}

Total = tuple[bytes, int]
"""An entry, and the number of rows that it stands for."""


class Cell(NamedTuple):
    """A key of a fold, or its "sum", "count", "min" or "max" of values of a `type`."""

    function: str
    type: str

    @property
    def is_numeric(self) -> bool:
        return self.function in ("sum", "count") or self.type == "Int"

    def encode(self, value: Value) -> str:
        """Return the text for a row's value. Raises TypeError or ValueError if it has none."""
        if self.function == GROUP_KEY:
            return _key_text(value)
        if value is None:
            return ""
        if self.function == "count":
            return "1"
        if self.type == "String":
            return "0" + str.encode(sortable(value), "utf-8", "surrogatepass").hex()
        if not self.is_numeric:
            return self._ranked(*value)
        if type(value) is not _NUMBERS[self.type]:
            raise TypeError(self.type)
        if type(value) is int and abs(value) >= _BIGINT:
            raise ValueError("PostgreSQL reads an Int cell as a bigint")
        return format(Decimal(value), "f")

    def _ranked(self, number: Value, key: Value) -> str:
        """Of equal numbers such as 1.0 and 1.00, the extreme is that of the first row."""
        if number is None:
            return ""
        if type(number) is not _NUMBERS[self.type]:
            raise TypeError(self.type)
        tie = encode_value(key)[0].translate(INVERTED if self.function == "max" else None)
        return f"{(encode_value(number)[0] + tie).hex()}:{number}"

    def decode(self, text: bytes) -> Value:
        if not text:
            return 0 if self.function in ("sum", "count") else None
        if self.type == "String":
            return from_sortable(bytes.fromhex(text[1:].decode()).decode("utf-8", "surrogatepass"))
        return _NUMBERS[self.type](text.decode().rpartition(":")[2])

    def combine(self, texts: Iterable[bytes]) -> bytes:
        present = list(filter(None, texts))
        if not present:
            return b""
        if self.function in ("min", "max"):
            choose = min if self.function == "min" else max
            return choose(present, key=int) if self.is_numeric else choose(present)
        if self.type == "Int":
            return b"%d" % sum(map(int, present))
        return format(reduce(_EXACT.add, map(Decimal, map(bytes.decode, present))), "f").encode()


def _key_text(value: Value) -> str:
    if type(value) is str:
        return "'" + _RESERVED.sub(lambda match: f"%{ord(match[0]):02x}", value)
    if value is None or type(value) in (int, bool):
        return str(value)
    raise TypeError("equal keys must have the same text")


def _key_value(text: str) -> Value:
    if text[0] == "'":
        return unquote(text[1:])
    return _CONSTANTS[text] if text in _CONSTANTS else int(text)


class Packing:
    """The layout of a packed column: its group keys, and then its `measures`."""

    def __init__(self, cells: Sequence[Cell]) -> None:
        self._cells = cells
        self.measures = [cell for cell in cells if cell.function != GROUP_KEY]
        self.key_count = len(cells) - len(self.measures)
        self._width = len(self.measures) + 3  # with the keys, and what precedes and follows

    def pack(self, values: Sequence[Value]) -> str:
        texts = list(map(Cell.encode, self._cells, values))
        return "|".join(["", ",".join(texts[: self.key_count]), *texts[self.key_count :], ""])

    def unpack(self, total: bytes) -> tuple[list[Value], list[Value]]:
        """Return the keys and the measures in a result of `fold`."""
        _, keys, *texts, _ = total.split(b"|")
        listed = keys.decode("utf-8", "surrogatepass").split(",") if keys else []
        return list(map(_key_value, listed)), list(map(Cell.decode, self.measures, texts))

    def fold(self, entries: Sequence[bytes]) -> list[Total]:
        """Return a total for each group of entries, which must have no markers."""
        width, totals = self._width, []
        for keys, parts in sorted(self._grouped(entries).items()):
            cells = (one.combine(parts[at::width]) for at, one in enumerate(self.measures, 2))
            totals.append((b"|".join([b"0", keys, *cells, b"\0\xfe"]), len(parts) // width))
        return totals

    def _grouped(self, entries: Sequence[bytes]) -> dict[bytes, list[bytes]]:
        """Return the parts of each group's entries, in one flat list."""
        if entries and (keys := self._split(entries[0])[1]) == self._split(entries[-1])[1]:
            parts = b"|".join(entries).split(b"|")  # most batches of a large fold are one group
            if len(parts) / self._width == len(entries) == parts[1 :: self._width].count(keys):
                return {keys: parts}
        groups: defaultdict[bytes, list[bytes]] = defaultdict(list)
        for parts in map(self._split, entries):
            groups[parts[1]] += parts
        return groups

    def _split(self, entry: bytes) -> list[bytes]:
        """Earlier columns and the row's key may contain the delimiter too."""
        return entry.rpartition(b"\xfe")[0].rsplit(b"|", self._width - 1)

    def merge(self, totals: Iterable[Total]) -> list[Total]:
        """Fold totals, or single entries, of disjoint sets of rows."""
        entries, sizes = [], defaultdict[bytes, int](int)
        for entry, size in totals:
            entries.append(entry)
            sizes[self._split(entry)[1]] += size
        return [(entry, sizes[self._split(entry)[1]]) for entry, _ in self.fold(entries)]

    def without_keys(self, total: bytes, count: int) -> bytes:
        """Return a total without its first keys, to be merged with those that differ in them."""
        start, keys, rest = total.split(b"|", 2)
        return b"|".join([start, b",".join(keys.split(b",")[count:]), rest])
