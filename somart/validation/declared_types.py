"""Declared types, and the validation of external values against them.

A type is parsed once (`type_of`). It takes JSON values (`accept`) and strings from URLs, forms and
command lines (`read`), converts them if that is lossless, and otherwise raises `TypeMismatch`.
Names that are not data types (`T`, `Money`, a sum type) are documentation only and accept any
value.
"""

from __future__ import annotations

import math
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from itertools import takewhile
from typing import Any

from ..storage.value_codec import decode
from ..values import Value, text
from ..values.byte_strings import bytes_of
from ..values.decimals import PATTERN, parse_decimal
from ..values.json_codec import InvalidJSON, parse_json, to_json, written_digits
from .work_budget import spend

FieldPath = tuple[str | int, ...]
Schema = dict[str, Any]
Fields = tuple[tuple[str, str], ...]

_INTEGER = re.compile(r"([+-]?[0-9]{1,4000}+)(?:\.0++)?")
_NUMBER = re.compile(r"[+-]?(?:[0-9]++\.?+[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]{1,3})?")
_TRUTH = {"true": True, "1": True, "on": True, "yes": True}
_TRUTH |= {"false": False, "0": False, "off": False, "no": False}
_SHOWN_CHARS = 40
_EXACT = 2.0**53
"""Above this, several Ints round to the same Float, so the intended one is unknown."""
_WORD = re.compile(r"\s*([A-Za-z_][A-Za-z0-9_.]*|[<>,?])")


class TypeMismatch(ValueError):
    """A value does not match its declared type. `location` is its path within the argument."""

    def __init__(self, wanted: str, got: str, location: FieldPath = ()) -> None:
        super().__init__(f"expected {wanted}, got {got}")
        self.wanted = wanted
        self.got = got
        self.location = location

    def inside(self, key: str | int) -> TypeMismatch:
        """Return this error with `key` prepended to its path."""
        return TypeMismatch(self.wanted, self.got, (key, *self.location))


def preview_value(value: Value) -> str:
    """Return a value as truncated JSON, for an error message."""
    found = to_json(_beginning(value, [_SHOWN_CHARS]))
    return found if len(found) <= _SHOWN_CHARS else f"{found[: _SHOWN_CHARS - 1]}…"


def _beginning(value: Value, budget: list[int]) -> Value:
    """Return enough of a value to fill a preview; `budget` counts the items that are left."""
    budget[0] -= 1
    if type(value) is list:
        return [_beginning(item, budget) for item in takewhile(lambda _: budget[0] > 0, value)]
    if type(value) is dict:
        items = takewhile(lambda _: budget[0] > 0, value.items())
        return {key[:_SHOWN_CHARS]: _beginning(item, budget) for key, item in items}
    return value[:_SHOWN_CHARS] if type(value) in (str, bytes) else value


class Type:
    """The base class of types, which itself accepts any value."""

    optional = True
    """Whether a value may be omitted, in which case it is `()`."""

    plain = True
    """Whether values of this type can be passed in a URL."""

    exact: type | None = None
    """The Python type whose values `accept` returns unchanged."""

    def __init__(self, name: str = "Any") -> None:
        self.name = name

    def schema(self) -> Schema:
        """Return the JSON Schema of this type. Record types appear as references."""
        return {}

    def accept(self, value: Value) -> Value:
        """Validate and convert a JSON value. Raises TypeMismatch."""
        return value

    def read(self, word: str) -> Value:
        """Parse a string from a URL, a form or a command line. Raises TypeMismatch."""
        return word

    def read_all(self, words: Sequence[str]) -> Value:
        """Parse a field that was given one or more times. The last occurrence wins."""
        return self.read(words[-1])


