"""What a statement reports, and the SQL that finds it.

Each fact names what it is about: a key comes with its row, and a range with its first entries or
their number. So it is true of the snapshot however the key or the range was computed, and the
results of handlers depend only on this module, `searches.py`, `fences_and_flags.py`, `rows.py` and
`reader.py`.
"""

from collections import defaultdict
from collections.abc import Callable
from hashlib import sha256
from typing import Any, NamedTuple

from ....core.storage.entry_tests import EntryTest
from ....core.storage.index_folds import Ranking, Total, ranking_of
from ....core.storage.rows import TableEntry
from ..cached.folds import RankingSql, totals_query
from ..layout.schema import VISIBLE
from ..layout.table import PostgresTable
from .expressions import constant
from .scopes import NOW, Output, Scope, Subject, unpacked

KeySetName = tuple[Subject, frozenset[tuple[bytes, bytes]]]
"""An index of words, and the ends of the ranges that a search intersects."""


class OrderedKeys(NamedTuple):
    """The first `entries` of a range, up to a `limit`, whose rows are in a key set."""

    key_set: KeySetName
    limit: int
    entries: list[bytes]


class Facts:
    """The result of a statement.

    `rows` and `presence` have the forms of `rows.py`. `fences` has the decoder of each fence.
    `has_untyped_rows` is set once a row has been decoded without a test of its type.
    `pages` has the end, the limit and the positions of each range, by its direction and its start.
    There and in `counts`, the name of a range ends with `names_of` its tests.
    `merges` has the limit and the first entries of several ranges, by their ends and prefixes.
    Those entries lack the prefixes.
    `groups` has the matches of a range by their form.
    `totals` has the fold of a range, by its ends, its prefix and its ranking.
    `key_sets` has the keys of a search, or their number.
    `ordered` has their first entries in a range, by its ends and its direction.
    `flags` has the type flags of the indexes that are complete and have no pending rows.
    `placement` is the number of a shard's placement, unless a commit may be half visible.

    The fences, flags and placement are those of an `earlier` result from the same snapshot.
    """

    def __init__(self, earlier: Facts | None = None) -> None:
        self.fences: dict[PostgresTable, Callable[[], TableEntry | None]] = (
            earlier.fences if earlier else {}
        )
        self.flags: dict[Subject, int] = earlier.flags if earlier else {}
        self.placement: int | None = earlier.placement if earlier else None
        self.rows: dict[PostgresTable, dict[bytes, bytes]] = defaultdict(dict)
        self.presence: dict[PostgresTable, dict[bytes, bytes]] = defaultdict(dict)
        self.has_untyped_rows = False
        self.pages: dict[tuple[Any, ...], dict[bytes, list[Any]]] = defaultdict(dict)
        self.merges: dict[Subject, dict[frozenset[Any], tuple[int, list[bytes]]]] = {}
        self.counts: dict[Subject, dict[tuple[bytes, ...], int]] = defaultdict(dict)
        self.groups: dict[tuple[Subject, str, bytes, bytes], list[tuple[bytes, int]]] = {}
        self.totals: dict[tuple[Subject, bytes, bytes, bytes, Ranking | None], list[Total]] = {}
        self.key_sets: dict[KeySetName, frozenset[str] | int] = {}
        self.ordered: dict[tuple[Subject, bytes, bytes, bool], list[OrderedKeys]] = {}


class Ranges(NamedTuple):
    """One range from `low` to `high` or, with a `source` for a `from` clause, one for each row.

    All positions in a range start with `prefix`. A range without a `low` is not read.
    Its entries must satisfy `passes`, which is the condition of the tests that `tests_name` names.
    """

    low: str
    high: str
    prefix: str = "''::bytea"
    source: str = ""
    passes: str = ""
    tests_name: str = ""

    @property
    def ends(self) -> tuple[str, str, str]:
        return self.low, self.high, self.prefix

    @property
    def names(self) -> tuple[str, ...]:
        """The SQL for `names_of` its tests."""
        return (self.tests_name,) if self.passes else ()


def names_of(tests: tuple[EntryTest, ...]) -> tuple[bytes, ...]:
    """Return what a fact about a range with these tests has at the end of its name."""
    return (sha256(repr(tests).encode()).digest(),) if tests else ()


