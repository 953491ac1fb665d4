"""Decides conditions as far as literals and some assumptions do.

get_status(id) == "new" || is_late          with the state "paid", this is `is_late`
"""

from collections.abc import Mapping

from . import values as v
from .calls import FALSE, SCOPE
from .typed_values import as_number
from .values import TRUE, UNIT, Value


class Folder:
    """Simplifies the values of `calls.py`. `assumed` replaces those with some digests."""

    def __init__(self, assumed: Mapping[str, Value]) -> None:
        self._folded = dict(assumed)

    def folded(self, value: Value) -> Value:
        if value.digest not in self._folded:
            self._folded[value.digest] = self._simplified(value)
        return self._folded[value.digest]

    def is_false(self, test: Value) -> bool:
        return self.folded(test).digest == FALSE.digest

    def _simplified(self, value: Value) -> Value:
        match value.operator, value.operands:
            case "!", (operand,):
                return v.negation(self.folded(operand))
            case "&&", operands:
                return self._conjunction(operands)
            case "||", operands:
                return v.negation(self._conjunction(tuple(map(v.negation, operands))))
            case "if", (test, then, otherwise):
                return v.choice(self.folded(test), self.folded(then), self.folded(otherwise))
            case "==" | "<" | "<=", (left, right):
                return _compared(value.operator, self.folded(left), self.folded(right))
            case "contains", (items, wanted) if items.operator == "list":
                tests = (v.equality(item, wanted) for item in items.operands)
                return self.folded(v.junction("||", tests))
            case "any", (_, test) if self.is_false(test):
                return FALSE
            case "all", (_, test) if self.folded(test).digest == TRUE.digest:
                return TRUE
        return TRUE if value.operator == SCOPE else value

    def _conjunction(self, tests: tuple[Value, ...]) -> Value:
        if any(map(self.is_false, tests)):
            return FALSE
        return v.junction("&&", map(self.folded, tests))


def _compared(operator: str, left: Value, right: Value) -> Value:
    low, high = as_number(left), as_number(right)
    if low is not None and high is not None:
        holds = {"==": low == high, "<": low < high, "<=": low <= high}[operator]
    elif operator != "==":
        return v.outcome(operator, left, right)
    elif _is_constant(left) and _is_constant(right):
        holds = left.digest == right.digest
    else:
        return v.equality(left, right)
    return TRUE if holds else FALSE


def _is_constant(value: Value) -> bool:
    is_word = value.digest in (UNIT.digest, TRUE.digest, FALSE.digest)
    return is_word or value.literal is not None or as_number(value) is not None
