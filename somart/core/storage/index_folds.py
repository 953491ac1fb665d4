"""Sums, extremes and groups over index entries (design/storage.md).

The last column of such an index is a String, `|key,key|cell|cell|`. Numbers are decimal text, which
keeps the places of a Decimal and which PostgreSQL adds exactly. Other values are text that sorts as
they do. An empty cell is `()`.

The total of a group has the same form as one row, so totals of disjoint rows can be folded again.
"""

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


ALL_GROUPS = 2**31 - 1
"""The size of a ranking that skips no group."""


class Ranking(NamedTuple):
    """The first `size` groups and those that tie with the last of them.

    They are ordered by the sum at the position `measure`, or else by their numbers of rows. Only
    complete totals can be ranked: a group may be small in each shard, and yet the largest.
    """

    measure: int | None
    descending: bool
    size: int

    def leaders[T](self, groups: list[T], scores: Sequence[Value]) -> list[T]:
        """Return those of the groups that it selects, in their given order."""
        leading = set(sorted(scores, reverse=self.descending)[: self.size])
        return [group for group, score in zip(groups, scores, strict=True) if score in leading]


def ranking_of(measure: int | None, descending: bool, size: Value) -> Ranking | None:
    """Return the ranking for the argument of a `take`, unless that may need all groups."""
    is_limit = type(size) is int and 0 < size < ALL_GROUPS
    return Ranking(measure, descending, size) if is_limit else None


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

    def keys(self, total: bytes) -> list[Value]:
        """Return the keys in a result of `fold`."""
        keys = total.split(b"|", 2)[1].decode("utf-8", "surrogatepass")
        return list(map(_key_value, keys.split(","))) if keys else []

    def values(self, total: bytes) -> list[Value]:
        """Return the measures in a result of `fold`."""
        return list(map(Cell.decode, self.measures, total.split(b"|")[2:]))

    def measure(self, totals: Iterable[Total], position: int) -> list[Value]:
        """Return one measure of each result of `fold`."""
        decode = self.measures[position].decode
        return [decode(total.split(b"|")[2:-1][position]) for total, _ in totals]

    def leaders(self, totals: list[Total], ranking: Ranking | None) -> list[Total]:
        """Return the totals that a ranking selects."""
        if ranking is None:
            return totals
        if ranking.measure is None:
            return ranking.leaders(totals, [size for _, size in totals])
        return ranking.leaders(totals, self.measure(totals, ranking.measure))

    def fold(self, entries: Sequence[bytes]) -> list[Total]:
        """Return a total for each group of entries, which must have no markers."""
        groups = sorted(self._grouped(entries).items())
        return [(self._total(parts), len(parts) // self._width) for _, parts in groups]

    def _total(self, parts: list[bytes]) -> bytes:
        """Return the total of some entries, with the keys of the first, from all their parts."""
        width = self._width
        if len(parts) == width:
            cells = parts[2:-1]
        else:
            cells = [cell.combine(parts[at::width]) for at, cell in enumerate(self.measures, 2)]
        return b"|".join([b"0", parts[1], *cells, b"\0\xfe"])

    def combined(self, totals: Sequence[Total]) -> Total:
        """Add up results of `fold`, whatever their keys."""
        entries, sizes = zip(*totals, strict=True)
        return self._total(b"|".join(entries).split(b"|")), sum(sizes)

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
        groups: defaultdict[bytes, list[bytes]] = defaultdict(list)
        sizes: defaultdict[bytes, int] = defaultdict(int)
        for entry, size in totals:
            parts = self._split(entry)
            groups[parts[1]] += parts
            sizes[parts[1]] += size
        return [(self._total(groups[keys]), sizes[keys]) for keys in sorted(groups)]

    def without_keys(self, total: bytes, count: int) -> bytes:
        """Return a total without its first keys, to be merged with those that differ in them."""
        start, keys, rest = total.split(b"|", 2)
        return b"|".join([start, b",".join(keys.split(b",")[count:]), rest])
