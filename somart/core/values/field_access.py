"""Field access and method calls on ordinary values."""

from collections.abc import Sequence

from ..errors import SomaError, type_error
from .byte_strings import base64_of
from .debug_format import debug
from .file_references import reference_of
from .json_codec import looks_like_json
from .string_format import text
from .value_types import Value, type_name


def field(v: Value, name: str) -> Value:
    """Evaluate `v.name`. The built-in properties of a Map shadow entries of the same name."""
    kind = type(v)
    if kind is dict:
        return v.get(name) if name not in _MAP_PROPERTIES else _map_property(v, name)
    if kind is list:
        return _list_field(v, name)
    if kind is str:
        return _field_of_json(v, name)
    if kind is bytes:
        return _bytes_field(v, name)
    raise type_error(f"cannot access field '{name}' on {debug(v)}")


def own_field(v: Value, name: str) -> Value:
    """Evaluate `v.name` so that an entry of a Map wins over the property of the same name.

    The `size` of a file is its number of bytes, also where its type is not known.
    """
    if type(v) is dict:
        if name in v:
            return v[name]
        if name == "size" and (size := _file_size(v)) is not None:
            return size
    return field(v, name)


def _file_size(v: dict[str, Value]) -> int | None:
    """Return the size of a File or an untyped upload without reading chunks, or else None."""
    if "name" in v and "content_type" in v:
        content = v.get("content")
        if type(content) is bytes:
            return len(content)
        if (reference := reference_of(content)) is not None:
            return reference.size
    is_upload = "name" in v and "type" in v and ("text" in v or "base64" in v)
    size = v.get("bytes")
    return size if is_upload and type(size) is int else None


def _bytes_field(v: bytes, name: str) -> Value:
    """Return a field of Bytes: `text` (decoded as UTF-8) or `base64`."""
    if name in _SIZES:
        raise _no_size(v, name)
    if name == "base64":
        return base64_of(v)
    if name != "text":
        raise type_error(f"Bytes have no field '{name}', but `text` and `base64`")
    try:
        return v.decode("utf-8")
    except UnicodeDecodeError:
        raise type_error("these Bytes are no text in UTF-8") from None


def entry(v: Value, name: str) -> Value:
    """Evaluate `v.name` where `name` is not a Map property, with a fast path for Map entries."""
    try:
        return v.get(name)
    except AttributeError:
        return field(v, name)


def _field_of_json(v: str, name: str) -> Value:
    """Return a field of a String that contains a JSON Map, or `()` for any other String.

    This lets programs read the `to_json` strings that they store.
    """
    if name in ("length", "len"):
        raise _no_size(v, name)
    found = looks_like_json(v)
    return field(found, name) if type(found) is dict else None


_SIZES = ("length", "len", "size")
_MAP_PROPERTIES = frozenset({"keys", "values", *_SIZES})


def _no_size(v: Value, name: str) -> SomaError:
    """Return the error for `v.size` and the like. As `()`, it would pass for a count of none."""
    fix = "get the number of items with `len(x)`"
    if type(v) is dict:
        fix += f', or an optional entry with `x["{name}"]`'
    return type_error(f"this {type_name(v)} has no field '{name}': {fix}")


def _map_property(v: dict[str, Value], name: str) -> Value:
    if name in _SIZES:
        raise _no_size(v, name)
    return list(v) if name == "keys" else list(v.values())


def _list_field(v: list[Value], name: str) -> Value:
    if name in ("length", "len"):
        raise _no_size(v, name)
    if name == "first":
        return v[0] if v else None
    if name == "last":
        return v[-1] if v else None
    return None


def method(v: Value, name: str, args: Sequence[Value] = (), target: str | None = None) -> Value:
    """Evaluate `v.name(args)`. `target` is the source text of `v` if it is a plain name, for
    errors.
    """
    kind = type(v)
    if kind is dict and name in ("get", "has", "keys", "values"):
        return _map_method(v, name, args)
    if kind is list and name == "get":
        return list_item(v, args[0]) if args else None
    if kind is str and name == "split" and args:
        if type(args[0]) is not str:
            raise type_error("split expects (string, delimiter)")
        return split(v, args[0])
    if target is not None:
        raise type_error(f"'{target}' is not a memory slot (no storage backend)")
    raise type_error(f"no method '{name}' on {debug(v)}")


def _map_method(v: dict[str, Value], name: str, args: Sequence[Value]) -> Value:
    if name == "get":
        return v.get(text(args[0])) if args else None
    if name == "has":
        return bool(args) and text(args[0]) in v
    return list(v) if name == "keys" else list(v.values())


def index(v: Value, key: Value) -> Value:
    """Evaluate `v[key]`. A missing Map entry is `()`, but a position out of range is an error."""
    if type(v) is dict:
        return v.get(key if type(key) is str else text(key))
    if type(v) not in (list, str, bytes):
        raise type_error(f"cannot index {type_name(v)}")
    if type(key) is not int:
        raise type_error(f"an index into a {type_name(v)} must be an Int, not {type_name(key)}")
    if not -len(v) <= key < len(v):
        raise type_error(f"index {key} is out of range for a {type_name(v)} of length {len(v)}")
    return v[key]


_PAIRS = (("acc", "val"), ("key", "value"), ("index", "value"), ("left", "right"))
"""The fields of the pairs that `reduce`, Map entries, `enumerate` and `zip` produce."""


def argument(v: Value, position: int, count: int, pattern: bool = False) -> Value:
    """Return one of the `count` values in `v`, for the parameters of a lambda or a `pattern`."""
    if type(v) is list and len(v) == count:
        return v[position]
    if type(v) is dict and count == 2 and (names := tuple(v)) in _PAIRS:
        return v[names[position]]
    if pattern:
        given = f"a List of {len(v)}" if type(v) is list else f"one {type_name(v)}"
        raise type_error(f"a pattern of {count} items cannot take {given}")
    raise type_error(f"a lambda with {count} parameters cannot take one {type_name(v)}")


def list_item(v: list[Value], index: Value) -> Value:
    """Return the item at a zero-based index; `()` for a negative, too large or non-Int index."""
    if type(index) is int and 0 <= index < len(v):
        return v[index]
    return None


def split(s: str, separator: str) -> list[Value]:
    """Split `s` at `separator`. An empty separator splits at every character and at both ends."""
    return s.split(separator) if separator else ["", *s, ""]
