"""Checks a rule against overlaps by reading the neighbours of a row (design/schemas.md).

If two rows of a group overlap, the earlier one finds that. The later one does too, unless another
pair between them overlaps. So the check of the written rows is exact if the stored rows are valid,
and the check of all rows finds a violation if there is any.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import NamedTuple

from .. import ops
from ..base import limits
from ..model.index_spec import parse_index
from ..model.rule_spec import PeriodSpec
from ..storage.index_expressions import INAPPLICABLE
from ..storage.index_keys import encode_value
from ..storage.index_questions import RowsOf
from ..storage.index_ranges import IndexRange, IndexUnusable
from ..storage.indexes import IndexColumn, index_of, key_of
from ..storage.rows import Key, TableEntry
from ..txn.slots.slot_index import with_revisions
from ..txn.transaction import CURRENT, fetched
from ..values import Value
from .constraint import Source

_FIRST_PAGE = 2


class _Period(NamedTuple):
    """A row. Its `end` is None if it has none."""

    key: Key
    entry: TableEntry
    group: list[Value]
    identity: Value
    start: Value
    end: Value


class Periods:
    """The rows of `source` as periods. `applies` tells if the rule's filter lets a row pass."""

    def __init__(
        self,
        source: Source,
        spec: PeriodSpec,
        applies: Callable[[Key, TableEntry], Awaitable[bool]],
    ) -> None:
        assert source.slot is not None
        self._source, self._spec, self._applies = source, spec, applies
        self._by_start = source.slot.declare(parse_index(spec.by_start))
        self._columns = _columns(spec.by_start)[: spec.grouped + 1]
        self._by_identity = None
        if spec.by_identity:
            self._by_identity = source.slot.declare(parse_index(spec.by_identity))
            self._columns += _columns(spec.by_identity)[spec.grouped : spec.grouped + 1]

    async def has_overlap(self, key: Key, entry: TableEntry) -> bool:
        """Return whether a row overlaps a neighbour. Raises IndexUnusable if it cannot tell."""
        period = self._period(key, entry)
        if not await self._applies(key, entry):
            return False
        group = self._by_start.select(period.group)
        own, *markers = group.index.entries(key, entry)
        if markers:
            raise IndexUnusable
        later, earlier = group._replace(low=own + b"\0"), group._replace(high=own)
        return await self._overlaps_later(period, later) or await self._overlaps_earlier(
            period, earlier
        )

    async def _overlaps_later(self, period: _Period, later: IndexRange) -> bool:
        async with aclosing(self._walk(later)) as others:
            async for other in others:
                if not self._starts_before_end(other, period):
                    break
                if await self._conflict(period, other):
                    return True
        return False

    async def _overlaps_earlier(self, period: _Period, earlier: IndexRange) -> bool:
        async with aclosing(self._walk(earlier, backwards=True)) as others:
            async for other in others:
                if await self._conflict(period, other):
                    return True
                is_empty = not self._starts_before_end(other, other)
                if not is_empty and await self._applies(other.key, other.entry):
                    # Any row that reaches further would overlap this one, as only its twin may.
                    return await self._overlaps_twin(period, other)
        return False

    async def _overlaps_twin(self, period: _Period, other: _Period) -> bool:
        """Return whether a period overlaps a row with the identity of another."""
        if self._by_identity is None:
            return False
        twins = self._by_identity.select([*other.group, other.identity])
        async with aclosing(self._walk(twins)) as others:
            async for twin in others:
                if await self._conflict(period, twin):
                    return True
        return False

    async def _conflict(self, period: _Period, other: _Period) -> bool:
        return (
            period.identity != other.identity
            and self._starts_before_end(period, other)
            and self._starts_before_end(other, period)
            and await self._applies(other.key, other.entry)
        )

    def _starts_before_end(self, first: _Period, second: _Period) -> bool:
        precedes = ops.le if self._spec.includes_end else ops.lt
        return second.end is None or precedes(first.start, second.end) is True

    async def _walk(self, rest: IndexRange, backwards: bool = False) -> AsyncGenerator[_Period]:
        """Yield the rows of a range, in growing pages. Raises IndexUnusable."""
        size = _FIRST_PAGE
        while True:
            question = RowsOf(rest, size, backwards)
            rows, flags = await fetched(CURRENT.get().read_index, self._source.table, question)
            if flags or not rest.exact:
                raise IndexUnusable
            for entry, row in rows:
                yield self._period(key_of(entry), row)
            if len(rows) < size:
                return
            last = rows[-1][0]
            rest = rest._replace(high=last) if backwards else rest._replace(low=last + b"\0")
            size = min(8 * size, limits.ROWS_PER_PAGE)

    def _period(self, key: Key, entry: TableEntry) -> _Period:
        """Raises IndexUnusable for a row of other types, or one that the index cannot order."""
        spec, row = self._spec, TableEntry(self._source.value(entry))
        try:
            values = [column.values(key, row, None)[0] for column in self._columns]
            end = row.value.get(spec.end)
        except INAPPLICABLE:
            raise IndexUnusable from None
        group, start = values[: spec.grouped], values[spec.grouped]
        has_valid_end = spec.is_open_ended if end is None else type(end) is type(start)
        if start is None or not has_valid_end:
            raise IndexUnusable
        if len(encode_value(start)[0]) > self._columns[0].room:
            raise IndexUnusable
        return _Period(key, entry, group, values[-1] if spec.by_identity else key, start, end)


def _columns(index: str) -> list[IndexColumn]:
    return index_of(str(with_revisions(parse_index(index)))).columns