class RangeFacts:
    """Fetches ranges of an index or of a table's keys, without the rows that have expired."""

    def __init__(self, scope: Scope, subject: Subject) -> None:
        self._scope, self._subject = scope, subject
        table, index = self._table, self._index = subject
        self._now = "" if table.rules.ttl is None else NOW
        self._id = "" if index is None else constant(table.index_id(index))
        if index is not None:
            scope.common.add(subject)

    def _within(self, ranges: Ranges) -> str:
        rows = f"soma.rows where table_id = {self._table.id}"
        is_live = f"expires not between 1 and {self._now}"
        if self._index is None:
            source = f"{rows} and key >= {ranges.low} and key < {ranges.high} and {VISIBLE}"
        else:
            low, high = f"{self._id} || {ranges.low}", f"{self._id} || {ranges.high}"
            source = f"soma.entries where entry >= {low} and entry < {high}"
            if ranges.passes:
                source += f" and {ranges.passes}"
            is_live = f"(select {is_live} from {rows} and key = substr(owner, 9))"
        return f"from {source} and {is_live}" if self._now else f"from {source}"

    def size(self) -> None:
        """Fetch the number of a table's rows."""
        of_table = f"where table_id = {self._table.id}"
        number = f"(select coalesce(sum(rows), 0)::bigint from soma.counts {of_table})"
        if self._now:
            expired = f"expires > 0 and expires <= {self._now} and {VISIBLE}"
            number += f" - (select count(*) from soma.rows {of_table} and {expired})"
        self._send_counts(Ranges(constant(b""), constant(b"\xff")), number)

    def count(self, ranges: Ranges) -> None:
        """Fetch the number of entries in each range."""
        self._send_counts(ranges, f"(select count(*) {self._within(ranges)})")

    def _send_counts(self, ranges: Ranges, number: str) -> None:
        def receive(facts: Facts, sizes: list[bytes], *columns: list[bytes]) -> None:
            ends = zip(*columns, strict=True)
            facts.counts[self._subject].update(zip(ends, map(int.from_bytes, sizes), strict=True))

        output = Output((f"int8send({number})", ranges.low, ranges.high, *ranges.names), receive)
        self._scope.send(output.for_each(f"from {ranges.source}") if ranges.source else output)

    def page(self, ranges: Ranges, limit: str, backwards: bool = False) -> str:
        """Fetch the first positions of each range. Return an array of all their keys."""

        def receive(facts: Facts, *columns: list[Any]) -> None:
            for low, high, most, positions, *names in zip(*columns, strict=True):
                if low is not None and high is not None:
                    page = high, int.from_bytes(most), sorted(unpacked(positions))
                    pages = facts.pages[self._subject, backwards, *names]
                    pages.setdefault(low, []).append(page)

        def output(positions: str) -> Output:
            found = f"int8send({limit})", f"array_send({positions})"
            return Output((ranges.low, ranges.high, *found, *ranges.names), receive)

        at, key, order = "substr(entry, 9)", "substr(owner, 9)", "entry"
        if self._index is None:
            at = key = order = "key"
        if backwards:
            order += " desc"
        page = f"""select array_agg({at}) as positions, array_agg({key}) as keys from (
            select * {self._within(ranges)} order by {order} limit {limit}
        ) page"""
        if not ranges.source:
            positions, keys = self._scope.join(page, 2)
            self._scope.send(output(positions))
            return keys
        each = output("positions")
        query = f"""select array_agg({each.array}) filter (where coalesce(number, 1) = 1),
            array_agg(key) filter (where key is not null)
            from {ranges.source} cross join lateral ({page}) pages
            left join lateral unnest(keys) with ordinality e(key, number) on true"""
        pages, keys = self._scope.join(query, 2)
        self._scope.send(each.within(pages))
        return keys

    def merged(self, ranges: Ranges, limit: str) -> str:
        """Fetch the first entries of several ranges, in the order of what follows their prefixes.

        Return an array of their keys.
        """

        def receive(facts: Facts, *columns: list[Any]) -> None:
            for ends, most, suffixes in zip(*columns, strict=True):
                merges = facts.merges.setdefault(self._subject, {})
                page = int.from_bytes(most), sorted(unpacked(suffixes))
                merges[frozenset(map(tuple, unpacked(ends)))] = page

        query = f"""select array_agg(suffix), array_agg(key) from (
            select substr(entry, 9 + length({ranges.prefix})) as suffix, substr(owner, 9) as key
            from {ranges.source} cross join lateral (
                select entry, owner {self._within(ranges)} order by entry limit {limit}
            ) page order by 1 limit {limit}
        ) merged"""
        suffixes, keys = self._scope.join(query, 2)
        ends = f"array(select array[{', '.join(ranges.ends)}] from {ranges.source})"
        columns = f"array_send({ends})", f"int8send({limit})", f"array_send({suffixes})"
        self._scope.send(Output(columns, receive))
        return keys

    def groups(self, ranges: Ranges, form: str, most: int) -> str:
        """Fetch the index keys of a range if they are few. Return a table of each first entry."""

        def receive(facts: Facts, *columns: list[Any]) -> None:
            for low, high, array in zip(*columns, strict=True):
                matches = _matches(array)
                if len(matches) < most:
                    facts.groups[self._subject, form, low, high] = matches

        request = f"'{form}', {self._table.id}, {self._now or 0}, {ranges.low}, {ranges.high}"
        query = f"""select array_agg(array[key, int8send(version)]), array_agg({self._id} || key)
            from soma.index_range(({request}, {most}, false, {self._id}, 0)::soma.range, false)"""
        groups, entries = self._scope.join(query, 2)
        self._scope.send(Output((ranges.low, ranges.high, f"array_send({groups})"), receive))
        return f"soma.entries where entry = any({entries})"

    def totals(self, ranges: Ranges, fixed: int, ranking: RankingSql | None) -> None:
        """Fetch the fold of each range, whose prefix has `fixed` columns."""

        def receive(facts: Facts, *columns: list[Any]) -> None:
            for low, high, prefix, size, array in zip(*columns, strict=True):
                applied = None
                if ranking is not None:
                    applied = ranking_of(ranking.measure, ranking.descending, int.from_bytes(size))
                facts.totals[self._subject, low, high, prefix, applied] = _matches(array)

        assert self._index is not None
        query = totals_query(self._table, self._index, fixed, ranges.ends, self._now, ranking)
        totals = f"array_send(array(select array[total, int8send(size)] from ({query}) totals))"
        size = f"int8send({ranking.size if ranking else 0})"
        output = Output((*ranges.ends, size, totals), receive)
        self._scope.send(output.for_each(f"from {ranges.source}") if ranges.source else output)


def _matches(array: bytes | None) -> list[tuple[bytes, int]]:
    return sorted((entry, int.from_bytes(size)) for entry, size in unpacked(array))
