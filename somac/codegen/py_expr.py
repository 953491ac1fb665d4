"""A lowered Python expression with its precedence, and the destinations that it can have."""

from __future__ import annotations

from typing import NamedTuple

from . import type_inference as k

# How tightly a Python expression holds together; parentheses go where an operand is looser.
LOOSE, OR, AND, NOT, COMPARE, SUM, PRODUCT, SIGN, AWAIT, ATOM = range(10)


class PyExpr(NamedTuple):
    """A Python expression. `constant` ones may move past effects, `pure` ones be dropped.

    `error` is what an expression raises that can do nothing else; `inverse` is the opposite of a
    condition where Python has a plainer form than `not …`.
    """

    text: str
    kind: str = k.ANY
    level: int = ATOM
    constant: bool = False
    pure: bool = False
    error: str = ""
    inverse: str = ""
    inverse_level: int = COMPARE

    def at(self, level: int) -> str:
        """The text, in parentheses when it is looser than the place allows."""
        return self.text if self.level >= level else f"({self.text})"


UNIT = PyExpr("None", k.UNIT, constant=True, pure=True)


class Dest(NamedTuple):
    """Where a value goes: nowhere, out of the function, or into a Python variable."""

    kind: str  # "drop", "return" or "into"
    name: str = ""


DROP = Dest("drop")
RETURN = Dest("return")


def into(name: str) -> Dest:
    return Dest("into", name)
