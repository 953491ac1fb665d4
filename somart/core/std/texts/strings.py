"""String builtins. Positions count code points, except in `str_…` functions, which count bytes."""

from functools import lru_cache

from ...base import limits
from ...base.pacing import walked
from ...errors import invalid_value, type_error
from ...ops import text
from ...txn import preempt
from ...values.argument_checks import require_args
from ...values.compare import equal
from ...values.field_access import split as split_text
from ...values.markup import escaped, plain
from ...values.string_format import excerpt
from ...values.value_types import Value

_SPLIT_CHARS = 65_536

WHITE_SPACE = "\t\n\x0b\x0c\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(
    map(chr, range(0x2000, 0x200B))
)
"""Unicode white space. Python's own definition also includes U+001C to U+001F."""


def len_(v: Value, *_: Value) -> int:
    """Return the length of a String (in code points), List, Map or Bytes."""
    kind = type(v)
    if kind is list or kind is str or kind is dict or kind is bytes:
        return len(v)
    raise type_error("len expects a string, list, or map")


def concat(*args: Value) -> Value:
    """Concatenate the first two arguments as strings. A single argument is returned unchanged."""
    require_args(args, 1, "concat expects arguments")
    return text(args[0]) + text(args[1]) if len(args) > 1 else args[0]


def _all_strings(*values: Value) -> bool:
    return all(type(v) is str for v in values)


def split(*args: Value) -> list[Value]:
    require_args(args, 2, "split expects 2 arguments")
    if not _all_strings(*args[:2]):
        raise type_error("split expects (string, delimiter)")
    whole, separator = args[:2]
    if len(whole) <= _SPLIT_CHARS:
        return split_text(whole, separator)
    if not separator:
        return ["", *preempt.paced(whole), ""]
    return _split_in_parts(whole, separator)


def _split_in_parts(whole: str, separator: str) -> list[Value]:
    """Split a long String, and let other requests run on the way."""
    parts, end = [""], 0
    while end < len(whole):
        if preempt.due:
            preempt.poll()
        # The last part may go on. Reading at least as much again keeps the time linear.
        last = parts.pop()
        start, end = end, end + max(_SPLIT_CHARS, len(last))
        parts += (last + whole[start:end]).split(separator)
    return parts


def split_limited(whole: Value, separator: Value, limit: Value) -> list[Value]:
    """Split a String into at most `limit` parts, of which the last has all the rest."""
    if type(limit) is not int or limit < 1:
        raise invalid_value(f"split: the limit is an Int of at least 1, got {excerpt(limit)}")
    parts = split(whole, separator)
    if len(parts) > limit:
        parts[limit - 1 :] = [separator.join(parts[limit - 1 :])]
    return parts


def pad_start(value: Value, width: Value, fill: Value = " ", *_: Value) -> str:
    """Pad on the left. Zeros go between the sign of an Int and its digits."""
    padding = _padding("pad_start", value, width, fill)
    if type(value) is int and fill == "0":
        return text(value).zfill(max(width, 0))
    return padding + text(value)


def pad_end(value: Value, width: Value, fill: Value = " ", *_: Value) -> str:
    return text(value) + _padding("pad_end", value, width, fill)


def _padding(name: str, value: Value, width: Value, fill: Value) -> str:
    """Return the characters that a String or an Int lacks to be `width` long."""
    if type(value) not in (str, int):
        raise invalid_value(f"{name} expects a String or an Int, got {excerpt(value)}")
    if type(width) is not int or width > limits.PADDED_CHARS:
        most = limits.PADDED_CHARS
        raise invalid_value(f"{name}: the width is an Int up to {most:,}, got {excerpt(width)}")
    if type(fill) is not str or not fill:
        raise invalid_value(f"{name}: the fill is a String that is not empty, got {excerpt(fill)}")
    missing = max(width - len(text(value)), 0)
    return (fill * (missing // len(fill) + 1))[:missing]


def replace(*args: Value) -> str:
    require_args(args, 3, "replace expects 3 arguments")
    s, old, new = args[:3]
    if not _all_strings(s, old, new):
        raise type_error("replace expects strings")
    return str(s.replace(old, new))


def contains(*args: Value) -> bool:
    """Return whether a String or markup has a substring, a List an item, or a Map a key."""
    require_args(args, 2, "contains(string, substring)")
    whole, part = plain(args[0]), plain(args[1])
    if type(whole) is list:
        return any(equal(item, part, walked) for item in walked(whole))
    if type(whole) is dict:
        return text(part) in whole
    return type(whole) is str and type(part) is str and part in whole


def starts_with(*args: Value) -> bool:
    require_args(args, 2, "starts_with expects 2 arguments")
    if not _all_strings(*args[:2]):
        raise type_error("starts_with expects strings")
    return bool(args[0].startswith(args[1]))


def ends_with(*args: Value) -> bool:
    require_args(args, 2, "ends_with expects 2 arguments")
    if not _all_strings(*args[:2]):
        raise type_error("ends_with expects strings")
    return bool(args[0].endswith(args[1]))


def lowercase(v: Value, *_: Value) -> str:
    return v.lower() if type(v) is str else text(v)


def uppercase(v: Value, *_: Value) -> str:
    return v.upper() if type(v) is str else text(v)


def trim(v: Value, *_: Value) -> str:
    if type(v) is not str:
        raise type_error("trim expects a string")
    return v.strip(WHITE_SPACE)


def index_of(*args: Value) -> int:
    """Return the index of the first occurrence of a substring or List item, or -1."""
    require_args(args, 2, "index_of(string, substring)")
    whole, part = args[:2]
    if type(whole) is list:
        return next((i for i, item in enumerate(walked(whole)) if equal(item, part, walked)), -1)
    return whole.find(part) if _all_strings(whole, part) else -1


def escape_html(*args: Value) -> str:
    if not args or type(args[0]) is not str:
        raise type_error("escape_html(string)")
    return escaped(args[0])


def str_len(s: Value, *_: Value) -> int:
    """Return the length of a String in UTF-8 bytes."""
    if type(s) is not str:
        raise type_error("str_len expects a String")
    return len(s) if s.isascii() else len(_encoded(s))


@lru_cache(maxsize=4)
def _encoded(s: str) -> bytes:
    """Return `s` in UTF-8. The last few are cached, because loops read one byte at a time."""
    return s.encode()


def str_at(s: Value, i: Value, *_: Value) -> int:
    """Return the byte at index `i` of a String's UTF-8 encoding."""
    if type(s) is not str or type(i) is not int:
        raise type_error("str_at expects (String, Int)")
    if s.isascii() and 0 <= i < len(s):
        return ord(s[i])
    encoded = _encoded(s)
    if 0 <= i < len(encoded):
        return encoded[i]
    shown = i % 2**64  # as an unsigned 64-bit number
    raise type_error(
        f"str_at: index {shown} out of range for string of len {len(encoded)}",
    )


def str_eq(a: Value, b: Value, *_: Value) -> bool:
    if not _all_strings(a, b):
        raise type_error("str_eq expects two Strings")
    return bool(a == b)
