"""Copying of values between a Soma program and the Python code around it.

Cells never mutate a shared value, but Python code may. So neither side sees the other's lists or
dicts, which ensures that stored data changes only in transactions.
"""

from collections import deque
from collections.abc import Callable, Iterator, KeysView, Mapping, Set, ValuesView
from dataclasses import fields as dataclass_fields
from dataclasses import is_dataclass
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from functools import partial
from typing import Any
from uuid import UUID

from ..errors import UnreadFile, type_error
from .dates import datetime_text
from .decimals import checked
from .file_references import referenced_files
from .markup import is_markup, plain
from .string_format import text
from .value_types import Lambda, Value, Variant

OBJECT, NAMED_TUPLE, MEMBER = "Python object", "Python tuple", "Python enum"

StreamReader = Callable[[Any], Value]

_FINAL = frozenset({str, bytes, int, float, bool, type(None), Lambda})
"""Immutable types, which need no copy."""


def from_python(
    given: object, keeps_classes: bool = False, read_stream: StreamReader | None = None
) -> Value:
    """Convert a Python object to a Soma value.

    With `keeps_classes`, an object whose meaning depends on a declared type becomes a variant of
    OBJECT, NAMED_TUPLE or MEMBER, for `validation/python_values.py`. `read_stream` converts a
    field `content` that is a file object or an iterator.
    Raises SomaError if it has no equivalent, since a guessed conversion would not round-trip.
    """
    if type(given) in _FINAL:
        return given
    convert = partial(from_python, keeps_classes=keeps_classes, read_stream=read_stream)
    field = partial(_field, convert, read_stream)
    if isinstance(given, Variant):
        return _variant(given, read_stream)
    if isinstance(given, Mapping):
        entries = {_key(key): field(key, item) for key, item in given.items()}
        if len(entries) < len(given):
            raise type_error("two keys of a dict have the same text")
        return entries
    if keeps_classes and isinstance(given, tuple) and hasattr(given, "_asdict"):
        return Variant(NAMED_TUPLE, type(given).__name__, None, convert(given._asdict()))
    if isinstance(given, list | tuple | deque | KeysView | ValuesView):
        return [convert(item) for item in given]
    if isinstance(given, Set):
        return sorted(map(convert, given), key=_set_order)
    if isinstance(given, Enum):
        value = convert(given.value)
        return Variant(MEMBER, str(given.name), (value,)) if keeps_classes else value
    if (names := _field_names(type(given))) is None:
        return _scalar(given)
    fields = {name: field(name, getattr(given, name)) for name in names}
    if getattr(given, "__pydantic_root_model__", False):
        return fields["root"]
    fields |= convert(getattr(given, "__pydantic_extra__", None) or {})
    return Variant(OBJECT, type(given).__name__, None, fields) if keeps_classes else fields


def _field(
    convert: Callable[[object], Value], read_stream: StreamReader | None, name: object, item: object
) -> Value:
    if read_stream is not None and name == "content" and _field_names(type(item)) is None:
        is_stream = callable(getattr(item, "read", None)) or isinstance(item, Iterator)
        return read_stream(item) if is_stream else convert(item)
    return convert(item)


def _field_names(cls: Any) -> list[str] | None:
    """Return the fields of a dataclass, or of a class of Pydantic, attrs or msgspec."""
    if hasattr(cls, "model_computed_fields"):
        shown = (name for name, field in cls.model_fields.items() if not field.exclude)
        return [*shown, *cls.model_computed_fields]
    if hasattr(cls, "__struct_fields__"):
        return list(cls.__struct_fields__)
    if hasattr(cls, "__attrs_attrs__"):
        return [field.name for field in cls.__attrs_attrs__]
    return [field.name for field in dataclass_fields(cls)] if is_dataclass(cls) else None


def _set_order(item: Value) -> tuple[bool, Value]:
    """Order the items of a set, so that every process gives the same List."""
    return (False, item) if type(item) in (int, float, Decimal) else (True, text(item))


def _scalar(given: object) -> Value:
    if isinstance(given, str):
        return str.__str__(given)
    if isinstance(given, bytes | bytearray | memoryview):
        return bytes(given)
    if isinstance(given, Decimal):
        return checked(Decimal(given))
    if isinstance(given, int | float):
        return int(given) if isinstance(given, int) else float(given)
    return _formatted(given)


def _formatted(given: object) -> str:
    """Return the String that represents a UUID, a Date or a DateTime."""
    if isinstance(given, datetime):
        if given.utcoffset() is None:
            raise type_error("a datetime without a time zone is not a Soma value: set its tzinfo")
        try:
            return datetime_text(given)
        except OverflowError:
            raise type_error(f"{given} is outside the years 1 to 9999 in UTC") from None
    if isinstance(given, UUID | date) or hasattr(given, "unicode_string"):  # a URL of Pydantic
        return str(given)
    raise type_error(
        f"{type(given).__name__} is not a Soma value: pass None, a bool, int, float, str or bytes, "
        "or a list, set, dict, dataclass or Pydantic model of these"
    )


def to_python(value: Value) -> Value:
    """Return a copy of a value that Python code may mutate. Markup becomes its HTML string."""
    kind = type(value)
    if kind is dict:
        return {
            key: item if type(item) in _FINAL else to_python(item) for key, item in value.items()
        }
    if kind is list:
        return [item if type(item) in _FINAL else to_python(item) for item in value]
    if kind is Variant:
        if (value.items or value.fields) and any(referenced_files(value)):
            raise UnreadFile
        return plain(value) if is_markup(value) else _variant(value)
    return value


def _key(key: object) -> str:
    if isinstance(key, str | int | Enum | UUID | date | Variant) and not isinstance(key, bool):
        return text(from_python(key))
    raise type_error(f"Map keys must be Strings, Ints or enums, got {type(key).__name__}")


def _variant(value: Variant, read_stream: StreamReader | None = None) -> Variant:
    convert = partial(from_python, read_stream=read_stream)
    items = None if value.items is None else tuple(convert(item) for item in value.items)
    fields = None if value.fields is None else {k: convert(v) for k, v in value.fields.items()}
    return Variant(value.type_name, value.name, items, fields)
