"""The codecs of scalars, collections and records (design/compiler.md). `codecs.py` builds them.

A codec converts a value to its type (`convert`), parses one from a string (`read`), and describes
what it accepts (`schema`). It raises `TypeMismatch` with every problem that it finds.
"""

import math
import sys
from collections.abc import Callable, Container, Iterable, Sequence
from decimal import Decimal
from functools import cached_property, lru_cache
from typing import Any, Literal

from ..base.lazy_pattern import lazy_pattern
from ..base.pacing import walked
from ..model.stored_types import NO_OPTIONS, RECORD_MARK, StoredTypes, WireOptions
from ..txn.slots.file_store import loaded
from ..values import Value, text
from ..values.byte_strings import bytes_of
from ..values.decimals import PATTERN, parse_decimal
from ..values.file_names import base_name
from ..values.file_references import reference_of
from ..values.json_codec import InvalidJSON, parse_json, written_digits
from ..values.markup import is_markup, plain
from ..values.numbers import int_to_float
from ..values.scalars import FORMATS
from .mismatch import (
    LONGEST_NAME,
    MAX_PROBLEMS,
    NOTHING,
    REQUIRED,
    UNKNOWN_FIELD,
    Problem,
    Reason,
    TypeMismatch,
    mismatch,
    preview_value,
)
from .work_budget import spend

Schema = dict[str, Any]

Direction = Literal["wire", "in", "within", "result", "out", "stored"]
WIRE: Direction = "wire"
"""JSON: wire forms are parsed, fields have their wire names, and records are completed."""
IN: Direction = "in"
"""Input from Python, a file or a command line: like WIRE, but a field may have its own name."""
INPUT = (WIRE, IN)
WITHIN: Direction = "within"
"""A value of the program: Ints are widened and records completed, but no String is a number."""
RESULT: Direction = "result"
"""A result for another handler: like WITHIN, but records lose their undeclared fields."""
OUT: Direction = "out"
"""A response: like RESULT, but fields are in their order, and enum keys have wire names."""
STORED: Direction = "stored"
"""A row of an earlier program: like WITHIN, but Strings must already be canonical."""

_FieldStep = tuple[str, type | None, Callable[[Value, Direction], Value]]

_INTEGER = lazy_pattern(r"([+-]?[0-9]{1,4000}+)(?:\.0++)?")
_NUMBER = lazy_pattern(r"[+-]?(?:[0-9]++\.?+[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]{1,3})?")
_TRUTH = {"true": True, "1": True, "on": True, "yes": True}
_TRUTH |= {"false": False, "0": False, "off": False, "no": False}
_EXACT = 2.0**53
"""Above this, several Ints round to the same Float, so the intended one is unknown."""
_INT_KEY = lazy_pattern(r"0|-?[1-9][0-9]{0,3999}")
_LONGEST_FORMATTED = 40
_NO_TYPES = StoredTypes()


class Type:
    """The base class of codecs, which itself accepts any value."""

    optional = True
    """Whether a value may be omitted, in which case it is `()`."""

    plain = True
    """Whether values of this type can be passed in a URL."""

    exact: type | None = None
    """The Python type whose values `convert` returns unchanged."""

    def __init__(self, name: str = "Any") -> None:
        self.name = name

    @property
    def base(self) -> Type:
        """This type without its `?` and its constraints."""
        return self

    def _mismatch(self, value: Value, wanted: str = "") -> TypeMismatch:
        """Return the error for a value of another type. `wanted` may say more than the name."""
        return mismatch(wanted or self.name, value, Reason("type", {"type": self.name}))

    def schema(self) -> Schema:
        """Return the JSON Schema of this type. Records and sum types appear as references."""
        return {}

    def convert(self, value: Value, direction: Direction) -> Value:
        """Return a value as this type has it. Raises TypeMismatch."""
        return value

    def accept(self, value: Value) -> Value:
        """Validate and convert a JSON value, or a value of the program. Raises TypeMismatch."""
        return self.convert(value, IN)

    def decode(self, value: Value) -> Value:
        """Validate and convert a JSON value. Raises TypeMismatch."""
        return self.convert(value, WIRE)

    def read(self, word: str) -> Value:
        """Parse a string from a URL, a form, CSV or a command line. Raises TypeMismatch."""
        return self.convert(word, IN)

    def key_schema(self) -> Schema:
        """Return the schema of the keys of a Map with this key type."""
        is_int = isinstance(self.base, IntType)
        return {"pattern": "^(0|-?[1-9][0-9]*)$"} if is_int else self.schema()

    def convert_key(self, key: str, direction: Direction) -> str:
        """Return the key of a Map as the canonical text of this type. Raises TypeMismatch."""
        is_int = isinstance(self.base, IntType) and _INT_KEY.fullmatch(key)
        return text(
            self.convert(int(key) if is_int else key, WITHIN if direction in INPUT else direction)
        )

    def read_all(self, words: Sequence[Value]) -> Value:
        """Parse the strings or files of a field that may be repeated. The last one wins."""
        return self.read(last) if type(last := words[-1]) is str else self.convert(last, IN)


