"""Evaluates the terms of a read plan that a call determines before it has read anything."""

from collections.abc import Callable, Mapping, Sequence
from operator import not_
from typing import Any

from ....core import ops
from ....core.base import limits
from ....core.context.call_context import SYSTEM, CallerIdentity, fields_of
from ....core.model import read_plan as r
from ....core.values import Value, Variant, text

_OPERATORS: dict[str, Callable[..., Value]] = {
    "+": ops.add,
    "-": ops.sub,
    "*": ops.mul,
    "/": ops.div,
    "%": ops.mod,
    "==": ops.eq,
    "<": ops.lt,
    "<=": ops.le,
    ">": ops.gt,
    ">=": ops.ge,
    "??": lambda *values: next((value for value in values if value is not None), None),
    "range": lambda *ends: list(range(*ends)[: limits.ROWS_PER_PAGE]),
    r.LIST: lambda *items: list(items),
    r.TEXT: lambda *parts: "".join(map(text, parts)),
    r.IF: lambda *parts: parts[1] if parts[0] else parts[2],
    r.AND: lambda *tests: all(tests),
    r.OR: lambda *tests: any(tests),
    r.NOT: not_,
}
_TESTED_INPUTS = {
    **dict.fromkeys((r.AND, r.OR, r.NOT), slice(None)),
    **dict.fromkeys((r.IF, *r.READS), slice(1)),
    r.QUERY: slice(4),
    r.COLLECT: slice(1, 2),
}


class Call:
    """What the parameters of a statement are made from.

    `values` has the given terms by position, and `sessions` the keys of the revocations that would
    end the caller's session. A page with rows that may be rejected is `reach` times as long.
    """

    __slots__ = ("now", "reach", "sessions", "values")

    def __init__(self, values: list[Value], now: int, sessions: Sequence[str]) -> None:
        self.values, self.now, self.sessions = values, now, sessions
        self.reach = 1.0


class GivenTerms:
    """The given terms of one plan. The outcomes of its `tests` select a statement."""

    def __init__(
        self, terms: r.Terms, builtins: Mapping[str, Any], setting: Callable[[str], Value]
    ) -> None:
        self._functions, self._setting = {**_OPERATORS, **builtins}, setting
        self._constants: list[Value] = [None] * len(terms)
        self._steps: list[tuple[int, Callable[..., Value], tuple[int, ...]]] = []
        for at in sorted(terms.given):
            op, detail, inputs = terms[at]
            if op in (r.CONSTANT, r.VARIANT):
                self._constants[at] = detail if op == r.CONSTANT else Variant(*detail)
            else:  # the arguments and the caller follow the values of the terms
                inputs = {r.ARGUMENT: (-2,), r.CALLER: (-1,)}.get(op, inputs)
                self._steps.append((at, self._function(op, detail), inputs))
        others = (term for at, term in enumerate(terms) if at not in terms.given)
        tested = {*inputs[_TESTED_INPUTS.get(op, slice(0))] for op, _, inputs in others}
        self.tests = sorted(tested & terms.given)

    def _function(self, op: str, detail: Any) -> Callable[..., Value]:
        if op in (r.ARGUMENT, r.FIELD):
            return lambda value: value[detail]
        if op == r.CALLER:
            return lambda caller: None if caller is SYSTEM else fields_of(caller)
        if op == r.SETTING:
            return lambda: self._setting(detail)
        function: Callable[..., Value] = self._functions[detail if op == r.CALL else op]
        return function

    def values(self, args: Sequence[Value], caller: CallerIdentity | None) -> list[Value]:
        """Return the value of each given term, by position."""
        values = [*self._constants, args, caller]
        value_at = values.__getitem__
        for at, function, inputs in self._steps:
            try:
                values[at] = function(*map(value_at, inputs))
            except Exception:  # the handler skips this term, or raises the error itself
                continue
        return values
