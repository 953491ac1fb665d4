"""What an arm of `match` can stand for, as nodes of the syntax tree."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .ast_base import Node

if TYPE_CHECKING:
    from .nodes import Bool, Duration, Float, Int, Percent, Str, Unit


class Wildcard(Node):
    """`_`"""


class Binding(Node):
    name: str


class LiteralPattern(Node):
    """Int, Float, Str (never interpolated), Bool, Unit, Duration or Percent."""

    value: Int | Float | Str | Bool | Unit | Duration | Percent


class RangePattern(Node):
    """Both ends included."""

    low: int
    high: int


class PrefixPattern(Node):
    prefix: str
    rest: str


class MapPattern(Node):
    """`{x: p, y}`; a field without pattern binds its own name (Binding)."""

    fields: tuple[tuple[str, Pattern], ...]


class VariantPattern(Node):
    """`V`, `T::V`, `V(p)`, `V { x, .. }`; shape is "unit", "tuple" or "struct"."""

    name: str
    type_name: str | None
    shape: str
    items: tuple[Pattern, ...] = ()
    fields: tuple[tuple[str, Pattern], ...] = ()
    rest: bool = False


Pattern = (
    Wildcard | Binding | LiteralPattern | RangePattern | PrefixPattern | MapPattern | VariantPattern
)
