"""Soma values: their types, string form, arithmetic, comparison and JSON encoding."""

from .compare import equal, order
from .debug_format import debug
from .numbers import I64_MAX, I64_MIN, is_big, parse_float, parse_int
from .string_format import quote, text
from .value_types import Lambda, Value, Variant, equals_strictly, operand_type_name, type_name

__all__ = [
    "I64_MAX",
    "I64_MIN",
    "Lambda",
    "Value",
    "Variant",
    "debug",
    "equal",
    "equals_strictly",
    "is_big",
    "operand_type_name",
    "order",
    "parse_float",
    "parse_int",
    "quote",
    "text",
    "type_name",
]
