"""The SQL for a range from which the server skips rows (`core/storage/narrowing.py`).

`soma.query` runs it like any other range, so it shares their snapshot and their validation. It
contains only numbers and hexadecimal digits besides its own words.
"""

import re
from collections import defaultdict
from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

from ....core.base import limits
from ....core.storage.entry_tests import EntryTest
from ....core.storage.index_keys import successor
from ....core.storage.indexes import HASH_BYTES, Index
from ....core.storage.narrowing import Intersection, Substring, Substrings, probe_sizes
from ..layout.index_schema import NO_VALUE
from ..layout.schema import VISIBLE
from ..layout.table import PostgresTable
from .entry_tests import TestSql, passes

_ID_BYTES = 8
"""The length of the index's id, with which an entry and its owner begin."""
_UNESCAPED = re.compile(r'[^"\\\x00-\x1f\x7f\ud800-\udfff]+')
"""The characters that JSON stores as they are."""
_ESCAPE = "\\u"
"""A row with this may have any character in an escaped form."""
_DOTTED_I = "\u0130"
_LONGEST_SUBSTRING = 32
_END_OF_CASED_LETTERS = 0x20000


class Page(NamedTuple):
    """The first `limit` rows of a range that have not expired by `now`."""

    table: PostgresTable
    now: int
    low: bytes
    high: bytes
    limit: int | None
    backwards: bool
    has_values: bool
    substrings: Substrings
    among: frozenset[str] | None

    @property
    def direction(self) -> str:
        return "desc" if self.backwards else "asc"

    def listed_keys(self) -> str:
        """Return a query for the keys `among`. It hides their number, so that `in` hashes them."""
        keys = ",".join([rf"\\x{self.table.encode_key(key).hex()}" for key in self.among or ()])
        return f"select unnest((select '{{{keys}}}'::bytea[])) as listed_key"

    def query(self, position: str, source: str, order: str) -> str:
        """Return the query over a `source` that has rows as `r`, and that ends in a condition."""
        values = "r.version, r.kind, r.value" if self.has_values else "0::bigint, null, null::bytea"
        limit = "all" if self.limit is None else min(self.limit, 1 << 62)
        return f"""select {position}, {values}, r.written, r.expires from {source}
            and r.expires not between 1 and {self.now} and {_has_substrings(self.substrings)}
            order by {order} {self.direction} limit {limit}"""


def key_query(page: Page) -> str:
    """Return the query for a page of a table's keys."""
    within = f"key >= {bytes_literal(page.low)} and key < {bytes_literal(page.high)} and {VISIBLE}"
    if page.among is not None:
        row = f"select * from soma.rows where table_id = {page.table.id} and key = listed_key"
        rows = f"({page.listed_keys()} order by 1 {page.direction}) keys, lateral ({row} limit 1) r"
        return page.query("key", f"{rows} where {within}", "listed_key")
    return page.query("key", f"soma.rows r where table_id = {page.table.id} and {within}", "key")