class StringType(Type):
    optional = False
    exact = str

    def schema(self) -> Schema:
        return {"type": "string"}

    def accept(self, value: Value) -> Value:
        if type(value) is str:
            return value
        if type(value) in (int, float):  # lossless, and many clients send ids as numbers
            spend(10 if type(value) is float else 1 + value.bit_length() // 16)
            return text(value)
        raise TypeMismatch(self.name, preview_value(value))


class IntType(Type):
    optional = False
    exact = int

    def schema(self) -> Schema:
        return {"type": "integer"}

    def accept(self, value: Value) -> Value:
        if type(value) is int:
            return value
        if type(value) is float and value.is_integer() and abs(value) <= _EXACT:
            return int(value)
        if type(value) is str and (digits := _INTEGER.fullmatch(value)):
            spend(1 + len(value) // 16)
            return int(digits[1])
        raise TypeMismatch(self.name, preview_value(value))

    def read(self, word: str) -> Value:
        return self.accept(word)


class FloatType(Type):
    optional = False
    exact = float

    def schema(self) -> Schema:
        return {"type": "number"}

    def accept(self, value: Value) -> Value:
        if type(value) is float:
            return value
        if type(value) is int:
            return _exact_float(value, self.name)
        if (
            type(value) is str
            and _NUMBER.fullmatch(value)
            and math.isfinite(number := float(value))
        ):
            return number
        raise TypeMismatch(self.name, preview_value(value))

    def read(self, word: str) -> Value:
        return self.accept(word)


class DecimalType(Type):
    """The `Decimal` type: a string in JSON, where a number is accepted too."""

    optional = False
    exact = Decimal

    def schema(self) -> Schema:
        return {"type": ["string", "number"], "format": "decimal", "pattern": f"^{PATTERN}$"}

    def accept(self, value: Value) -> Value:
        if type(value) is Decimal:
            return value
        digits = text(value) if type(value) in (str, int) else ""
        if type(value) is float:
            digits = written_digits(value) or self._digits_of(value)
        spend(4 + len(digits) // 16)
        if (number := parse_decimal(digits)) is None:
            raise TypeMismatch(self.name, preview_value(value))
        return number

    def _digits_of(self, value: float) -> str:
        """Return the digits of a Float whose source is unknown, unless it may have lost some."""
        if float(f"{value:.{sys.float_info.dig}g}") != value:
            raise TypeMismatch(f"{self.name} (as a string)", preview_value(value))
        return repr(value)

    def read(self, word: str) -> Value:
        return self.accept(word)


class BoolType(Type):
    optional = False
    exact = bool

    def schema(self) -> Schema:
        return {"type": "boolean"}

    def accept(self, value: Value) -> Value:
        if type(value) is bool:
            return value
        raise TypeMismatch(self.name, preview_value(value))

    def read(self, word: str) -> Value:
        """Parse a Bool, including the `on` that forms send for a checked box."""
        found = _TRUTH.get(word.lower())
        if found is None:
            raise TypeMismatch(self.name, preview_value(word))
        return found


class BytesType(Type):
    """The `Bytes` type: a raw body, Base64 in JSON and URLs, or a file in a form."""

    optional = False
    plain = False

    def schema(self) -> Schema:
        return {"type": "string", "contentEncoding": "base64"}

    def accept(self, value: Value) -> Value:
        if type(value) is bytes:
            return value
        if type(value) is dict and {"name", "type", "bytes"} <= value.keys():
            found = value.get("text", value.get("base64"))
            if type(found) is str:  # an uploaded file
                return found.encode() if "text" in value else self.accept(found)
        found = bytes_of(value) if type(value) is str else None
        if found is None:
            raise TypeMismatch(f"{self.name} (in base64)", preview_value(value))
        return found

    def read(self, word: str) -> Value:
        return self.accept(word)


def is_bytes(kind: Type) -> bool:
    """Return whether a type is `Bytes` or `Bytes?`."""
    return isinstance(required(kind), BytesType)


def is_string(kind: Type) -> bool:
    """Return whether a type is `String` or `String?`."""
    return isinstance(required(kind), StringType)


def required(kind: Type) -> Type:
    """Return a type without its `?`."""
    return kind.inner if isinstance(kind, OptionalType) else kind


class ListType(Type):
    optional = False

    def __init__(self, name: str, item: Type) -> None:
        super().__init__(name)
        self.item = item
        self.plain = item.plain and not isinstance(item, ListType)

    def schema(self) -> Schema:
        return {"type": "array", "items": self.item.schema()}

    def accept(self, value: Value) -> Value:
        if type(value) is not list:
            raise TypeMismatch(self.name, preview_value(value))
        if _all_accepted(self.item, value):
            return value
        return [_accept_nested(self.item, at, item) for at, item in enumerate(value)]

    def read(self, word: str) -> Value:
        return self.read_all([word])

    def read_all(self, words: Sequence[str]) -> Value:
        """Parse a JSON array, or the values of a repeated field."""
        if len(words) == 1 and words[0].lstrip()[:1] == "[":
            return self.accept(_json(words[0], self.name))
        return [self.item.read(word) for word in words]


class MapType(Type):
    optional = False
    plain = False

    def __init__(self, name: str, item: Type) -> None:
        super().__init__(name)
        self.item = item

    def schema(self) -> Schema:
        return {"type": "object", "additionalProperties": self.item.schema() or True}

    def accept(self, value: Value) -> Value:
        if type(value) is not dict:
            raise TypeMismatch(self.name, preview_value(value))
        if _all_accepted(self.item, value.values()):
            return value
        return {key: _accept_nested(self.item, key, item) for key, item in value.items()}

    def read(self, word: str) -> Value:
        return self.accept(_json(word, self.name))


RECORD_MARK = "_type"
"""The key that names the type of a record written as `Order { … }`, also in response JSON."""


class RecordType(Type):
    """A Map with exactly these fields. `RECORD_MARK` is allowed, so clients can echo records."""

    optional = False
    plain = False

    def __init__(self, name: str, fields: Mapping[str, Type]) -> None:
        super().__init__(name)
        self.fields = fields
        self.defaults: dict[str, Value] = {}

    def schema(self) -> Schema:
        return {"$ref": f"#/components/schemas/{self.name}"}

    def definition(self) -> Schema:
        """Return the schema definition that `schema` refers to."""
        fields = {name: kind.schema() for name, kind in self.fields.items()}
        needed = [name for name, kind in self.fields.items() if not kind.optional]
        for name, value in self.defaults.items():
            fields[name] = {**fields[name], "default": parse_json(to_json(value))}
        return {
            "type": "object",
            "properties": {**fields, RECORD_MARK: {"type": "string", "const": self.name}},
            "required": [name for name in needed if name not in self.defaults],
            "additionalProperties": False,
        }

    def accept(self, value: Value) -> Value:
        if type(value) is not dict:
            raise TypeMismatch(self.name, preview_value(value))
        for key in value:
            if key not in self.fields and not (key == RECORD_MARK and value[key] == self.name):
                raise TypeMismatch(
                    f"a field of {self.name} ({', '.join(self.fields)})", preview_value(key), (key,)
                )
        spend(1 + len(self.fields) // 8)
        found = {}
        for key, wanted in self.fields.items():
            if key in value:
                item = value[key]
                found[key] = (
                    item if type(item) is wanted.exact else _accept_nested(wanted, key, item)
                )
            elif wanted.optional or key in self.defaults:
                found[key] = self.defaults.get(key)
            else:
                raise TypeMismatch(wanted.name, "nothing", (key,))
        return found

    def read(self, word: str) -> Value:
        return self.accept(_json(word, self.name))


class OptionalType(Type):
    """A type `T?`, whose value may be missing or null."""

    def __init__(self, inner: Type) -> None:
        super().__init__(f"{inner.name}?")
        self.inner = inner
        self.plain = inner.plain
        self.exact = inner.exact

    def schema(self) -> Schema:
        found = self.inner.schema()
        if isinstance(found.get("type"), str):
            return {**found, "type": [found["type"], "null"]}
        return {"anyOf": [found, {"type": "null"}]} if found else found

    def accept(self, value: Value) -> Value:
        return None if value is None else self.inner.accept(value)

    def read(self, word: str) -> Value:
        return self.inner.read(word)

    def read_all(self, words: Sequence[str]) -> Value:
        return self.inner.read_all(words)


ANYTHING = Type()
_SCALARS: Mapping[str, type[Type]] = {
    "String": StringType,
    "Int": IntType,
    "BigInt": IntType,
    "Float": FloatType,
    "Bool": BoolType,
}


BYTES = "Bytes"
"""A record type of this name takes precedence, because programs may predate the builtin type."""


Records = Mapping[str, Type]
"""The types that depend on the program: its records, and `Decimal` unless that is documentation."""


def records_of(
    declared: Mapping[str, Fields],
    decimals: bool = False,
    defaults: Mapping[str, tuple[str, str]] | None = None,
) -> Records:
    """Build the record types of a program, which may be recursive or mutually recursive.

    `defaults` is as in `StorageFacts.field_defaults`.
    """
    fields: dict[str, dict[str, Type]] = {name: {} for name in declared}
    own = {name: RecordType(name, fields[name]) for name in declared}
    for qualified, encoded in (defaults or {}).items():
        record, _, member = qualified.partition(".")
        own[record].defaults[member] = decode(*encoded)
    records: dict[str, Type] = dict(own)
    if decimals:
        records["Decimal"] = DecimalType("Decimal")
    for name, listed in declared.items():
        fields[name].update((field, type_of(text, records)) for field, text in listed)
    return records


def type_of(declared: str, records: Records | None = None) -> Type:
    """Parse a type declaration such as `Map<String, Int?>`."""
    return _read(_WORD.findall(declared), records or {})


def _read(words: list[str], records: Records) -> Type:
    """Parse one type from the front of `words`, consuming its tokens."""
    if not words:
        return ANYTHING
    name, items = words.pop(0), list[Type]()
    if words[:1] == ["<"]:
        while words and words.pop(0) != ">":
            items.append(_read(words, records))
    found = _named(name, items, records)
    if words[:1] == ["?"]:
        words.pop(0)
        return OptionalType(found)
    return found


def _named(name: str, items: list[Type], records: Records) -> Type:
    inner = items[-1] if items else ANYTHING
    whole = f"{name}<{', '.join(item.name for item in items)}>" if items else name
    if name == "List":
        return ListType(whole, inner)
    if name == "Map":
        return MapType(whole, inner)
    if name in _SCALARS:
        return _SCALARS[name](name)
    if name == BYTES and name not in records:
        return BytesType(name)
    return records.get(name) or Type(whole)


def _all_accepted(wanted: Type, values: Iterable[Value]) -> bool:
    """Return whether all values pass unchanged, which takes no Python call for each."""
    return type(wanted) is Type or set(map(type, values)) <= {wanted.exact}


def _accept_nested(wanted: Type, key: str | int, value: Value) -> Value:
    spend(1)
    try:
        return wanted.accept(value)
    except TypeMismatch as mismatch:
        raise mismatch.inside(key) from None


def _exact_float(number: int, name: str) -> float:
    try:
        found = float(number)
    except OverflowError:
        found = 0.0
    if found != number:
        raise TypeMismatch(name, preview_value(number))
    return found


def _json(word: str, name: str) -> Value:
    try:
        return parse_json(word, exact=True, request=True)
    except InvalidJSON:
        raise TypeMismatch(name, preview_value(word)) from None
