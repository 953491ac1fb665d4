"""Observes the evaluation of a condition, and gives its sums only the rows that have changed."""

from __future__ import annotations

import operator
from collections import defaultdict
from collections.abc import Mapping
from decimal import Decimal
from itertools import chain

from .. import ops
from ..storage.value_codec import encode
from ..values import Value

Input = tuple[Value, str | int | None]
"""A variable of a rule, and the only field or component of it that an aggregate uses."""

_NUMBERS = (int, Decimal, float)
_COMPARISONS = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "==": operator.eq,
}


def value_of(given: Input) -> Value:
    """Return what an aggregate uses of a variable, or all of it if it lacks that part."""
    value, step = given
    if type(value) is dict and step in value:
        return value[step]
    if type(value) is list and type(step) is int and 0 <= step < len(value):
        return value[step]
    return value


class WrittenRows:
    """The old or the new versions of the written rows of a sum, by the value that selects them."""

    def __init__(self) -> None:
        self._groups: defaultdict[str | None, list[Value]] = defaultdict(list)

    def add(self, selector: Value, item: Value) -> None:
        self._groups[_group(selector)].append(item)

    def matching(self, selector: Value) -> list[Value]:
        """Return the rows that may have a value, or with None, all rows."""
        if (group := _group(selector)) is None:
            return list(chain.from_iterable(self._groups.values()))
        return [*self._groups.get(group, ()), *self._groups.get(None, ())]


def _group(selector: Value) -> str | None:
    """Return None for the types whose equal values may differ in their text, as 1.0 and 1.00."""
    return str(selector) if type(selector) in (int, str) else None


class Probe:
    """One evaluation. `sums` has the rows for each summed read, by its position.

    The condition `holds` if all but its probed comparisons of numbers do. Those leave the
    `differences` of their sides, by their number. `inputs` are what its sums have depended on.
    """

    def __init__(self, sums: Mapping[int, WrittenRows]) -> None:
        self._sums = sums
        self._operators: dict[int, str] = {}
        self.holds = False
        self.differences: dict[int, Value] = {}
        self.inputs: list[object] = []

    def compares(self, number: int, left: Value, op: str, right: Value) -> bool:
        """Note a comparison of numbers, and let it pass. Return False for other operands."""
        if type(left) not in _NUMBERS or type(right) not in _NUMBERS:
            return False
        self._operators[number] = op
        self.differences[number] = ops.sub(left, right)
        return True

    def rows(self, position: int, selector: Input, *others: Input) -> list[Value]:
        """Return the written rows that a sum with these inputs may contain."""
        self.inputs.append(encode([*map(value_of, (selector, *others))]))
        return self._sums[position].matching(value_of(selector))

    def excesses(self) -> dict[int, Value]:
        """Return by how much each false comparison is off."""
        return {
            number: abs(difference)
            for number, difference in self.differences.items()
            if not _COMPARISONS[self._operators[number]](difference, 0)
        }
