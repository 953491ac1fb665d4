"""The SQL for the keys of a range, or of the rows that have some words (design/storage.md).

`soma.query` runs it like any other range, so it shares their snapshot and their validation. It
contains only numbers and hexadecimal digits besides its own words.
"""

from collections.abc import Sequence

from ....core.base import limits
from ....core.storage.index_ranges import IndexRange, ItemRange
from ....core.storage.indexes import FIRST, HASH_BYTES, MARKER, SEPARATOR
from ..layout.index_schema import NO_VALUE
from ..layout.table import PostgresTable
from .narrowed_ranges import Page, bytes_literal

_TESTED_PAGES = 4
"""If so many pages of an order have a page of matches, their words need not be read again."""


def key_set_query(
    table: PostgresTable, wanted: IndexRange, limit: int | None, now: int, empty_range: str
) -> str:
    """Return the query for a key set, without the rows that have expired by `now`.

    Reading `empty_range` first gives the index's markers and pending rows. The last result has the
    number of keys and, within the limit, the keys. Sorting them makes its digest repeatable.
    """
    if wanted.index.has_items:
        keys = _KeyQuery(table, wanted).intersection()
    else:
        index_id = table.indexes[wanted.index].id
        entries = entries_within(index_id, wanted.intervals())
        keys = f"select substr(owner, {len(index_id) + 1}) as key from {entries}"
    if table.rules.ttl is not None:
        keys = f"({keys}) except {_expired_keys(table, now)}"
    separator = bytes_literal(SEPARATOR)
    joined = f"select {separator} || string_agg(key, {separator} order by key) from matches"
    listed = f"case when count(*) <= {limit or 'count(*)'} then ({joined}) end"
    return f"""with matches as materialized ({keys})
        select * from soma.query('{empty_range}', true) union all
        select {bytes_literal(FIRST)} || coalesce({listed}, ''), count(*), {NO_VALUE}
        from matches"""


def entries_within(index_id: bytes, intervals: Sequence[tuple[bytes, bytes]]) -> str:
    """Return the `from` list for the `ctid` and the `owner` of the entries in some intervals."""
    lows, highs = (
        ",".join([bytes_literal(index_id + end) for end in ends])
        for ends in zip(*intervals, strict=True)
    )
    return f"""unnest(array[{lows}], array[{highs}]) intervals(low, high), lateral (
        select ctid, owner from soma.entries where entry >= low and entry < high offset 0
    ) entries"""


def decode_key_set(joined: bytes, count: int) -> frozenset[str] | int:
    """Return the keys in the last result of `key_set_query`, or their number if it omits them."""
    keys = [key.decode("utf-8", "surrogatepass") for key in joined.split(SEPARATOR)[1:]]
    return frozenset(keys) if len(keys) == count else count


def matching_query(page: Page, index_id: bytes, matching: IndexRange, empty_range: str) -> str:
    """Return the query for a page of entries whose rows are `matching` a key set.

    Only a node knows the words of pending rows, so with any of those it reports an unusable index.
    """
    assert page.limit is not None
    table, now = page.table, page.now
    keys = _KeyQuery(table, matching)
    start = len(index_id) + 1
    ordered = f"""select entry as ordered_entry, substr(owner, {start}) as key from soma.entries
        where entry >= {bytes_literal(index_id + page.low)}
        and entry < {bytes_literal(index_id + page.high)}"""
    if table.rules.ttl is not None:
        ordered += f" and substr(owner, {start}) not in ({_hashed(_expired_keys(table, now))})"
    first = f"order by ordered_entry {page.direction} limit"
    tested = min(_TESTED_PAGES * page.limit, limits.ROWS_PER_PAGE)
    is_full = f"(select count(*) from probed) = {page.limit}"
    # Without `is true`, `in` would become a join, which might not keep the range's order.
    return rf"""with probed as materialized (
            select ordered_entry from ({ordered} {first} {tested}) tested
            where {keys.has_all()} {first} {page.limit}
        ) select '\xfe'::bytea, 0::bigint, {NO_VALUE} where {keys.has_pending()}
        union all select * from soma.query('{empty_range}', true)
        union all select substr(ordered_entry, {start}), 0::bigint, {NO_VALUE} from (
            select ordered_entry from probed where {is_full} union all (
                select ordered_entry from ({ordered}) entries where not {is_full}
                and (key in ({_hashed(keys.intersection())})) is true {first} {page.limit}
            )
        ) page"""


