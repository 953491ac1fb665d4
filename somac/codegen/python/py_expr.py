"""A lowered Python expression with its precedence, and the destinations that it can have."""

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from ..analysis import kinds as k

# Python's precedence levels, lowest first. An operand of lower precedence needs parentheses.
LOOSE, OR, AND, NOT, COMPARE, SUM, PRODUCT, SIGN, AWAIT, ATOM = range(10)


class Form(Enum):
    """The outermost operation of an expression, where later decisions depend on it."""

    OTHER = auto()
    HELPER = auto()  # arithmetic by a function of `ops`, instead of Python's operator
    LENGTH = auto()  # the builtin `len`, by Python's
    TO_STRING = auto()  # a call of `str` or `ops.text`


class PyExpr(NamedTuple):
    """A Python expression. A `constant` one may be moved past effects, and a `pure` one dropped.

    `error` is the exception of an expression that always raises. `inverse` is the negation of a
    condition, if Python has a simpler form than `not …`. `static` is the type that mypy gives it,
    if that is known. `awaits`, `assigns` and `looks_up` say whether it may contain an `await`, a
    `:=` or a `.get`, which mypy takes to be optional; `RoutineLowering.expr` sets them.
    """

    text: str
    kind: str = k.ANY
    level: int = ATOM
    constant: bool = False
    pure: bool = False
    error: str = ""
    inverse: str = ""
    inverse_level: int = COMPARE
    static: str = ""
    form: Form = Form.OTHER
    awaits: bool = False
    assigns: bool = False
    looks_up: bool = False

    def at(self, level: int) -> str:
        """Return the source text, parenthesized if its precedence is lower than `level`."""
        return self.text if self.level >= level else f"({self.text})"


UNIT = PyExpr("None", k.UNIT, constant=True, pure=True)


def async_suffix(waits: bool) -> str:
    """Return the suffix that selects the coroutine form of a runtime function, if it is needed."""
    return "_async" if waits else ""


def argument_list(values: Sequence[PyExpr]) -> str:
    return ", ".join(value.text for value in values)


class Dest(NamedTuple):
    """The destination of a value: it is dropped, returned or assigned to a Python variable."""

    kind: str  # "drop", "return" or "into"
    name: str = ""


DROP = Dest("drop")
RETURN = Dest("return")


def into(name: str) -> Dest:
    return Dest("into", name)
