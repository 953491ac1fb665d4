"""Specialises each route of a plan, once, to a function from operands to the ranges to read."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from ...model import query as q
from ...model.query_plan import Access, Index, Route, intersected_column, shape_of
from ...storage.index_ranges import IndexRange, IndexUnusable, intersected
from ...storage.interface import ALL
from ...values import Value
from ...values.markup import plain
from .key_ranges import KeyBounds
from .slot_index import SlotIndex

Operands = Sequence[Value]
KeyBoundsOf = Callable[[Iterable[q.Comparison[Value]]], tuple[KeyBounds, bool]]

_NOT_COMPARED = q.Comparison("", q.EQUAL, q.UNIT)
"""Stands for a checked column of an index that a clause does not compare."""


class Ranges(NamedTuple):
    """Index or key ranges. The rows of `exact` ones need no test.

    `may_fail` means that a comparison could not become a range, and may fail for any of the rows.
    """

    parts: list[Any]
    exact: bool
    may_fail: bool = False


Selector = Callable[[Operands], Ranges]
"""Raises IndexUnusable."""


class RangeSelectors:
    """Builds the selectors of one slot."""

    def __init__(self, indexes: Mapping[Index, SlotIndex], key_bounds: KeyBoundsOf) -> None:
        self._indexes, self._key_bounds = indexes, key_bounds

    def of_route(self, route: Route, template: q.Template) -> Selector:
        """Return the selector of all clauses."""
        if route.accesses is None:
            return lambda _operands: Ranges([ALL], route.exact)
        selectors = list(map(self.of_access, route.accesses, template))
        if len(selectors) == 1:
            return selectors[0]
        return lambda operands: _union([select(operands) for select in selectors])

    def of_access(self, access: Access, clause: q.Clause) -> Selector:
        """Return the selector of one clause of a template. An IN has a range for each value."""
        for at in access.equal:
            column, op, position = clause[at]
            if op == q.IN:
                single = *clause[:at], q.Comparison(column, q.EQUAL, -1), *clause[at + 1 :]
                return partial(_for_each_value, self.of_access(access, single), position)
        if access.index is None:
            return partial(self._of_keys, list(filter(_is_key_bound, clause)), not clause)
        select, exact = self.of_index(access, clause), access.exact
        if intersection := intersected_column(access, shape_of([clause])[0]):
            number, positions = intersection
            select = partial(_intersecting, select, number, [clause[at] for at in positions])
        return lambda operands: Ranges([wanted := select(operands)], exact and wanted.exact)

    def of_index(
        self, access: Access, clause: q.Clause, *more: int
    ) -> Callable[[Operands], IndexRange]:
        """Return the selector of one range. The operands at `more` fix further columns."""
        assert access.index is not None
        bounds = [clause[at] for at in access.bounds]
        checked = [_NOT_COMPARED if at < 0 else clause[at] for at in access.checked]
        index = self._indexes[access.index]
        select = index.selector(
            [*(clause[at].operand for at in access.equal), *more],
            [(q.UNIT_TESTS.get(x.op, x.op), x.operand) for x in bounds],
            [(q.EQUAL if x.op == q.UNEQUAL else x.op, x.operand) for x in checked],
        )
        if not access.tested:
            return select
        tests = [
            (number, q.UNIT_TESTS.get(x.op, x.op), x.operand)
            for number, x in tested_columns(access, clause)
        ]

        def select_tested(operands: Operands) -> IndexRange:
            wanted = select(operands)
            for number, op, at in tests:
                wanted = index.tested(wanted, number, op, operands[at])
            return wanted

        return select_tested

    def _of_keys(self, clause: list[q.Comparison[int]], exact: bool, operands: Operands) -> Ranges:
        bounds, is_complete = self._key_bounds(q.bound(clause, operands))
        return Ranges(bounds.ranges(), exact, not is_complete)


def tested_columns(access: Access, clause: q.Clause) -> list[tuple[int, q.Comparison[Any]]]:
    """Return the comparisons that an access tests, each with the number of its column."""
    columns = [q.undirected(column) for column in access.index.columns] if access.index else []
    return [(columns.index(clause[at].column), clause[at]) for at in access.tested]


def _intersecting(
    select: Callable[[Operands], IndexRange],
    number: int,
    comparisons: list[q.Comparison[int]],
    operands: Operands,
) -> IndexRange:
    """Return the range that the first comparison selects, intersected with those of the others."""
    values, prefixes = list[Value](), list[Value]()
    own_type = type(operands[comparisons[0].operand])
    for _, op, operand in q.bound(comparisons, operands):
        is_list = op in (q.ALL_EQUAL, q.ALL_PREFIXES) and type(operand) is list
        compared = operand if is_list else [operand]
        for value in compared:
            # A value of another type may equal an item whose encoding is not its own.
            if type(value) is not own_type or plain(value) is not value:
                continue
            if op in (q.EQUAL, q.ALL_EQUAL):
                values.append(value)
            elif own_type is str:
                prefixes.append(value)
    return intersected(select(operands), number, values, prefixes)


def _for_each_value(select: Selector, position: int, operands: Operands) -> Ranges:
    if type(operands[position]) is not list:
        raise IndexUnusable
    return _union([select((*operands, value)) for value in operands[position]])


def _union(alternatives: list[Ranges]) -> Ranges:
    if not alternatives:
        return Ranges([], True)
    parts, exact, may_fail = zip(*alternatives, strict=True)
    return Ranges([*several for several in parts], all(exact), any(may_fail))


def _is_key_bound(comparison: q.Comparison[int]) -> bool:
    column, op, _ = comparison
    is_plain_key = column.startswith("|key") and column.count("|") == 1
    return is_plain_key and op not in (q.IN, q.UNEQUAL, q.PRESENT, q.ALL_EQUAL)
