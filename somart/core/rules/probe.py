"""Observes the evaluation of a condition, and gives its sums only the rows that have changed."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from decimal import Decimal

from .. import ops
from ..storage.value_codec import encode
from ..values import Value

Input = tuple[Value, str | int | None]
"""A variable of a rule, and the only field or component of it that an aggregate uses."""

_NUMBERS = (int, Decimal, float)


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
        self._omitted: set[str | None] = set()

    def omit(self, selectors: Iterable[Value]) -> None:
        """Note that some rows with these values are left out, because nobody has read them."""
        self._omitted.update(map(_group, selectors))

    def may_omit(self, selector: Value) -> bool:
        """Return whether `matching` may lack a row."""
        group = _group(selector)
        return bool(self._omitted) and (group is None or group in self._omitted)

    def add(self, selector: Value, item: Value) -> None:
        self._groups[_group(selector)].append(item)

    def matching(self, selector: Value) -> list[Value]:
        """Return the rows that may have a value, or with None, all rows."""
        if (group := _group(selector)) is None:
            return [*group for group in self._groups.values()]
        return [*self._groups.get(group, ()), *self._groups.get(None, ())]


def _group(selector: Value) -> str | None:
    """Return None for the types whose equal values may differ in their text, as 1.0 and 1.00."""
    return str(selector) if type(selector) in (int, str) else None


def _failure(left: Value, op: str, right: Value) -> Value:
    """Return the distance of two numbers, or else what is equal only for the same operands."""
    if left is NotImplemented:
        return object()
    if op != "!=" and type(left) in _NUMBERS and type(right) in _NUMBERS:
        return abs(ops.sub(left, right))
    return encode([left, right])


class Probe:
    """One evaluation, in which false comparisons pass. It `holds` if nothing else is false.

    With only the written rows in its `sums`, by their positions, it notes the `differences` of the
    sides of equalities, and the `inputs` of the sums. Otherwise it notes which comparisons were
    `evaluated`, and the `failures` among them: the distance of two numbers, or other operands.
    If a sum `lacks_rows`, the results mean nothing.
    """

    def __init__(self, sums: Mapping[int, WrittenRows]) -> None:
        self._sums = sums
        self._alternatives: dict[int, Value] = {}  # those of the current `||` that have failed
        self.holds = self.lacks_rows = False
        self.differences: dict[int, Value] = {}
        self.inputs: list[object] = []
        self.evaluated: set[int] = set()
        self.failures: dict[int, Value] = {}

    def compares(self, number: int, left: Value, right: Value) -> bool:
        """Note an equality of sums, and let it pass. Return False for other operands."""
        if type(left) not in _NUMBERS or type(right) not in _NUMBERS:
            return False
        self.differences[number] = ops.sub(left, right)
        return True

    def requires(self, number: int, left: Value, op: str, right: Value, is_true: bool) -> bool:
        """Note a comparison that the rule requires in any case, and let it pass."""
        self._alternatives = {}
        return self.requires_instead(number, left, op, right, is_true)

    def requires_instead(
        self, number: int, left: Value, op: str, right: Value, is_true: bool
    ) -> bool:
        """Note a comparison whose alternatives, if any, have failed, and let it pass."""
        self.evaluated.add(number)
        if not is_true:
            self._add(self._alternatives | {number: _failure(left, op, right)})
            self._alternatives = {}
        return True

    def _add(self, failures: Mapping[int, Value]) -> None:
        """A comparison under `all` may fail for several rows."""
        for number, failure in failures.items():
            earlier = self.failures.get(number)
            if type(earlier) in _NUMBERS and type(failure) in _NUMBERS:
                self.failures[number] = ops.add(earlier, failure)
            else:
                self.failures[number] = failure if earlier is None else object()

    def may_fail(self, number: int, left: Value, op: str, right: Value, is_true: bool) -> bool:
        """Note a comparison that counts only if what follows fails too."""
        self.evaluated.add(number)
        if not is_true:  # `limit == 0 || …` names a special case, and is no goal to approach
            self._alternatives[number] = "" if op == "==" else _failure(left, op, right)
        return is_true

    def finish(self, holds: bool) -> None:
        """Note the result of the evaluation."""
        self.holds = holds
        if not holds:
            self._add(self._alternatives)

    def is_worse_than(self, before: Probe) -> bool:
        """Return whether a comparison has become false, or its numbers have moved further apart."""
        for number in self.failures.keys() & before.evaluated:
            new, old = self.failures[number], before.failures.get(number)
            if old is None or (type(new) in _NUMBERS and type(old) in _NUMBERS and new > old):
                return True
        return False

    def fails_only_as(self, before: Probe) -> bool:
        """Return whether all that is false is numbers that were compared, or is just as before."""
        return self.holds and all(
            number in before.failures
            and (type(failure) in _NUMBERS or failure == before.failures[number])
            for number, failure in self.failures.items()
        )

    def rows(self, position: int, selector: Input, *others: Input) -> list[Value]:
        """Return the written rows that a sum with these inputs may contain."""
        self.inputs.append(encode([*map(value_of, (selector, *others))]))
        self.lacks_rows |= self._sums[position].may_omit(value_of(selector))
        return self._sums[position].matching(value_of(selector))
