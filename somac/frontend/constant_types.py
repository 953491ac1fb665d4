"""The operations of a constant that depend on static types."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from somart.core.values import Value

from . import nodes as n

Store = Callable[[Value, n.TypeRef], Value]
"""Returns a value in the form that a declared type stores."""


class NotConstant(ValueError):
    """An expression has no value at compile time. The message says why."""


class ConstantTypes(Protocol):
    """What the type checker has decided for the nodes of one constant."""

    def converted(self, node: n.Node, value: Value, store: Store) -> Value:
        """Return the value of a node after its conversions. Raises NotConstant."""

    def operator(self, node: n.Binary) -> Callable[[Value, Value], Value] | None:
        """Return the function of an operator on times or variants, or None for other operands."""

    def field(self, node: n.Field, target: Value) -> Value:
        """Return the entry or the property that a node reads. Raises NotConstant."""

    def ordered(self, call: n.Call) -> Callable[..., Value] | None:
        """Return the function of a builtin that sorts or groups by typed keys, or else None."""
