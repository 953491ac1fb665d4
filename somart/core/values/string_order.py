"""The order of Strings: by code point, except for DateTimes with microseconds (design/bulk.md).

`…00.12345600Z` must follow `…00.123Z`, so it sorts, and is stored in keys, as `…00.123Z45600`.
"""

import re

PRECISE_LENGTH = 29
"""The length of a DateTime with microseconds. Any other String sorts as itself."""
MILLISECOND_END = 23
"""The number of characters up to the last digit of the milliseconds."""

_MILLISECOND = r"(?a)\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}"
_PRECISE, _SORTABLE = _MILLISECOND + r"\d{3}00Z", _MILLISECOND + r"Z\d{3}00"
_is_precise, _is_sortable = re.compile(_PRECISE).fullmatch, re.compile(_SORTABLE).fullmatch
_is_cut_short = re.compile(_MILLISECOND + r"(?:\d{1,5}|Z\d{0,5})").fullmatch


def sortable(string: str) -> str:
    """Return the String whose code points give the position of `string` in the order."""
    if len(string) == PRECISE_LENGTH and _is_precise(string):
        return f"{string[:MILLISECOND_END]}Z{string[MILLISECOND_END:-1]}"
    return string


def from_sortable(string: str) -> str:
    """Return the String for a result of `sortable`."""
    if len(string) == PRECISE_LENGTH and _is_sortable(string):
        return f"{string[:MILLISECOND_END]}{string[MILLISECOND_END + 1 :]}Z"
    return string


def ends_in_microseconds(prefix: str) -> bool:
    """Return whether a prefix may match only one of a DateTime and its `sortable` form."""
    return _is_cut_short(prefix) is not None
