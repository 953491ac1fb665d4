"""The encoding of defaults. It is that of stored values, except that a response stays one."""

from sys import intern

from ..model.wire_form import BODY_LAYOUT
from ..values import Value, Variant
from ..values.response_marker import STATUS, STREAM
from .value_codec import decode, encode


def encode_default(value: Value) -> tuple[str, str]:
    """Return the type tag and the string of a default."""
    return encode(_rebuilt(value, list))


def decode_default(tag: str, stored: str) -> Value:
    """Decode a default. Only the program's own text may get here, as it can make responses."""
    return _rebuilt(decode(tag, stored), tuple)


def _rebuilt(value: Value, layouts: type, sequence: type = list) -> Value:
    """Return a copy whose responses have their markers, and layouts of the type `layouts`."""
    if isinstance(value, list | tuple):
        return sequence(_rebuilt(item, layouts, sequence) for item in value)
    if type(value) is Variant:
        items = value.items and tuple(_rebuilt(value.items, layouts))
        return Variant(value.type_name, value.name, items, _rebuilt(value.fields, layouts))
    if type(value) is not dict:
        return value
    if {STATUS, "_body"} <= value.keys() or {STREAM, "_streams"} <= value.keys():
        return {
            intern(key): _rebuilt(item, layouts, layouts if key == BODY_LAYOUT else sequence)
            for key, item in value.items()
        }
    return {key: _rebuilt(item, layouts, sequence) for key, item in value.items()}
