"""The SQL that folds a range of index entries, as `storage/index_folds.py` does on a node.

`soma.query` runs it like any other range, so it shares their snapshot and their validation. It
contains only numbers and hexadecimal digits besides its own words.
"""

from typing import NamedTuple

from ....core.storage.index_folds import ALL_GROUPS, Ranking
from ....core.storage.index_ranges import IndexRange
from ....core.storage.indexes import FIRST, MARKER, SEPARATOR, Index
from ..layout.index_schema import NO_VALUE
from ..layout.table import PostgresTable


class RankingSql(NamedTuple):
    """A `Ranking` whose size is an SQL expression."""

    measure: int | None
    descending: bool
    size: str

    def clauses(self) -> str:
        score = "size" if self.measure is None else f"coalesce(measure_{self.measure}, 0)"
        direction = "desc" if self.descending else "asc"
        return f"order by {score} {direction} fetch first ({self.size}) rows with ties"


def fold_query(
    table: PostgresTable, wanted: IndexRange, ranking: Ranking | None, now: int, empty_range: str
) -> str:
    """Return the query for the totals of a range, without the rows that have expired by `now`.

    Reading `empty_range` first gives the index's markers and pending rows.
    """
    ends = _bytes(wanted.low), _bytes(wanted.high), _bytes(prefix_of(wanted))
    ranking_sql = ranking and _ranking(table, wanted.index, ranking)
    totals = totals_query(table, wanted.index, wanted.fixed, ends, str(now), ranking_sql)
    return f"""select * from soma.query('{empty_range}', true) union all (
        select total, size, {NO_VALUE} from ({totals}) totals order by 1)"""


def _ranking(table: PostgresTable, index: Index, ranking: Ranking) -> RankingSql:
    """The node adds the pending rows to the totals, so it needs all groups if there are any."""
    measure, descending, size = ranking
    index_id = table.index_id(index)
    pending = _first_entry(_bytes(index_id), _bytes(index_id + MARKER))
    limit = f"case when ({pending}) is null then {size} else {ALL_GROUPS} end"
    return RankingSql(measure, descending, limit)


def prefix_of(wanted: IndexRange) -> bytes:
    """Return the parts that all entries of a range have in common."""
    return b"".join(wanted.index.parts(wanted.low)[: wanted.fixed])


def totals_query(
    table: PostgresTable,
    index: Index,
    fixed: int,
    ends: tuple[str, str, str],
    now: str,
    ranking: RankingSql | None,
) -> str:
    """Return each group's `total` and `size`. `ends` are SQL for a range's bounds and prefix."""
    index_id = table.index_id(index)
    low, high, prefix = (f"{_bytes(index_id)} || {end}" for end in ends)
    is_live = "true"
    if table.rules.ttl is not None:
        is_live = f"""(select expires from soma.rows
            where table_id = {table.id} and key = substr(owner, 9)) not between 1 and {now}"""
    assert index.packing is not None
    if fixed == len(index.columns) - 1:
        grouping = _group_by_group
    else:
        grouping = _hashed if index.packing.key_count else _one_group
    groups = grouping(IndexRange(index, fixed=fixed), f"length({prefix}) + 1", low, high, is_live)
    marker = _first_entry(_bytes(index_id + MARKER), _bytes(index_id + FIRST))
    cells = "".join(f", measure_{at}, '|'" for at in range(len(index.packing.measures)))
    return rf"""select decode(concat(keys{cells}), 'escape') || '\x00fe'::bytea as total, size
        from (
            select * from ({groups} offset 0) groups where size > 0 and ({marker}) is null
            {ranking.clauses() if ranking else ""}
        ) selected"""


def _group_by_group(wanted: IndexRange, start: str, low: str, high: str, is_live: str) -> str:
    """Seek to each group and add up its entries, which takes half as long as hashing them."""
    cells = _as_text("substr(entry, width + 1)")
    return f"""with recursive heads(head, width, beyond) as (
            select null::bytea, 0, {low} union all
            select substr(entry, 1, n), n, substr(entry, 1, n - 1) || '}}'::bytea
            from heads, lateral ({_first_entry("beyond", high)}) e,
            lateral (select {start} + 1 + position('|' in substr(entry, {start} + 2))) w(n)
        ) select encode(substr(head, {start}), 'escape') as keys, totals.* from heads, lateral (
            select {_totals(wanted, cells, 1)}
            from soma.entries where entry >= head and entry < beyond and {is_live}
        ) totals"""


def _hashed(wanted: IndexRange, start: str, low: str, high: str, is_live: str) -> str:
    rest = f"substr(entry, {start})"
    for _ in wanted.index.columns[wanted.fixed : -1]:
        rest = f"substr({rest}, position({_bytes(bytes(1))} in {rest}) + 1)"
    keys = "split_part(cells, '|', 2)"
    return f"""select '0|' || {keys} || '|' as keys, {_totals(wanted, "cells", 3)} from (
            select {_as_text(rest)} from soma.entries
            where entry >= {low} and entry < {high} and {is_live} offset 0
        ) packed(cells) group by {keys}"""


def _one_group(wanted: IndexRange, start: str, low: str, high: str, is_live: str) -> str:
    """Count the measures from the end of the index key, however many columns precede them."""
    assert wanted.index.packing is not None
    # No column begins with the separator, so it first follows a zero byte after the last one.
    end = f"position({_bytes(bytes(1) + SEPARATOR)} in substr(entry, {start}))"
    cells = _as_text(f"substr(entry, {start}, {end} - 1)")
    first = -1 - len(wanted.index.packing.measures)
    return f"""select '0||' as keys, {_totals(wanted, "cells", first)} from (
            select {cells} from soma.entries
            where entry >= {low} and entry < {high} and {is_live} offset 0
        ) packed(cells)"""


def _totals(wanted: IndexRange, cells: str, first: int) -> str:
    """Return a group's `size` and its measures, which start at part `first` of `cells`."""
    assert wanted.index.packing is not None
    columns = ["count(*) as size"]
    for position, cell in enumerate(wanted.index.packing.measures):
        function = cell.function if cell.function in ("min", "max") else "sum"
        cast = "::numeric" if cell.is_numeric else ""
        if cell.type == "Int":
            cast = "::bigint"
        value = f"nullif(split_part({cells}, '|', {first + position}), ''){cast}"
        columns.append(f"{function}({value}) as measure_{position}")
    return ", ".join(columns)


def _first_entry(low: str, high: str) -> str:
    return f"""select entry from soma.entries where entry >= {low} and entry < {high}
        order by entry limit 1"""


def _as_text(data: str) -> str:
    return f"""encode({data}, 'escape') collate "C" """


def _bytes(data: bytes) -> str:
    return rf"'\x{data.hex()}'::bytea"
