"""The storage encoding of values, as a type tag and a string that round-trip exactly.

The tags are `string`, `int`, `float`, `bool`, `null`, `json` and `variant`. Big integers keep the
tag `int`, Maps keep their order, and NaN and infinities keep their value inside Lists and Maps. A
Map with a key that the encoding itself uses is wrapped as `{"__map__": [[key, value], …]}`.
"""

import json
from binascii import a2b_base64
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from functools import cache
from itertools import repeat
from operator import contains, is_
from sys import intern
from typing import Any, cast

lazy import msgspec

from ..base import limits
from ..base.generated_modules import generated_function
from ..errors import invalid_value, type_error
from ..values import Lambda, Value, Variant, decimals, text
from ..values.byte_strings import NAME as BYTES_NAME
from ..values.byte_strings import TYPE as BYTES
from ..values.byte_strings import base64_of
from ..values.response_marker import as_data

BINARY = "binary"
"""The tag of Bytes that are stored as they are, in a table with `SlotRules.binary`."""

_SCALARS = frozenset({int, float, str, bool, type(None)})
_EXACT = _SCALARS - {float}
_VARIANT = "__variant__"
_MAP = "__map__"
_MARK = '"__'
"""The common prefix of both markers in encoded JSON."""
_USUAL_DEPTH = 8
"""Values nested more deeply take the slow path, which uses less stack."""
_WIDEST_ROW, _MOST_ROW_ENCODERS = 64, 1024
"""Clients choose the shapes of untyped Maps, so the generated code needs a bound."""

_RowEncoder = Callable[[dict[str, Value], int], Any]
_row_encoders: dict[tuple[type, ...], _RowEncoder] = {}


def storable(value: Value) -> Value:
    """Return a value as a slot stores it: Lambdas at any depth become the string `<lambda>`."""
    kind = value.__class__
    if kind in _SCALARS:
        return value
    if kind is list:
        if _SCALARS.issuperset(map(type, value)):
            return value
        items = [storable(item) for item in value]
        return value if _same(items, value) else items
    if kind is dict:
        if _SCALARS.issuperset(map(type, value.values())):
            return as_data(value)
        converted = [item if type(item) in _SCALARS else storable(item) for item in value.values()]
        if not _same(converted, value.values()):
            value = dict(zip(value, converted, strict=True))
        return as_data(value)
    if kind is Variant:
        return _storable_variant(value)
    if kind is bytes or kind is Decimal:
        return value
    return "<lambda>" if kind is Lambda else text(value)


def _same(new: Any, old: Any) -> bool:
    return all(map(is_, new, old))


def _storable_variant(value: Variant) -> Variant:
    if value.items is not None:
        return Variant(value.type_name, value.name, tuple(storable(item) for item in value.items))
    if value.fields is not None:
        fields = {name: storable(item) for name, item in value.fields.items()}
        return Variant(value.type_name, value.name, None, fields)
    return value


# --- writing -------------------------------------------------------------------------------------


def encode(value: Value) -> tuple[str, str]:
    """Return a storable value's type tag and string. Raises SomaError if it cannot be stored."""
    kind = value.__class__
    if kind is str:
        return _encode_string(value)
    if kind is bool:
        return "bool", "true" if value else "false"
    if kind is int:
        return "int", str(value)
    if kind is float:
        return "float", repr(value)
    if value is None:
        return "null", ""
    tag = "variant" if kind in (Variant, bytes, Decimal) else "json"
    if (plain := _for_fast_encoder(value, _USUAL_DEPTH)) is not None:
        try:
            return tag, fast_encoder()(plain).decode()
        except ValueError:
            pass  # a lone surrogate, or more digits than Python will print
    if _deeper_than(value, limits.STORED_DEPTH):
        raise invalid_value(f"a value nested deeper than {limits.STORED_DEPTH} cannot be stored")
    encoded = json.dumps(_plain(value), ensure_ascii=False, separators=(",", ":"))
    if not _is_unicode(encoded):
        encoded = json.dumps(_plain(value), separators=(",", ":"))
    return tag, encoded


def encode_stored(value: Value, is_binary: bool) -> tuple[str, str | bytes]:
    """Return what `encode` does, or the Bytes themselves for a binary table."""
    return (BINARY, value) if is_binary else encode(value)