def key_in_entry(start: str, room: int) -> str:
    """Return the key of the row of an `entry` whose last column begins at `start`.

    Taking it from `owner` would visit the heap.
    """
    end = f"position({bytes_literal(bytes(1))} in substr(entry, {start}, {room}))"
    return f"substr(entry, {start} + 1 + coalesce(nullif({end}, 0), {room + HASH_BYTES}))"


def _expired_keys(table: PostgresTable, now: int) -> str:
    expired = f"expires > 0 and expires <= {now}"
    return f"select key from soma.rows where table_id = {table.id} and {expired}"


def _hashed(query: str) -> str:
    """Hide the size of a result from the planner, so that `in` hashes it."""
    return f"select unnest(array({query}))"


class _KeyQuery:
    """Builds queries with the one column `key`."""

    def __init__(self, table: PostgresTable, wanted: IndexRange) -> None:
        self._id = table.indexes[wanted.index].id
        self._items = wanted.item_ranges()
        start = len(self._id) + sum(map(len, wanted.index.parts(wanted.low)[:-1])) + 1
        self._key = key_in_entry(str(start), wanted.index.columns[-1].room)

    def intersection(self) -> str:
        """Read all ranges, unless one is so short that its rows can be looked up in the others."""
        of_all = " intersect ".join(f"({self._keys(item)})" for item in self._items)
        if len(self._items) == 1:
            return of_all
        ranges = ", ".join(f"({self._entry(x.low)}, {self._entry(x.high)})" for x in self._items)
        within, most = (
            "soma.entries where entry >= low and entry < high",
            limits.SEARCH_RARE_ENTRIES,
        )
        size = f"select count(*) from (select from {within} order by entry limit {most}) counted"
        return f"""with rare as materialized (
                select * from (values {ranges}) ranges(low, high) where ({size}) < {most} limit 1
            ) select key from (
                select distinct key from rare, lateral (
                    select {self._key} from {within} offset 0
                ) listed(key) offset 0
            ) candidates where {self.has_all()}
            union all select key from ({of_all}) common where not exists (select from rare)"""

    def has_all(self) -> str:
        """Return the test whether the row of `key` has an entry in each range."""
        return " and ".join(map(self._has, self._items))

    def has_pending(self) -> str:
        pending = self._within("entry", ItemRange(b"", MARKER))
        return f"(select true from soma.entries where {pending} order by entry limit 1)"

    def _keys(self, item: ItemRange) -> str:
        source = f"soma.entries where {self._within('entry', item)}"
        if item.whole:
            return f"select substr(entry, {len(self._id + item.whole) + 1}) as key from {source}"
        # A recursive union always hashes. For `distinct`, the server may choose to sort.
        return f"""with recursive keys(key) as (
            select {self._key} from {source} union select key from keys where false
        ) select key from keys"""

    def _has(self, item: ItemRange) -> str:
        if item.whole:
            test = f"entry = {self._entry(item.whole)} || key"
        else:  # `substr` makes the server look among the row's entries, and not in the range
            test = f"owner = {self._entry(b'')} || key and {self._within('substr(entry, 1)', item)}"
        return f"(select true from soma.entries where {test} limit 1)"

    def _within(self, entry: str, item: ItemRange) -> str:
        return f"{entry} >= {self._entry(item.low)} and {entry} < {self._entry(item.high)}"

    def _entry(self, entry: bytes) -> str:
        return bytes_literal(self._id + entry)
