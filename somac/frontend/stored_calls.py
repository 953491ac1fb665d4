"""The statements on stored calls, as nodes of the syntax tree (decision 023)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .ast_base import Node

if TYPE_CHECKING:
    from .nodes import Expr


class Forever(Node):
    """`tries forever`."""


class Option(Node):
    """`tries 5`, `pause 2s..10min`, `rate 100 per 1min`: what stands behind a stored call."""

    word: str
    value: Expr | Forever
    until: Expr | None = None


class Later(Node):
    """`later f(a, b) [in 3d]`: a call that the transaction stores."""

    name: str
    args: tuple[Expr, ...]
    options: tuple[Option, ...] = ()


class Cancel(Later):
    """`cancel f(a, b)`: takes back what `later` has stored with these arguments."""