class EntryQuery:
    """Builds the query for a range of an index, in which `e` is one of its entries."""

    def __init__(
        self, page: Page, index: Index, others: Intersection | None, tests: Sequence[EntryTest]
    ) -> None:
        self._page, self._index, self._others = page, index, others
        self._id = page.table.indexes[index].id
        self._low = bytes_literal(self._id + page.low)
        self._high = bytes_literal(self._id + page.high)
        self._within = f"e.entry >= {self._low} and e.entry < {self._high}"
        if tests:
            self._within += f" and {passes(index, list(map(_test_sql, tests)), 'e.entry')}"
        self._row = f"""select * from soma.rows
            where table_id = {page.table.id} and key = substr(e.owner, {_ID_BYTES + 1})"""

    def page(self) -> str:
        """Return the query for the rows or keys."""
        if self._page.among is not None:
            return self.of_keys(len(self._page.among))
        if self._others and self._others.own:
            return self.from_shortest(self._others)
        return self.in_order("true")

    def count(self) -> str:
        """Return the query for the number of entries. It needs rows only if they can expire."""
        source = f"soma.entries e where {self._within}"
        if now := self._page.now:
            source += f" and (select expires not between 1 and {now} from ({self._row}) r)"
        return f"select ''::bytea, count(*), {NO_VALUE} from {source}"

    def in_order(self, test: str) -> str:
        """Return the query that reads the page's own range, if `test` holds."""
        return self._query("soma.entries e", test, "e.entry")

    def of_keys(self, count: int) -> str:
        """Return the query for the entries of the `count` keys that the page is `among`.

        It needs no rows, since the keys are of rows that have not expired.
        """
        page, keys = self._page, self._page.listed_keys()
        if count >= limits.SEARCH_RARE_ENTRIES:
            # Without `is true` this would be a join, which might not keep the range's order.
            source = f"soma.entries where (substr(owner, {_ID_BYTES + 1}) in ({keys})) is true"
        else:
            owned = f"soma.entries where owner = {bytes_literal(self._id)} || listed_key"
            source = f"({keys}) keys, lateral (select entry from {owned} offset 0) e where true"
        return f"""select substr(entry, {_ID_BYTES + 1}), 0::bigint, {NO_VALUE} from {source}
            and entry >= {self._low} and entry < {self._high}
            order by entry {page.direction} limit {page.limit or "all"}"""

    def from_shortest(self, others: Intersection) -> str:
        """Return the query that starts from the shortest range."""
        bounds = [(self._low, self._high)]
        for start in others.starts():
            bounds.append(
                (bytes_literal(self._id + start), bytes_literal(self._id + successor(start)))
            )
        ranges = ", ".join(f"({n}, {low}, {high})" for n, (low, high) in enumerate(bounds))
        within = "soma.entries where entry >= low and entry < high"
        size = f"select count(*) from (select from {within} order by entry limit most) counted"
        shortest = f"""select shorter.*
            from unnest(array{probe_sizes(self._page.limit)}::int[]) most, lateral (
                select * from (values {ranges}) ranges(n, low, high) where ({size}) < most limit 1
            ) shorter limit 1"""
        direction, own = self._page.direction, others.head + others.own
        partners = f"""(
                select distinct suffix from shortest, lateral (
                    select {self._suffix(others, "entries")} from {within} offset 0
                ) other(suffix) where n > 0 order by suffix {direction}
            ) suffixes, lateral (
                select * from {self._continuing(own, "suffix")} order by entry {direction} offset 0
            ) e"""
        return f"""with shortest as materialized ({shortest})
            ({self.in_order("not exists (select from shortest where n > 0)")})
            union all ({self._query(partners, "true", "suffix")})"""

    def _query(self, entries: str, test: str, order: str) -> str:
        tests = " and ".join([test, self._within, *self._occurs_in_others()])
        source = f"{entries}, lateral ({self._row} limit 1) r where {tests}"
        return self._page.query(f"substr(e.entry, {_ID_BYTES + 1})", source, order)

    def _occurs_in_others(self) -> list[str]:
        if (others := self._others) is None:
            return []
        suffix = self._suffix(others, "e")
        sources = [self._continuing(others.head + part, suffix) for part in others.parts]
        for prefix in others.prefixes:
            start = self._id + others.head + prefix
            # The server must look among the row's entries, and not in the range of the prefix.
            begins = f"substr(entry, 1, {len(start)}) = {bytes_literal(start)}"
            sources.append(f"soma.entries where owner = e.owner and {begins}")
        return [f"(select true from {source} limit 1)" for source in sources]

    def _suffix(self, others: Intersection, alias: str) -> str:
        """Return what an entry has in common with its counterparts in the other ranges."""
        entry = f"{alias}.entry"
        if not self._index.has_items:
            row_key = f"length({alias}.owner) - {_ID_BYTES}"
            entry = f"substr({entry}, 1, length({entry}) - ({row_key}))"
        start, room = _ID_BYTES + len(others.head) + 1, self._index.columns[others.column].room
        end = f"position({bytes_literal(bytes(1))} in substr({alias}.entry, {start}, {room}))"
        return f"substr({entry}, {start} + coalesce(nullif({end}, 0), {room + HASH_BYTES}))"

    def _continuing(self, start: bytes, suffix: str) -> str:
        low = f"{bytes_literal(self._id + start)} || {suffix}"
        if self._index.has_items:
            return f"soma.entries where entry = {low}"
        return (
            f"soma.entries where entry >= {low} and entry < {low} || {bytes_literal(bytes([255]))}"
        )


def _test_sql(test: EntryTest) -> TestSql:
    edges = f"array[{', '.join(map(bytes_literal, test.edges))}]::bytea[]"
    return TestSql(test.column, edges, bytes_literal(test.part) if test.part else "")


def _has_substrings(substrings: Substrings) -> str:
    """Return a test of a row's stored text. It passes more rows than the query's condition does."""
    alternatives = [" and ".join(map(_has_substring, required)) for required in substrings]
    return f"({' or '.join(alternatives)})" if alternatives else "true"


def _has_substring(substring: Substring) -> str:
    text = max(_UNESCAPED.findall(substring.text), key=len, default="")[:_LONGEST_SUBSTRING]
    test = _in_lower_case(text) if substring.is_lowercase else _is_stored(text)
    return f"({test} or {_is_stored(_ESCAPE)})"


def _is_stored(text: str) -> str:
    return f"position({bytes_literal(text.encode())} in r.value) > 0"


def _in_lower_case(text: str) -> str:
    """The server converts only ASCII, so that its locale and its version do not matter."""
    text = text.replace("ς", "σ")
    stored = """lower(encode(r.value, 'escape') collate "C")"""
    for character in dict.fromkeys(text):
        for other in _other_cases().get(character, ()):
            stored = f"replace({stored}, {_as_text(other)}, {_as_text(character)})"
    test = f"strpos({stored}, {_as_text(text)}) > 0"
    # The lower case of a dotted capital I has two characters.
    return f"{test} or {_is_stored(_DOTTED_I)}" if set(text) & set(_DOTTED_I.lower()) else test


@cache
def _other_cases() -> dict[str, list[str]]:
    """Return the characters beyond ASCII with each lower case, such as the Kelvin sign for `k`."""
    by_lower_case = defaultdict[str, list[str]](list, {"σ": ["ς"]})
    for character in map(chr, range(128, _END_OF_CASED_LETTERS)):
        if (lower_case := character.lower()) != character:
            by_lower_case[lower_case].append(character)
    return dict(by_lower_case)


def _as_text(text: str) -> str:
    return f"encode({bytes_literal(text.encode())}, 'escape')"


def bytes_literal(data: bytes) -> str:
    """Return the SQL for some bytes."""
    return rf"'\x{data.hex()}'::bytea"
