"""The encoding of values as bytes that sort as the values do. It is a stored format.

An encoding is a tag, a body without zero bytes, and a zero byte. `()` comes first. Numbers of all
types share one exact decimal form, with NaN last. Strings are ordered as in `string_order.py`.
"""

from decimal import Decimal
from math import inf, isfinite

from ..values import Value, Variant
from ..values.number_coercion import is_formatted_number
from ..values.numbers import parse_float
from ..values.string_order import from_sortable, sortable

UNIT, BOOL, INT, FLOAT, DECIMAL, TEXT, BYTES, VARIANT = (1 << n for n in range(8))
NUMERAL = 1 << 8
"""The type flag of a String that an untyped `sort_by` reads as a number."""
OTHER = 1 << 9
"""The type flag of Lists and Maps, which all have the same encoding."""
FAILED = 1 << 10
"""The type flag of a row to which the steps of a column do not apply."""
ANY_VALUE, NUMBER = FAILED - 1, INT | FLOAT | DECIMAL

_UNIT, _FALSE, _TRUE, _OTHER = b"\x10\0", b"\x18\0", b"\x19\0", b"\x40\0"
MINUS_INFINITY, _ZERO, INFINITY, _NAN = b"\x20\0", b"\x22\0", b"\x24\0", b"\x25\0"
_NEGATIVE, _POSITIVE, _TEXT, _BYTES = b"\x21", b"\x23", b"\x30", b"\x38"
_CONSTANTS = {_UNIT: None, _FALSE: False, _TRUE: True}

INVERTED = bytes(range(255, -1, -1))
"""The translation table that reverses the order of encodings."""

_SMALL = 10**30
_DIGITS = bytes.maketrans(bytes(range(10)), b"0123456789")
_FIRST_OF_NUMERALS = frozenset("+-.0123456789iInN")


def encode_value(value: Value) -> tuple[bytes, int]:
    """Return a value's encoding and its type flag. A variant is encoded as its name."""
    kind = value.__class__
    if kind is int:
        if 0 < value < _SMALL:
            digits = b"%d" % value
            return b"\x23%c%b\0" % (0x80 + len(digits), digits.rstrip(b"0")), INT
        return _number(Decimal(value)), INT
    if kind is str:
        return _escaped(_TEXT, sortable(value).encode("utf-8", "surrogatepass")), TEXT
    if value is None:
        return _UNIT, UNIT
    if kind is bool:
        return _TRUE if value else _FALSE, BOOL
    if kind is float:
        return _float(value), FLOAT
    if kind is Decimal:
        return _number(value), DECIMAL
    if kind is Variant:
        return encode_value(value.name)[0], VARIANT
    return (_escaped(_BYTES, value), BYTES) if kind is bytes else (_OTHER, OTHER)


def _escaped(tag: bytes, data: bytes) -> bytes:
    return tag + data.replace(b"\1", b"\1\2").replace(b"\0", b"\1\1") + b"\0"


def _float(value: float) -> bytes:
    if not isfinite(value):
        return {inf: INFINITY, -inf: MINUS_INFINITY}.get(value, _NAN)
    # No Int and no other Float lies between a fraction and its shortest decimal form.
    return _number(Decimal(int(value) if value.is_integer() else repr(value)))


def _number(value: Decimal) -> bytes:
    if not value:
        return _ZERO
    exponent = value.adjusted() + 1
    if abs(exponent) < 100:
        body = b"%c" % (0x80 + exponent)
    else:
        body = b"%c%d" % (0xF0 if exponent > 0 else 0x10, 5 * 10**19 + exponent)
    body += bytes(value.as_tuple().digits).translate(_DIGITS).rstrip(b"0")
    if value > 0:
        return _POSITIVE + body + b"\0"
    return _NEGATIVE + body.translate(INVERTED) + b"\xff\0"


def decode_value(encoded: bytes, types: int) -> Value:
    """Return the value of an encoding in a column with these type flags.

    Raises KeyError unless it is `()`, a Bool, a String, a variant's name or a small natural number.
    """
    if encoded[:1] == _TEXT:
        data = encoded[1:-1].replace(b"\1\1", b"\0").replace(b"\1\2", b"\1")
        return from_sortable(data.decode("utf-8", "surrogatepass"))
    if types & NUMBER == INT and _ZERO <= encoded < _POSITIVE + b"\xf0":
        return int(encoded[2:-1].ljust(encoded[1] - 0x80, b"0") or 0)
    return _CONSTANTS[encoded]


def is_numeral(value: str) -> bool:
    """Return whether a String has the type flag `NUMERAL`."""
    return value[:1] in _FIRST_OF_NUMERALS and (
        parse_float(value) is not None or is_formatted_number(value)
    )


def successor(prefix: bytes) -> bytes:
    """Return the lowest bound above all index entries that start with `prefix`."""
    stem = prefix.rstrip(b"\xff")
    return b"%b%c" % (stem[:-1], stem[-1] + 1) if stem else b"\xff"
