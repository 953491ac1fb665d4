"""What an expression evaluates to if a read finds no row. `absence_checks.py` uses it."""

import operator
from collections.abc import Callable, Iterable, Mapping
from enum import Enum, auto
from typing import Any, NamedTuple

from ...frontend.catalogue.builtins import BUILTINS, Items


class Vague(Enum):
    """An outcome that is no constant. A missing row can only help a `TRUER` condition to hold."""

    UNKNOWN = auto()
    TRUER = auto()
    FALSER = auto()


UNKNOWN, TRUER, FALSER = Vague
EMPTY = ()
Outcome = Vague | bool | int | str | tuple[()] | None

_OF_EMPTY: dict[str, Outcome] = {
    **{name: EMPTY for name, row in BUILTINS.items() if row.items is not Items.NONE},
    **{name: None for name, row in BUILTINS.items() if row.items is Items.ONE},
    "flatten": EMPTY,
    **dict.fromkeys(("len", "count", "sum", "sum_by"), 0),
    **dict.fromkeys(("any", "contains"), False),
    "all": True,
}
_COMPARE: dict[str, Callable[[Any, Any], bool]] = {
    **{"==": operator.eq, "!=": operator.ne, "<": operator.lt},
    **{"<=": operator.le, ">": operator.gt, ">=": operator.ge},
}


class Flow(NamedTuple):
    """A value, with its outcome for each read on which it depends, if that read finds nothing.

    Equal texts mean equal values. `parts` are the texts of a tuple's components.
    """

    text: str
    absent: Mapping[str, Outcome] = frozendict()
    constant: Outcome = UNKNOWN
    parts: tuple[str, ...] = ()

    def without(self, read: str) -> Outcome:
        """Return the outcome if a read finds nothing."""
        return self.absent.get(read, self.constant)


def opaque(text: str, operands: Iterable[Flow]) -> Flow:
    """Return a value that depends on its operands in an unknown way."""
    return Flow(text, {read: UNKNOWN for operand in operands for read in operand.absent})


def truth_of(outcome: Outcome) -> bool | None:
    """Return the way in which a missing row sends a condition, or None if it may be either."""
    if outcome is True or outcome is TRUER:
        return True
    return False if outcome is False or outcome is FALSER or outcome is None else None


def negation(outcome: Outcome) -> Outcome:
    if isinstance(outcome, Vague):
        return {TRUER: FALSER, FALSER: TRUER}.get(outcome, UNKNOWN)
    return UNKNOWN if truth_of(outcome) is None else not outcome


def of_builtin(name: str, text: str, args: list[Flow]) -> Flow:
    """Return the result of a builtin, a method or a field, whose subject comes first."""
    absent = dict(opaque(text, args).absent)
    for read in absent:
        if args[0].without(read) == EMPTY:
            absent[read] = _OF_EMPTY.get(name, UNKNOWN)
        elif name in ("any", "all") and read not in args[0].absent:
            absent[read] = _leaning({truth_of(args[-1].without(read))})
    return Flow(text, absent)


def of_operator(op: str, left: Flow, right: Flow, read: str) -> Outcome:
    """Return the outcome of a binary operation if a read finds nothing."""
    first, second = left.without(read), right.without(read)
    if op == "??":
        return second if first is None else first
    if op in ("&&", "||"):
        decisive = op == "||"
        if first is decisive or second is decisive:
            return decisive
        if first is second is (not decisive):
            return first
        return _leaning({truth_of(x.absent[read]) for x in (left, right) if read in x.absent})
    if op not in _COMPARE or any(isinstance(x.absent.get(read), Vague) for x in (left, right)):
        return UNKNOWN
    if op in ("==", "!="):
        if UNKNOWN in (first, second):  # `()` is not among the values that a row is compared with
            return _leaning({op == "!="}) if None in (first, second) else UNKNOWN
    elif {first, second} == {0, UNKNOWN}:  # rows can only raise a count or an amount
        return _leaning({(op[0] == "<") == (first == 0)})
    elif not (type(first) is type(second) is int):
        return UNKNOWN
    return _COMPARE[op](first, second)


def _leaning(truths: set[bool | None]) -> Vague:
    return TRUER if truths == {True} else FALSER if truths == {False} else UNKNOWN
