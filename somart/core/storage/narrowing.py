"""Further conditions on the rows of a range, with which a store can skip rows (design/storage.md).

They only save reads. A store may ignore them, so the query tests every row that it gets.
"""

from typing import NamedTuple


class Intersection(NamedTuple):
    """The other values of one `column` with which an entry must occur in its index.

    For the items of a List, the same row has those entries. Otherwise the rows are links, and other
    rows have entries with the same values in the remaining columns.

    `head` has the parts before the column, and `own` the part that the range fixes, if it does.
    The other values are encoded as whole `parts`, or as the `prefixes` of parts.
    """

    column: int
    head: bytes
    own: bytes
    parts: tuple[bytes, ...]
    prefixes: tuple[bytes, ...]

    def starts(self) -> list[bytes]:
        """Return what the entries of each other range begin with."""
        return [self.head + part for part in (*self.parts, *self.prefixes)]


def probe_sizes(limit: int | None) -> list[int]:
    """Return the growing sizes to which a store counts ranges, until one is shorter.

    It then starts from that range. If all are far longer than a page of `limit` rows, it reads its
    own range in order, since common values are likely to fill the page soon.
    """
    sizes = [64 * 8**step for step in range(6)]
    return [size for size in sizes if limit is None or size <= 256 * limit]


class Substring(NamedTuple):
    """A substring of some String in a row or, with `is_lowercase`, of that String in lower case."""

    text: str
    is_lowercase: bool


Substrings = tuple[tuple[Substring, ...], ...]
"""Alternatives: a row has all substrings of at least one. Without any, every row qualifies."""
