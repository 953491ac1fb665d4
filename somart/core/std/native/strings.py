"""String and I/O builtins for `[native]` handlers."""

import sys

from ...base.text_decoding import TextDecodingError
from ...errors import type_error
from ...values.number_coercion import as_float, as_int
from ...values.string_format import text
from ...values.value_types import Value
from ..files import confined, read_text
from ..texts.strings import str_at, str_eq, str_len

__all__ = [
    "len_",
    "read_file",
    "read_stdin",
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


def read_stdin(*_: Value) -> str:
    """Read all of standard input."""
    return sys.stdin.read()


def write_str(s: str) -> None:
    """Write a string to standard output, without a newline."""
    sys.stdout.write(s)


def read_file(path: str) -> str:
    """Return the text of a file, or `""` if it cannot be opened: native code tests for that."""
    try:
        return read_text(confined(path, "read_file(path)"))
    except TextDecodingError as error:
        raise type_error(f"read_file: {path}, {error}") from None
    except OSError, ValueError:
        return ""
