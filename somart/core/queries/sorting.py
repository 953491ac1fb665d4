"""Sorting by declared types, by lambdas and by several keys.

This is the order of `<` and of indexes: `()` first, `false` before `true`, numbers by value with
NaN last, Strings by code point, variants as declared, and tuples by component. Fields without a
declared type have the order of `model/row_fields.py` instead.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from functools import cached_property
from inspect import iscoroutinefunction
from itertools import groupby
from operator import itemgetter
from typing import Any, NamedTuple

from ..errors import invalid_value, type_error
from ..model.row_fields import FieldSort, cell
from ..ops import text
from ..txn.preempt import paced, paced_sorted, pages
from ..txn.prefetch import batching
from ..txn.transaction import drive
from ..values.argument_checks import is_descending, is_function, list_argument
from ..values.compare import deciding_pair
from ..values.markup import plain
from ..values.number_coercion import number_or_none
from ..values.scalars import NUMBERS
from ..values.string_format import excerpt
from ..values.string_order import sortable
from ..values.value_types import Value, Variant

_RANKS = {type(None): 0, bool: 1, int: 2, float: 2, Decimal: 2, str: 4, bytes: 5}
_NAN, _VARIANT, _LIST = 3, 6, 7


class Order(NamedTuple):
    """The declared types of a row's `fields`, and the variants of `enums` in their order."""

    fields: Mapping[str, str] = frozendict()
    enums: Mapping[str, Sequence[str]] = frozendict()

    def is_typed(self, key: Value) -> bool:
        """Return whether a key, which is a field's name or a lambda, has this order."""
        return is_function(key) or text(key) in self.fields

    def rank(self, value: Value) -> tuple[int, Any]:
        """Return what Python sorts in place of a value. Raises SomaError if it has no order."""
        kind = type(value)
        if kind is str:
            return _RANKS[str], sortable(value)
        if kind in _RANKS:
            return (_RANKS[kind], value) if value == value else (_NAN, 0)
        if kind is list:
            return _LIST, list(map(self.rank, value))
        if kind is Variant and value.name in self.enums.get(value.type_name, ()):
            return _VARIANT, self.enums[value.type_name].index(value.name)
        if plain(value) is not value:
            return self.rank(plain(value))
        raise invalid_value(f"cannot sort by {excerpt(value)}: it has no order")

    def holds(self, left: Value, op: str, right: Value) -> bool:
        """Evaluate `<`, `<=`, `>` or `>=`, which are false if an operand is `()`.

        Inside a tuple, `()` precedes all other values.
        """
        while type(left) is type(right) is list:
            differing = ((a, b) for a, b in zip(left, right, strict=False) if a != b)
            left, right = deciding_pair(differing, left, right)
        a, b = self.rank(left), self.rank(right)
        return a[0] == b[0] not in (0, _NAN) and ("<" if a < b else ">" if a > b else "=") in op

    def cell(self, row: Value, field: str) -> Value:
        """Return a declared field. Dynamic code may have put a numeral into a numeric one."""
        value = cell(row, field)
        if type(value) is str and self.fields.get(field) in NUMBERS:
            return number_or_none(value)
        return value

    async def values(self, key: Value, rows: list[Value]) -> list[Value]:
        """Return the value of a typed key for each row."""
        if is_function(key):
            return await applied(key, rows)
        field = text(key)
        return [self.cell(row, field) for row in rows]


async def applied(function: Value, items: list[Value]) -> list[Value]:
    """Return a lambda's result for each item. The reads of one that waits are batched."""
    call: Any = getattr(function, "fn", function)
    if iscoroutinefunction(call):
        return await batching.apply(function, items)
    return [call(item) for item in paced(items)]


class SortKey(NamedTuple):
    """A field or lambda. If it `is_costly`, it never waits or fails, and is skipped if possible."""

    by: Value
    descending: bool
    order: Order
    is_costly: bool = False


class _LazyRank:
    """The rank of a row by a costly key."""

    def __init__(self, key: SortKey, row: Value) -> None:
        self._key = key
        self._row = row

    @cached_property
    def rank(self) -> tuple[int, Any]:
        return self._key.order.rank(self._key.by.fn(self._row))


