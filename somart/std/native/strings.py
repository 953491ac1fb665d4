"""String, regular expression and I/O builtins for `[native]` handlers."""

from __future__ import annotations

import re
import sys
from functools import lru_cache

from ...base.text_decoding import TextDecodingError
from ...errors import type_error
from ...values.number_coercion import as_float, as_int
from ...values.string_format import text
from ...values.value_types import Value
from ..files import read_text
from ..strings import str_at, str_eq, str_len

__all__ = [
    "len_",
    "read_file",
    "read_stdin",
    "regex_count",
    "regex_match",
    "regex_replace",
    "str_at",
    "str_eq",
    "str_len",
    "to_float",
    "to_int",
    "to_string",
    "write_str",
]


def to_string(v: Value) -> str:
    """Return the string form of a value. Floats take their shortest form, without `.0`."""
    return text(v).removesuffix(".0") if type(v) is float else text(v)


def to_int(v: Value) -> int:
    """Return the Int of a number or numeric String. Native code has no `()`, so others fail."""
    return v if type(v) is int else as_int(v, "to_int")


def to_float(v: Value) -> float:
    return as_float(v, "to_float")


def len_(v: Value) -> int:
    """Return the number of bytes in a String, or of items in a List, buffer or Map."""
    if isinstance(v, list | dict):
        return len(v)
    if type(v) is str:
        return str_len(v)
    raise type_error("len expects a string, list, or map")


@lru_cache(maxsize=64)
def _pattern(source: str) -> re.Pattern[str]:
    try:
        return re.compile(source)
    except re.error as error:
        raise type_error(f"regex: {error}") from error


def regex_count(s: str, pattern: str) -> int:
    """Count the non-overlapping matches of `pattern`."""
    return sum(1 for _ in _pattern(pattern).finditer(s))


def regex_match(s: str, pattern: str) -> int:
    """Return 1 if `pattern` matches anywhere, else 0."""
    return int(_pattern(pattern).search(s) is not None)


_GROUP = re.compile(r"\$(?:\$|\{(\w+)\}|(\w+))")


def regex_replace(s: str, pattern: str, new: str) -> str:
    """Replace all matches. In `new`, `$1` and `${name}` refer to groups, and `$$` gives `$`."""

    def expand(found: re.Match[str]) -> str:
        def group(reference: re.Match[str]) -> str:
            name = reference[1] or reference[2]
            if name is None:
                return "$"
            known = found.re.groupindex
            if name in known or (name.isdigit() and int(name) <= found.re.groups):
                return found[int(name) if name.isdigit() else name] or ""
            return ""

        return _GROUP.sub(group, new)

    return _pattern(pattern).sub(expand, s)


def read_stdin(*_: Value) -> str:
    """Read all of standard input."""
    return sys.stdin.read()


def write_str(s: str) -> None:
    """Write a string to standard output, without a newline."""
    sys.stdout.write(s)


def read_file(path: str) -> str:
    """Return the text of a file, or `""` if it cannot be opened: native code tests for that."""
    try:
        return read_text(path)
    except TextDecodingError as error:
        raise type_error(f"read_file: {path}, {error}") from None
    except (OSError, ValueError):
        return ""