def tagged(tag: str, stored: str | bytes) -> bytes:
    """Return the input of `decode_tagged`."""
    return b"%b\n%b" % (tag.encode(), stored if isinstance(stored, bytes) else stored.encode())


def _for_fast_encoder(value: Value, depth: int) -> Any:
    """Return what gives the same output in the fast encoder as `_plain` does in `json.dumps`.

    Return None if nothing does, or for a value deeper than `depth`. The output must match because
    limits and checksums are computed from it.
    """
    kind = value.__class__
    if kind is float:  # the two encoders format exponents differently
        return value if value == 0 or 1e-4 <= abs(value) < 1e16 else None
    if kind is bytes:  # the encoder writes the Base64 itself, which saves two copies
        return {**_plain_variant(Variant(BYTES, BYTES_NAME, ())), "__fields__": [value]}
    if kind is Decimal:
        return _plain(value)
    if depth <= 0:
        return None
    if kind is dict:
        if _VARIANT in value or _MAP in value:
            return None
        if _EXACT.issuperset(types := tuple(map(type, value.values()))):
            return value
        if encoder := _row_encoders.get(types) or _add_row_encoder(types):
            return encoder(value, depth - 1)
    elif kind is not list and kind is not Variant:
        return None
    if _EXACT.issuperset(map(type, children := _children(value))):
        return value
    items = []
    for item in children:
        if type(item) not in _EXACT and (item := _for_fast_encoder(item, depth - 1)) is None:
            return None
        items.append(item)
    if kind is dict:
        return dict(zip(value, items, strict=True))
    return items if kind is list else value  # the encoder's hook converts a variant


def _add_row_encoder(types: tuple[type, ...]) -> _RowEncoder | None:
    """Generate `_for_fast_encoder` for rows with these types. It skips the fields that are JSON."""
    if len(types) > _WIDEST_ROW or len(_row_encoders) >= _MOST_ROW_ENCODERS:
        return None
    fields = ", ".join(f"field{n}" for n in range(len(types)))
    lines = ["def encode_row(row, depth):", f"[{fields}] = row.values()"]
    for n in (n for n, kind in enumerate(types) if kind not in _EXACT):
        lines.append(f"if (field{n} := prepare(field{n}, depth)) is None: return None")
    is_unchanged = {float, Variant}.issuperset({*types} - _EXACT)
    lines.append("return row" if is_unchanged else f"return dict(zip(row, [{fields}]))")
    encoder = generated_function("\n    ".join(lines), "encode_row", {"prepare": _for_fast_encoder})
    return _row_encoders.setdefault(types, encoder)


@cache
def fast_encoder() -> Callable[[Value], bytes]:
    """Return the fast JSON encoder. Like the decoder, it is imported on first use."""
    return msgspec.json.Encoder(enc_hook=_plain_variant).encode


def _deeper_than(value: Value, limit: int) -> bool:
    """Return whether a value is nested deeper than `limit`, without recursing."""
    level = [value]
    for _ in range(limit + 1):
        level = [*_children(outer) for outer in level]
        if not level:
            return False
    return True


def _children(value: Value) -> Iterable[Value]:
    kind = value.__class__
    if kind is list:
        return cast("list[Value]", value)
    if kind is dict:
        return cast("dict[str, Value]", value).values()
    if kind is Variant:
        return value.items or (value.fields or {}).values()
    return ()


def _encode_string(value: str) -> tuple[str, str]:
    if _is_unicode(value):
        return "string", value
    return "json", json.dumps(value)  # lone surrogates have no UTF-8 form


def _is_unicode(value: str) -> bool:
    if value.isascii():
        return True
    try:
        value.encode()
    except UnicodeEncodeError:
        return False
    return True


def check_key(key: str) -> None:
    """Raise SomaError if a key cannot be stored because it has no UTF-8 form."""
    if not _is_unicode(key):
        raise invalid_value("a key of a persistent slot must be valid Unicode text")


