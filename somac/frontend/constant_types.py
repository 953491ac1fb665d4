"""The operations of a constant that depend on static types."""

from collections.abc import Callable, Sequence
from typing import Protocol

from somart.core.values import Value

from . import nodes as n

FieldDefault = Callable[[n.Param], Value]
"""Returns the default of a field, or None if it has none or is being evaluated."""


class NotConstant(ValueError):
    """An expression has no value at compile time. The message says why."""


class ConstantTypes(Protocol):
    """What the type checker has decided for the nodes of one constant."""

    def converted(self, node: n.Node, value: Value) -> Value:
        """Return the value of a node after its conversions. Raises NotConstant."""

    def operator(self, node: n.Binary) -> Callable[[Value, Value], Value] | None:
        """Return the function of an operator on times or variants, or None for other operands."""

    def field(self, node: n.Field, target: Value) -> Value:
        """Return the entry or the property that a node reads. Raises NotConstant."""

    def call(self, node: n.Call, name: str, values: list[Value]) -> Value:
        """Return the result of a builtin. `name` is its function in `std` for untyped values."""

    def markup(self, parts: Sequence[str | n.Hole], value: Callable[[n.Hole], Value]) -> Value:
        """Return markup, with each interpolation escaped for its context. Raises NotConstant."""
