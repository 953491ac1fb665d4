"""Turns each question about an index into the `Request` that the database evaluates."""

from collections.abc import Callable
from typing import Any, cast, override

from ....core.storage.index_folds import Total
from ....core.storage.index_questions import (
    CountOf,
    DistinctOf,
    EntriesAmong,
    EntriesMatching,
    EntriesOf,
    FoldOf,
    GroupsOf,
    IndexReader,
    IndexRow,
    KeySetOf,
    RowsOf,
)
from ....core.storage.index_ranges import IndexRange, IndexUnusable
from ..cached.cached_read import CachedRead
from ..cached.ranges import IndexRead, KeySetRead, ListingRead, Request
from ..layout.table import PostgresTable


class DatabaseIndexReader(IndexReader):
    """Gets its ranges from `read`, and leaves them in `reads` for the caller to record."""

    def __init__(
        self, table: PostgresTable, now: int, read: Callable[[Request, IndexRange], Any]
    ) -> None:
        self._table, self._now, self._read = table, now, read
        self.reads: list[IndexRead | CachedRead] = []

    def _request(
        self, form: str, wanted: IndexRange, limit: int | None = None, backwards: bool = False
    ) -> Request:
        index_id = self._table.indexes[wanted.index].id
        bounds = wanted.low, wanted.high, limit, backwards
        return Request(form, self._table, self._now, *bounds, index_id)

    def _result(self, request: Request, wanted: IndexRange) -> Any:
        """Return the read of a request. Its class depends on the form, unless it is cached."""
        read = self._read(request, wanted)
        if not read.is_usable:
            raise IndexUnusable
        self.reads.append(read)
        self.flags |= read.flags
        return read

    def _listing(self, form: str, question: RowsOf | EntriesOf) -> ListingRead | CachedRead:
        wanted = question.range
        request = self._request(form, wanted, question.limit, question.backwards)
        if wanted.tests:
            request = request._replace(index=wanted.index, tests=wanted.tests)
        # The server sends the states of a page only for an ordinary range.
        if (wanted.intersection or wanted.substrings) and not wanted.machine:
            request = request._replace(
                index=wanted.index, intersection=wanted.intersection, substrings=wanted.substrings
            )
        return cast("ListingRead | CachedRead", self._result(request, wanted))

    def scan(self, question: RowsOf) -> list[IndexRow]:
        return self._listing("rows", question).rows

    @override
    def entries(self, question: EntriesOf) -> list[bytes]:
        return list(self._listing("keys", question).positions)

    @override
    def entries_among(self, question: EntriesAmong) -> list[bytes]:
        wanted = question.range
        request = self._request("keys", wanted, question.limit, question.backwards)
        request = request._replace(index=wanted.index, among=question.keys)
        return list(self._result(request, wanted).positions)

    @override
    def entries_matching(self, question: EntriesMatching) -> list[bytes]:
        wanted = question.range
        request = self._request("keys", wanted, question.limit, question.backwards)
        search = question.search._replace(conditions=())  # their values need not be hashable
        return list(self._result(request._replace(matching=search), wanted).positions)

    @override
    def count(self, question: CountOf) -> int:
        wanted = question.range
        request = self._request("count", wanted)
        if wanted.tests:
            request = request._replace(index=wanted.index, tests=wanted.tests)
        read: IndexRead | CachedRead = self._result(request, wanted)
        return read.count

    @override
    def groups(self, question: GroupsOf) -> list[Total]:
        request = self._request("groups", question.range, question.limit)
        return question.merged([self._result(request, question.range).totals])

    @override
    def distinct(self, question: DistinctOf) -> list[bytes]:
        request = self._request("distinct", question.range, question.limit)
        totals = self._result(request, question.range).totals
        return question.merged([[entry for entry, _ in totals]])

    @override
    def fold(self, question: FoldOf) -> list[Total]:
        request = self._request("fold", question.range)._replace(ranking=question.ranking)
        totals = self._result(request, question.range).totals
        return [] if self.flags else question.merged([totals])

    @override
    def key_set(self, question: KeySetOf) -> frozenset[str] | int:
        wanted = question.range
        request = self._request("key_set", wanted, question.most_sent)._replace(
            index=wanted.index, intersection=wanted.intersection, tests=wanted.tests
        )
        read: KeySetRead = self._result(request, wanted)
        return read.unlisted_keys or read.keys