def _plain(value: Value) -> Any:
    kind = value.__class__
    if kind in _SCALARS:
        return value
    if kind is list:
        return [_plain(item) for item in value]
    if kind is Variant:
        return _plain_variant(value)
    if kind is bytes:
        return _plain_variant(Variant(BYTES, BYTES_NAME, (base64_of(value),)))
    if kind is Decimal:
        return _plain_variant(Variant(decimals.TYPE, decimals.NAME, (text(value),)))
    if _VARIANT in value or _MAP in value:
        return {_MAP: [[key, _plain(item)] for key, item in value.items()]}
    return {key: _plain(item) for key, item in value.items()}


def _plain_variant(value: Variant) -> dict[str, Any]:
    kind, fields = "unit", None
    if value.items is not None:
        kind, fields = "tuple", [_plain(item) for item in value.items]
    elif value.fields is not None:
        kind, fields = "struct", [[name, _plain(item)] for name, item in value.fields.items()]
    return {
        "__fields__": fields,
        "__kind__": kind,
        "__name__": value.name,
        _VARIANT: value.type_name,
    }


# --- reading -------------------------------------------------------------------------------------


def decode(tag: str, stored: str) -> Value:
    """Decode a value from its tag and string. Raises SomaError if the record is corrupt."""
    try:
        if tag != "json" and tag != "variant":
            return _scalar(tag, stored)
        parse, unreadable = _fast_decoder()
        try:
            plain = parse(stored)
        except unreadable:  # only `json` accepts NaN, infinities and lone surrogates
            plain = json.loads(stored)
        if "_" in stored and (_VARIANT in stored or _MAP in stored):  # "_" is a fast prefilter
            return _restore_values(plain)
        return plain
    except (ValueError, KeyError, TypeError, ArithmeticError) as error:
        raise type_error(f"damaged record in the database: {tag} {stored[:40]!r}") from error


def decode_tagged(plain: bytes) -> Value:
    """Decode a tag, a line break and a stored value, which is what an encrypted row contains."""
    tag, _, stored = plain.partition(b"\n")
    return stored if tag == BINARY.encode() else decode(tag.decode(), stored.decode())


def decode_batch(tags: Sequence[str], stored: Sequence[str]) -> Sequence[Value] | None:
    """Decode many records at once if all are Strings or all are plain JSON, as in most tables.

    Otherwise return None; the caller then uses `decode`, which also identifies a corrupt record.
    """
    kinds = set(tags)
    if kinds == {"string"}:
        return stored
    if kinds != {"json"}:
        return None
    parse, unreadable = _fast_decoder()
    try:
        marked = any(map(contains, stored, repeat(_MARK)))
        return None if marked else list(map(parse, stored))
    except unreadable, ValueError, TypeError:
        return None


def _scalar(tag: str, stored: str) -> Value:
    if tag == "string" or tag == BINARY:
        return stored
    if tag == "int":
        return int(stored)
    if tag == "float":
        return float(stored)
    if tag == "bool":
        return stored == "true"
    if tag == "null":
        return None
    raise ValueError(f"unknown tag {tag}")


@cache
def _fast_decoder() -> tuple[Callable[[str], Any], type[Exception]]:
    """Return a JSON decoder several times faster than `json.loads`, and its error type.

    It shares field name strings between rows. It is imported on first use, since many programs
    never need it.
    """
    return msgspec.json.Decoder().decode, msgspec.DecodeError


def _restore_values(found: Any) -> Value:
    """Rebuild the Maps and variants that are encoded in plain JSON data, which this consumes."""
    if found.__class__ is list:
        return [_restore_values(item) for item in found]
    if found.__class__ is not dict:
        return found
    if _MAP in found:
        return {key: _restore_values(item) for key, item in found[_MAP]}
    if _VARIANT not in found:
        for key, item in found.items():  # in place, since most fields stay as they are
            if item.__class__ not in _SCALARS:
                found[key] = _restore_values(item)
        return found
    kind, fields = found["__kind__"], found["__fields__"]
    if kind == "tuple" and found[_VARIANT] == decimals.TYPE:
        return Decimal(fields[0])
    items = tuple(map(_restore_values, fields)) if kind == "tuple" else None
    if items is not None and found[_VARIANT] == BYTES:
        return a2b_base64(items[0])
    named = (
        {intern(name): _restore_values(item) for name, item in fields} if kind == "struct" else None
    )
    return Variant(intern(found[_VARIANT]), intern(found["__name__"]), items, named)