class Sorter:
    """A stable sort of rows that arrive in pages. With `most`, it retains only the first ones."""

    def __init__(self, keys: Sequence[SortKey], most: int | None = None) -> None:
        self._keys, self._most = keys, most
        self._is_typed = all(key.order.is_typed(key.by) for key in keys)
        self._rows: list[Value] = []
        self._lazy = next((at for at, key in enumerate(keys) if key.is_costly), None)
        """The position of a key that is evaluated only for rows that tie in the earlier ones."""
        self._untyped = None
        if not self._is_typed and len(keys) == 1:
            self._untyped = FieldSort(text(keys[0].by), keys[0].descending, most)

    async def add(self, page: list[Value], labels: list[Value] | None = None) -> None:
        """Add rows. If all keys are typed, `labels` can take their place in the result."""
        if self._untyped is not None:
            self._untyped.add(page)
        elif not self._is_typed:
            self._rows += page
        else:
            ranks: list[Iterable[object]] = []
            for at, key in enumerate(self._keys):
                if at == self._lazy:
                    ranks.append([_LazyRank(key, row) for row in page])
                else:
                    ranks.append(map(key.order.rank, await key.order.values(key.by, page)))
            self._rows += zip(*ranks, labels or page, strict=True)
            if self._most is not None and len(self._rows) > 2 * self._most:
                self._sort()

    def _sort(self) -> None:
        for at, key in reversed(list(enumerate(self._keys))):
            if at != self._lazy:
                self._rows = paced_sorted(self._rows, itemgetter(at), key.descending)
        if self._lazy is not None:
            self._break_ties(self._lazy)
        self._rows = self._rows[: self._most]

    def _break_ties(self, at: int) -> None:
        """Apply the lazy key to the first rows, which are sorted by all other keys."""
        rows: list[Value] = []
        for _, group in groupby(paced(self._rows), itemgetter(slice(at))):
            if self._most is not None and len(rows) >= self._most:
                break
            tied = list(group)
            if len(tied) > 1:
                ranked = [(row[at].rank, row) for row in paced(tied)]
                ranked = paced_sorted(ranked, itemgetter(0), self._keys[at].descending)
                tied = [row for _, row in ranked]
            rows += tied
        self._rows = rows

    async def rows(self) -> list[Value]:
        """Return the sorted rows."""
        if self._untyped is not None:
            return self._untyped.rows(paced_sorted)
        if self._is_typed:
            self._sort()
            return list(map(itemgetter(-1), self._rows))
        for key in reversed(self._keys):
            self._rows = await _sorted(self._rows, [key])
        return self._rows


async def _sorted(rows: list[Value], keys: Sequence[SortKey]) -> list[Value]:
    sorter = Sorter(keys)
    for _, page in pages(rows):
        await sorter.add(page)
    return await sorter.rows()


async def sort_by_keys_async(rows: Value, order: Order, *keys: tuple[Value, Value]) -> Value:
    """Evaluate `sort_by`. Each key is a field's name or a lambda, with its direction."""
    if type(rows) is not list:
        raise type_error("sort_by expects (list, field)")
    return await _sorted(
        rows, [SortKey(k[0], is_descending("sort_by", k[1:]), order) for k in keys]
    )


def sort_by_keys(rows: Value, order: Order, *keys: tuple[Value, Value]) -> Value:
    """Evaluate `sort_by` with lambdas that do not wait."""
    return drive(sort_by_keys_async(rows, order, *keys), "a sort")


async def extreme_by_async(rows: Value, order: Order, key: Value, name: str) -> Value:
    """Evaluate `min_by` or `max_by` with a typed key. Rows whose key is `()` are skipped."""
    rows = list_argument(name, rows)
    values = [value for _, page in pages(rows) for value in await order.values(key, page)]
    choose: Callable[..., Any] = min if name == "min_by" else max
    present = (at for at, value in enumerate(paced(values)) if value is not None)
    chosen = choose(present, key=lambda at: order.rank(values[at]), default=None)
    return None if chosen is None else rows[chosen]


def extreme_by(rows: Value, order: Order, key: Value, name: str) -> Value:
    """Evaluate `min_by` or `max_by` with a key that does not wait."""
    return drive(extreme_by_async(rows, order, key, name), "a sort")
