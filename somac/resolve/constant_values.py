"""Evaluates the defaults of record fields, which are literals."""

from __future__ import annotations

from decimal import Decimal

from somart.values import Value, Variant
from somart.values.decimals import parse_decimal

from ..frontend import nodes as n
from ..frontend.program import Program
from .call_syntax import literal_string


class NotConstant(ValueError):
    """An expression is not a literal."""


def default_of(field: n.Param, program: Program) -> Value:
    """Return the default of a field that has one. Raises NotConstant."""
    assert field.default is not None
    value = _value(field.default, program)
    if type(value) is int and field.type.name == "Float":
        return float(value)
    return Decimal(value) if type(value) is int and field.type.name == "Decimal" else value


def _value(node: n.Node, program: Program) -> Value:
    match node:
        case n.Int() | n.Float() | n.Bool() | n.Percent():
            return node.value
        case n.Duration():
            return node.milliseconds
        case n.Str() if literal_string(node) is not None:
            return node.value
        case n.ListLit():
            return [_value(item, program) for item in node.items]
        case n.Call("map", args) if len(args) % 2 == 0:
            values = [_value(arg, program) for arg in args]
            if all(type(key) is str for key in values[::2]):
                return dict(zip(values[::2], values[1::2], strict=True))
        case n.Call("decimal", (n.Str() | n.Float() as digits,)):
            number = parse_decimal(digits.value if isinstance(digits, n.Str) else digits.digits)
            if number is not None:
                return number
        case n.Name(name) if name in program.variants:
            info = program.variants[name]
            if info.decl.shape == "unit":
                return Variant(info.type_name, info.decl.name, None, None)
    raise NotConstant
