"""The printed form of values, and the debug form that some error messages show."""

from __future__ import annotations

import re
from decimal import Decimal

from ..base.log_escaping import masked
from .byte_strings import base64_of
from .markup import is_markup, plain
from .value_types import Lambda, Value, Variant

_EXCERPT_CHARS = 80

_SPECIAL_CHARACTERS = re.compile(r'[\x00-\x1f"\\]')

_ESCAPES = {chr(c): f"\\u{c:04x}" for c in range(0x20)} | {
    '"': '\\"',
    "\\": "\\\\",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\b": "\\b",
    "\f": "\\f",
}


def text(v: Value) -> str:
    """Return the printed form, as used by `print`, `to_string`, interpolation, keys and results."""
    kind = type(v)
    if kind is str:
        return v  # type: ignore[no-any-return]
    if kind is int:
        try:
            return str(v)
        except ValueError:
            return int_text(v)
    return _composite(v, kind)


def _composite(v: Value, kind: type) -> str:
    if kind is float:
        return float_text(v)
    if v is None:
        return "null"
    if kind is bool:
        return "true" if v else "false"
    if kind is list:
        return f"[{', '.join([_nested(item) for item in v])}]"
    if kind is dict:
        return f"{{{', '.join([f'{quote(k)}: {_nested(item)}' for k, item in v.items()])}}}"
    if kind is Variant:
        return _variant_text(v)
    if kind is bytes:
        return base64_of(v)
    if kind is Decimal:
        return f"{v:f}"
    return repr(v) if kind is Lambda else str(v)


def _nested(v: Value) -> str:
    return quote(text(v)) if type(v) in (str, bytes) else text(v)


def _variant_text(v: Variant) -> str:
    if is_markup(v):
        return str(plain(v))
    if v.items is not None:
        return f"{v.name}({', '.join([text(item) for item in v.items])})"
    if v.fields is not None:
        return f"{v.name} {{ {',  '.join([f'{k}: {text(x)}' for k, x in v.fields.items()])} }}"
    return v.name


def quote(s: str) -> str:
    """Return a String as it prints inside a List or Map: quoted, with JSON escapes."""
    if _SPECIAL_CHARACTERS.search(s) is None:
        return f'"{s}"'
    return f'"{_SPECIAL_CHARACTERS.sub(lambda m: _ESCAPES[m.group()], s)}"'


def excerpt(v: Value) -> str:
    """Return a value as an error message shows it: as in source code, and shortened."""
    if v is None:
        return "()"
    shown = quote(masked(v)[: _EXCERPT_CHARS + 1]) if type(v) is str else masked(text(v))
    return shown if len(shown) <= _EXCERPT_CHARS else f"{shown[:_EXCERPT_CHARS]}…"


def int_text(n: int) -> str:
    """Return the decimal digits of an Int of any length; Python's `str` rejects very long ones."""
    try:
        return str(n)
    except ValueError:
        return f"{Decimal(n):f}"  # exact, and not quadratic


def float_text(x: float) -> str:
    """Format a Float with all integer digits, the shortest round-trip fraction and no exponent."""
    shortest = repr(x)
    if "e" in shortest:
        return f"{int(x)}.0" if abs(x) >= 1 else f"{Decimal(shortest):f}"
    return "NaN" if shortest == "nan" else shortest


def number_text(x: float) -> str:
    """Format a Float for `round` and `clamp` errors: shortest digits, zero-padded, no `.0`."""
    shortest = repr(x)
    if shortest in ("nan", "inf", "-inf"):
        return float_text(x)
    return f"{Decimal(shortest):f}".removesuffix(".0")


# --- debug form ----------------------------------------------------------------------------------


def debug(v: Value) -> str:
    """Return the debug form, as in the message `expected Float, got String("x")`."""
    kind = type(v)
    if kind is int:
        return f"Int(SomaInt({int_text(v)}))"
    if kind is float:
        return f"Float({_debug_float(v)})"
    if kind is str:
        return f"String({debug_quote(v)})"
    if kind is bool:
        return f"Bool({text(v)})"
    if kind is list:
        return f"List([{', '.join([debug(item) for item in v])}])"
    if kind is dict:
        return f"Map({_debug_fields(v)})"
    if kind is Variant:
        return f"Markup({debug_quote(plain(v))})" if is_markup(v) else _debug_variant(v)
    if kind is bytes:
        return f"Bytes({len(v)})"
    if kind is Decimal:
        return f"Decimal({v:f})"
    return "Unit" if v is None else text(v)


def _debug_fields(fields: dict[str, Value]) -> str:
    return f"{{{', '.join([f'{debug_quote(k)}: {debug(x)}' for k, x in fields.items()])}}}"


def _debug_variant(v: Variant) -> str:
    if v.items is not None:
        payload = f"Tuple([{', '.join([debug(item) for item in v.items])}])"
    elif v.fields is not None:
        payload = f"Struct({_debug_fields(v.fields)})"
    else:
        payload = "Unit"
    return f'Variant {{ type_name: "{v.type_name}", variant: "{v.name}", fields: {payload} }}'


def _debug_float(x: float) -> str:
    """Format a Float like `repr`, but without `+` or zero padding in the exponent: 1e16, 1e-7."""
    shortest = repr(x)
    if "e" not in shortest:
        return "NaN" if shortest == "nan" else shortest
    mantissa, exponent = shortest.split("e")
    return f"{mantissa}e{int(exponent)}"


def debug_quote(s: str) -> str:
    """Quote a string for the debug form, escaping `"`, backslash, newline, return and tab."""
    s = s.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + s.replace("\n", "\\n").replace("\r", "\\r").replace("\t", "\\t") + '"'
