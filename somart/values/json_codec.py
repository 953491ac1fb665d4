"""JSON: `to_json`, always valid, and `from_json`, which gives the text back when it is not."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from functools import cache
from typing import NoReturn

from .markup import plain
from .numbers import I64_MAX, I64_MIN
from .string_format import float_text, int_text, quote, text
from .value_types import Value

MAX_DEPTH = 127
TOO_DEEP = "nested too deeply"

_EXPONENT = re.compile(rb"e[-+]?[0-9]+(?![^,\]}])")
"""How a number ends that has an exponent. Few Strings have the like in them."""


class InvalidJSON(ValueError):
    """The text is not JSON as the language understands it."""


def to_json(v: Value) -> str:
    """Valid JSON with the spacing of the text form: Strings quoted, NaN and infinities null.

    Variants and lambdas become strings of their text.
    """
    kind = type(v)
    if kind is str:
        return quote(v)
    if kind is int:
        return int_text(v)
    if kind is float:
        return float_text(v) if math.isfinite(v) else "null"
    if kind is list:
        return f"[{', '.join([to_json(item) for item in v])}]"
    if kind is dict:
        return f"{{{', '.join([f'{quote(k)}: {to_json(x)}' for k, x in v.items()])}}}"
    if v is None or kind is bool:
        return text(v)
    return quote(text(v))


def json_bytes(v: Value) -> bytes:
    """`to_json` in UTF-8, with `?` for half a character. It is several times as quick for Lists
    and Maps, which a library writes unless it would write them in another way."""
    write, space = _fast_encoder()
    try:
        written = write(v)
        if _EXPONENT.search(written) is None:
            return space(written, indent=0)
    except (TypeError, ValueError, RecursionError):
        pass  # half a character, more digits than Python writes, or a key that is no String
    return to_json(v).encode("utf-8", "replace")


@cache
def _fast_encoder() -> tuple[Callable[[Value], bytes], Callable[..., bytes]]:
    """Imported with the first answer: a program that serves nobody starts sooner without it."""
    import msgspec

    return msgspec.json.Encoder(enc_hook=text).encode, msgspec.json.format


def json_or_text(v: Value) -> str:
    """What is sent to others: a String and markup as they are, everything else as JSON."""
    v = plain(v)
    return v if type(v) is str else to_json(v)


def parse_json(s: str, exact: bool = False) -> Value:
    """The value of a JSON text, object keys in ascending order (builtins §11).

    Integers beyond 64 bits become Floats, unless `exact`. Raises InvalidJSON, also for nesting
    beyond 127, lone surrogates and numbers that overflow.
    """
    decoder = _EXACT_DECODER if exact else _DECODER
    try:
        value = decoder.decode(s.strip(" \t\r\n"))
    except ValueError as error:
        raise InvalidJSON(str(error)) from error
    except RecursionError as error:
        raise InvalidJSON(TOO_DEEP) from error
    if s.count("[") + s.count("{") > MAX_DEPTH and _depth(value) > MAX_DEPTH:
        raise InvalidJSON(TOO_DEEP)
    if "\\u" in s:
        _reject_surrogates(value)
    return value


def looks_like_json(value: str) -> Value:
    """A String as a Map or List when it reads as one, else as it is (system §1.5)."""
    first = value[:1]
    if first not in "{[" and not first.isspace():
        return value
    trimmed = value.strip()
    if trimmed[:1] + trimmed[-1:] not in ("{}", "[]"):
        return value
    try:
        return parse_json(trimmed)
    except InvalidJSON:
        return value


def from_json(v: Value) -> Value:
    """The builtin: invalid text is itself, Maps, Lists and `()` too; other kinds their text."""
    if type(v) is not str:
        return v if v is None or type(v) in (list, dict) else text(v)
    try:
        return parse_json(v)
    except InvalidJSON:
        return v


def _sorted_object(pairs: list[tuple[str, Value]]) -> dict[str, Value]:
    entries = dict(pairs)
    return {key: entries[key] for key in sorted(entries)}


def _integer(digits: str) -> int | float:
    if len(digits) > 20 or digits == "-0":
        return _real(digits)
    n = int(digits)
    return n if I64_MIN <= n <= I64_MAX else _real(digits)


def _real(digits: str) -> float:
    x = float(digits)
    if math.isinf(x):
        raise InvalidJSON("number out of range")
    return x


def _no_constant(name: str) -> NoReturn:
    raise InvalidJSON(f"{name} is not JSON")


_DECODER = json.JSONDecoder(
    object_pairs_hook=_sorted_object,
    parse_int=_integer,
    parse_float=_real,
    parse_constant=_no_constant,
)


_EXACT_DECODER = json.JSONDecoder(
    object_pairs_hook=_sorted_object, parse_float=_real, parse_constant=_no_constant
)


def _depth(value: Value) -> int:
    """How deep lists and maps nest, level by level, without recursion."""
    level, depth = [value], 0
    while level := [v for v in level if isinstance(v, (list, dict))]:
        depth += 1
        level = [x for v in level for x in (v.values() if isinstance(v, dict) else v)]
    return depth


def _reject_surrogates(value: Value) -> None:
    try:
        text(value).encode()
    except UnicodeEncodeError as error:
        raise InvalidJSON("lone surrogate") from error
