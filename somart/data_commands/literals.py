"""Writes values as source code: the String `Hello {0}` becomes `"Hello \\u007b0\\u007d"`."""

import re
from collections import Counter
from collections.abc import Callable
from decimal import Decimal
from math import isfinite

from ..core.errors import SomaError
from ..core.model.stored_types import StoredTypes
from ..core.values.markup import is_markup
from ..core.values.string_format import float_text, text
from ..core.values.value_types import FILE_TYPE, Lambda, Value, Variant

_ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t"}
_NOT_PLAIN = re.compile(r'["\\{}]|[^ -~]')
_LAST_SHORT_ESCAPE = 0xFFFF


class Literals:
    """The literals of a program's types."""

    def __init__(self, types: StoredTypes) -> None:
        self._uses = Counter(x.name for kind in types.sums.values() for x in kind.variants)

    def of(self, value: Value) -> str:
        """Return code that evaluates to exactly this value. Raises SomaError if there is none."""
        match value:
            case None:
                return "()"
            case float() if not isfinite(value):
                return f'to_float("{float_text(value)}")'
            case Decimal():
                return f'decimal("{value:f}")'
            case bytes():
                return f'bytes("{value.hex()}", "hex")'
            case Lambda():
                raise SomaError("a lambda has no literal")
            case Variant() if value.type_name == FILE_TYPE:
                raise SomaError("a streamed file has no literal: recover it with `soma import`")
            case Variant() if is_markup(value):
                return f"markup({_quoted(text(value))})"
        return _written(value, self.of, self._name)

    def _name(self, variant: Variant) -> str:
        is_unique = self._uses[variant.name] <= 1
        return variant.name if is_unique else f"{variant.type_name}.{variant.name}"


def inert_text(value: Value) -> str:
    """Return the printed form, with the Strings inside a value escaped so that none is code."""
    is_composite = type(value) in (list, dict, Variant) and not is_markup(value)
    return _written(value, _inert_part, lambda v: v.name) if is_composite else text(value)


def _inert_part(value: Value) -> str:
    is_string = type(value) in (str, bytes) or is_markup(value)
    return _quoted(text(value)) if is_string else inert_text(value)


def _written(value: Value, write: Callable[[Value], str], name_of: Callable[[Variant], str]) -> str:
    match value:
        case str():
            return _quoted(value)
        case list():
            return f"[{', '.join(map(write, value))}]"
        case dict():
            entries = (f"{_quoted(key)}: {write(item)}" for key, item in value.items())
            return f"{{{', '.join(entries)}}}"
        case Variant(items=tuple(items)):
            return f"{name_of(value)}({', '.join(map(write, items))})"
        case Variant(fields=dict(fields)):
            entries = (f"{name}: {write(item)}" for name, item in fields.items())
            return f"{name_of(value)} {{ {', '.join(entries)} }}"
        case Variant():
            return name_of(value)
    return text(value)


def _quoted(string: str) -> str:
    """Use only the escapes that JSON has too, because scripts parse the output as that."""

    def escaped(match: re.Match[str]) -> str:
        char = match[0]
        if char in _ESCAPES:
            return _ESCAPES[char]
        is_visible = char.isprintable() or ord(char) > _LAST_SHORT_ESCAPE
        return char if is_visible and char not in "{}" else f"\\u{ord(char):04x}"

    return f'"{_NOT_PLAIN.sub(escaped, string)}"'