ANYTHING = Type()


class StringType(Type):
    optional = False
    exact = str

    def schema(self) -> Schema:
        return {"type": "string"}

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is str:
            return value
        if is_markup(value):  # as input, it is the argument of a Python handler
            return plain(value) if direction in INPUT else value
        raise self._mismatch(value)


class FormattedType(Type):
    """`UUID`, `Date` or `DateTime`: a String in a canonical form."""

    optional = False

    def schema(self) -> Schema:
        return {"type": "string", "format": FORMATS[self.name].json_schema}

    def convert(self, value: Value, direction: Direction) -> Value:
        is_short = type(value) is str and len(value) <= _LONGEST_FORMATTED
        found = _canonical(self.name, value) if is_short else None
        if found is None or (direction == STORED and found != value):
            example = FORMATS[self.name].example
            raise self._mismatch(
                value, f"{self.name} (such as {example})" if example else self.name
            )
        return found


@lru_cache(maxsize=256)  # a request's value is checked again when it is stored and returned
def _canonical(type_name: str, value: str) -> str | None:
    spend(3)
    return FORMATS[type_name].canonical(value)


class IntType(Type):
    optional = False
    exact = int

    def schema(self) -> Schema:
        return {"type": "integer"}

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is int:
            return value
        if (
            direction in INPUT
            and type(value) is float
            and value.is_integer()
            and abs(value) <= _EXACT
        ):
            return int(value)
        raise self._mismatch(value)

    def read(self, word: str) -> Value:
        if (digits := _INTEGER.fullmatch(word)) is None:
            raise self._mismatch(word)
        spend(1 + len(word) // 16)
        return int(digits[1])


class FloatType(Type):
    optional = False
    exact = float

    def schema(self) -> Schema:
        return {"type": "number"}

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is float:
            if direction == OUT and not math.isfinite(value):  # JSON would have null for it
                raise self._mismatch(value, "a finite Float")
            return value
        if type(value) is int and direction not in INPUT:
            return int_to_float(value)
        if type(value) is int and int_to_float(value) == value:
            return float(value)
        raise self._mismatch(value)

    def read(self, word: str) -> Value:
        if _NUMBER.fullmatch(word) and math.isfinite(number := float(word)):
            return number
        raise self._mismatch(word)


class DecimalType(Type):
    """The `Decimal` type: a string in JSON, where a number is accepted too."""

    optional = False
    exact = Decimal

    def schema(self) -> Schema:
        return {"type": ["string", "number"], "format": "decimal", "pattern": f"^{PATTERN}$"}

    def convert(self, value: Value, direction: Direction) -> Value:
        kind, digits = type(value), ""
        if kind is Decimal:
            return value
        if kind is int or (kind is str and direction in INPUT):
            digits = text(value)
        elif kind is float and direction in INPUT:
            digits = written_digits(value) or self._digits_of(value)
        spend(4 + len(digits) // 16)
        if (number := parse_decimal(digits)) is None:
            raise self._mismatch(value)
        return number

    def _digits_of(self, value: float) -> str:
        """Return the digits of a Float whose source is unknown, unless it may have lost some."""
        if float(f"{value:.{sys.float_info.dig}g}") != value:
            raise self._mismatch(value, f"{self.name} (as a string)")
        return repr(value)


class BoolType(Type):
    optional = False
    exact = bool

    def schema(self) -> Schema:
        return {"type": "boolean"}

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is bool:
            return value
        raise self._mismatch(value)

    def read(self, word: str) -> Value:
        """Parse a Bool, including the `on` that forms send for a checked box."""
        return self.convert(_TRUTH.get(word.lower(), word), IN)


class BytesType(Type):
    """The `Bytes` type: a raw body, Base64 in JSON and URLs, or a file in a form."""

    optional = False
    plain = False
    exact = bytes

    def schema(self) -> Schema:
        return {"type": "string", "contentEncoding": "base64"}

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is bytes or reference_of(value):  # as after a spread of a streamed File
            return loaded(value)
        if direction not in INPUT:
            raise self._mismatch(value)
        found = bytes_of(value) if type(value) is str else value
        if type(found) is not bytes:
            raise self._mismatch(value, f"{self.name} (in base64)")
        return found

    def read_all(self, words: Sequence[Value]) -> Value:
        return self.convert(_file_content(words[-1]), IN)


def _file_content(value: Value) -> Value:
    """Return the bytes or the Base64 of an uploaded file, and any other value unchanged."""
    if type(value) is not dict or not {"name", "type", "bytes"} <= value.keys():
        return value
    if type(value.get("content")) is bytes or reference_of(value.get("content")):
        return value["content"]
    return value["text"].encode() if type(value.get("text")) is str else value.get("base64", value)


def is_bytes(kind: Type) -> bool:
    """Return whether a type is `Bytes` or `Bytes?`."""
    return isinstance(kind.base, BytesType)


def is_string(kind: Type) -> bool:
    """Return whether a type is `String` or `String?`."""
    return isinstance(kind.base, StringType)


class ListType(Type):
    optional = False

    def __init__(self, name: str, item: Type) -> None:
        super().__init__(name)
        self.item = item
        self.plain = item.plain and not isinstance(item.base, ListType)

    def schema(self) -> Schema:
        return {"type": "array", "items": self.item.schema()}

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is not list:
            raise self._mismatch(value)
        if not value or _all_exact(self.item, value, direction):
            return value
        if (
            direction == OUT
            and type(self.item) is RecordType
            and all(map(self.item.has_form, walked(value)))
        ):
            return value
        return convert_each(enumerate(value), self.item.convert, direction)

    def read(self, word: str) -> Value:
        return self.read_all([word])

    def read_all(self, words: Sequence[Value]) -> Value:
        """Parse a JSON array, or the values of a repeated field."""
        if len(words) == 1 and (array := self._array(words[0])) is not None:
            return self.convert(array, IN)
        return convert_each(enumerate([word] for word in words), self.item.read_all)

    def _array(self, word: Value) -> Value:
        """Return the array that a word spells, or None if it is one item, such as `[bug]`."""
        if type(word) is not str or word.lstrip()[:1] != "[":
            return None
        try:
            array = json_in(word, self.name)
        except TypeMismatch:
            return None
        if not is_string(self.item):
            return array
        return array if {str, type(None)}.issuperset(map(type, array)) else None


class MapType(Type):
    """A Map. Its keys are Strings, which are the text of a `key` unless that is None."""

    optional = False
    plain = False

    def __init__(self, name: str, item: Type, key: Type | None = None) -> None:
        super().__init__(name)
        self.item = item
        self.key = key

    def schema(self) -> Schema:
        found = {"type": "object", "additionalProperties": self.item.schema() or True}
        return found if self.key is None else {**found, "propertyNames": self.key.key_schema()}

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is not dict:
            raise self._mismatch(value)
        if self.key is None and _all_exact(self.item, value.values(), direction):
            return value
        found = dict(convert_each(zip(value, value.items(), strict=True), self._entry, direction))
        if len(found) < len(value):
            raise mismatch(f"{self.name} without two spellings of one key", value)
        return found

    def _entry(self, entry: tuple[str, Value], direction: Direction) -> tuple[str, Value]:
        key, item = entry
        if self.key is not None:
            key = self.key.convert_key(key, direction)
        return key, self.item.convert(item, direction)

    def read(self, word: str) -> Value:
        return self.convert(json_in(word, self.name), IN)


class RecordType(Type):
    """A Map with exactly these fields. Those of a `partial` one may be absent.

    `is_added` tests for a field of a newer version, which a row keeps when it is written back.
    """

    optional = False
    plain = False

    def __init__(self, name: str, partial: bool = False, options: WireOptions = NO_OPTIONS) -> None:
        super().__init__(name)
        self.options = options
        self._translates = bool(options.names) or options.ignores_unknown
        self.partial = partial
        self.fields: dict[str, Type] = {}
        self.defaults: dict[str, Value] = {}
        self.wire_defaults: dict[str, Value] = {}
        self.types = _NO_TYPES
        """The types of its program, which have the labels of its fields."""
        self.full_name = name
        """Its name among those labels. That of a variant is `Type.Variant`."""
        self.descriptions: dict[tuple[str, bool], dict[str, Value]] = {}
        """The cache of `form_descriptions.py`."""
        self.subforms: dict[str, RecordType | None] = {}
        """The cache of `subforms.py`."""
        self.is_added: Callable[[str], bool] = lambda _field: False
        self.has_form: Callable[[Value], bool] = lambda _value: False
        """Tests for a value that needs no conversion (`form_tests.py`)."""

    def wire_name(self, field: str) -> str:
        """Return the name of a field outside the program."""
        return self.options.names.get(field, field)

    @cached_property
    def by_wire_name(self) -> dict[str, str]:
        """The names of the fields, by their wire names."""
        return {self.wire_name(field): field for field in self.fields}

    def names_in(self, direction: Direction) -> Container[str]:
        """Return the keys that stand for fields in input."""
        return self.by_wire_name if direction == WIRE else {*self.by_wire_name, *self.fields}

    def needs(self, field: str) -> bool:
        """Return whether a field must be given."""
        return not (self.partial or self.fields[field].optional or field in self.defaults)

    def schema(self) -> Schema:
        return {"$ref": f"#/components/schemas/{self.name}"}

    def definition(self) -> Schema:
        """Return the definition that `schema` refers to. Its defaults may contain variants."""
        fields = {self.wire_name(name): self.field_schema(name) for name in self.fields}
        return {
            "type": "object",
            "properties": fields,
            "required": [self.wire_name(name) for name in self.fields if self.needs(name)],
            "additionalProperties": self.options.ignores_unknown,
        }

    def field_schema(self, field: str) -> Schema:
        """Return the schema of a field, with its default."""
        schema = self.fields[field].schema()
        return schema | ({"default": self.wire_defaults[field]} if field in self.defaults else {})

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is not dict:
            raise self._mismatch(value)
        if direction in INPUT:
            return (self._translated if self._translates else self._converted)(value, direction)
        if self.has_form(value):
            return value
        if value.keys() == self.fields.keys():  # as after a spread
            ordered = dict(zip(self.fields, map(value.get, self.fields), strict=True))
            if self.has_form(ordered):
                return ordered if direction == OUT else value
        return self._converted(value, direction)

    def _translated(self, sent: dict[str, Value], direction: Direction) -> Value:
        """Convert input with wire names or ignored fields. Problems have the wire names."""
        fields, problems = {}, list[Problem]()
        spend(1 + len(sent) // 8)
        for key, item in walked(sent.items()):
            if key in self.by_wire_name:
                fields[self.by_wire_name[key]] = item
            elif direction == IN and key in self.fields and self.wire_name(key) not in sent:
                fields[key] = item
            elif not self.options.ignores_unknown and len(problems) < MAX_PROBLEMS:
                problems.append(self.unknown_field(key, direction))
        try:
            fields = self._converted(fields, direction)
        except TypeMismatch as error:
            for wanted, got, (field, *path), reason in error.problems:
                problems.append(Problem(wanted, got, (self.wire_name(str(field)), *path), reason))
        if problems:
            raise TypeMismatch(*problems)
        return fields

    def unknown_field(self, key: str, direction: Direction) -> Problem:
        """Return the problem of an undeclared field."""
        is_input = direction in INPUT
        names = ", ".join(self.by_wire_name if is_input else self.fields)
        location = (key[:LONGEST_NAME],) if is_input else ()
        return Problem(
            f"a field of {self.name} ({names})", preview_value(key), location, UNKNOWN_FIELD
        )

    def _converted(self, value: dict[str, Value], direction: Direction) -> dict[str, Value]:
        fields, rebuilds = self.fields, direction in (WIRE, IN, OUT)
        work = 1 + len(fields) // 8
        found, problems = {} if rebuilds else value.copy(), []
        if direction != OUT and not value.keys() <= fields.keys():
            problems = self._remove_undeclared(value, found, direction)
        for key, exact, convert in self._steps[direction == OUT]:
            if key not in value:
                if self.needs(key):
                    problems.append(Problem(fields[key].name, NOTHING, (key,), REQUIRED))
                elif key in self.defaults or not self.partial:
                    found[key] = self.defaults.get(key)
            elif type(item := value[key]) is exact or (item is None and fields[key].optional):
                found[key] = item
            else:
                work += 1
                try:
                    found[key] = convert(item, direction)
                except TypeMismatch as error:
                    problems += error.inside(key)
                    if len(problems) >= MAX_PROBLEMS:
                        break
        spend(work)
        if problems:
            raise TypeMismatch(*problems)
        return found

    @cached_property
    def _steps(self) -> tuple[list[_FieldStep], list[_FieldStep]]:
        """The conversions of the fields, and those for OUT, where no Float passes untested."""
        usual: list[_FieldStep] = [
            (name, kind.exact, (kind.inner if isinstance(kind, OptionalType) else kind).convert)
            for name, kind in self.fields.items()
        ]
        return usual, [(name, None if exact is float else exact, f) for name, exact, f in usual]

    def _remove_undeclared(
        self, value: dict[str, Value], found: dict[str, Value], direction: Direction
    ) -> list[Problem]:
        """Delete the undeclared fields that may be dropped from `found`, and report the others."""
        problems = []
        for key in (key for key in walked(value) if key not in self.fields):
            tolerated = self.tolerates(key, value[key], direction)
            if key == RECORD_MARK or not tolerated:
                found.pop(key, None)
            if not tolerated and direction != RESULT:
                problems.append(self.unknown_field(key, direction))
                if len(problems) == MAX_PROBLEMS:
                    break
        return problems

    def tolerates(self, key: str, item: Value, direction: Direction) -> bool:
        """Return whether an undeclared field is no error."""
        if direction in INPUT:
            return False
        return key == RECORD_MARK or (item is None if direction == STORED else self.is_added(key))

    def read(self, word: str) -> Value:
        return self.convert(json_in(word, self.name), IN)


class FileType(RecordType):
    """The built-in `File`: an upload in a form, and elsewhere a record."""

    def convert(self, value: Value, direction: Direction) -> Value:
        if direction == WIRE and type(value) is dict and type(value.get("name")) is str:
            value = {**value, "name": base_name(value["name"])}  # as in a form
        content = value.get("content") if type(value) is dict else None
        if direction == OUT or not self.options.is_streamed or reference_of(content) is None:
            return super().convert(value, direction)
        return {**super().convert({**value, "content": b""}, direction), "content": content}

    def read_all(self, words: Sequence[Value]) -> Value:
        if type(upload := words[-1]) is not dict:
            raise mismatch("a file in a multipart form", upload)
        content = _file_content(upload)
        return self.accept(
            {"name": upload["name"], "content_type": upload["type"], "content": content}
        )


def is_file(kind: Type) -> bool:
    """Return whether a type is `File` or a List of files."""
    base = kind.base
    return isinstance(base.item.base if isinstance(base, ListType) else base, FileType)


def is_binary(kind: Type) -> bool:
    """Return whether a type is `File`, `Bytes`, or a List of either."""
    base = kind.base
    return is_file(kind) or is_bytes(base.item if isinstance(base, ListType) else base)


class OptionalType(Type):
    """A type `T?`, whose value may be missing or null."""

    def __init__(self, inner: Type) -> None:
        super().__init__(f"{inner.name}?")
        self.inner = inner
        self.plain = inner.plain
        self.exact = inner.exact

    @property
    def base(self) -> Type:
        return self.inner.base

    def schema(self) -> Schema:
        found = self.inner.schema()
        if isinstance(found.get("type"), str):
            return {**found, "type": [found["type"], "null"]}
        return {"anyOf": [found, {"type": "null"}]} if found else found

    def convert(self, value: Value, direction: Direction) -> Value:
        return None if value is None else self.inner.convert(value, direction)

    def read(self, word: str) -> Value:
        return self.inner.read(word)

    def read_all(self, words: Sequence[Value]) -> Value:
        return self.inner.read_all(words)


def _all_exact(wanted: Type, values: Iterable[Value], direction: Direction) -> bool:
    """Return whether all values pass unchanged, which takes no Python call for each."""
    if direction == OUT and wanted.exact is float:
        return False
    return type(wanted) is Type or {wanted.exact}.issuperset(map(type, values))


def convert_each(
    parts: Iterable[tuple[str | int, Value]], convert: Callable[..., Value], *args: object
) -> list[Value]:
    """Convert the parts of a value, each given with its key. Raises TypeMismatch for them all."""
    found, problems = [], list[Problem]()
    for key, part in parts:
        spend(1)
        try:
            found.append(convert(part, *args))
        except TypeMismatch as error:
            problems += error.inside(key)
            if len(problems) >= MAX_PROBLEMS:
                break
    if problems:
        raise TypeMismatch(*problems)
    return found


def json_in(word: str, wanted: str) -> Value:
    """Return the value of a string that must be JSON. Raises TypeMismatch."""
    try:
        return parse_json(word, exact=True, request=True)
    except InvalidJSON:
        raise mismatch(wanted, word) from None
