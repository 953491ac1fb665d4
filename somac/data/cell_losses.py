"""Finds what a conversion of an imported cell has lost."""

import re
import sys
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from somart.core.values import Value
from somart.core.values.dates import parse_datetime
from somart.core.values.json_codec import written_digits

_BEYOND_MICROSECONDS = re.compile(r":\d\d[.,]\d{6}0*+[1-9]")
_DIGITS = "digits that a Float cannot hold"


def losses(cell: Any, value: Value) -> Iterator[str]:
    """Describe what `value` lacks of the text or the parsed JSON that it was read from."""
    if type(value) is float:
        digits = cell if type(cell) is str else written_digits(cell)
        if digits and _is_rounded(digits, value):
            yield _DIGITS
    elif type(value) is str is type(cell):
        if cell != value and _BEYOND_MICROSECONDS.search(cell) and parse_datetime(value):
            yield "fractions of a microsecond"
    elif type(value) is list is type(cell):
        for pair in zip(cell, value, strict=False):
            yield from losses(*pair)
    elif type(value) is dict is type(cell):
        for name in cell.keys() & value.keys():
            yield from losses(cell[name], value[name])


def _is_rounded(written: str, number: float) -> bool:
    """Return whether a number has other significant digits than its text, in any notation."""
    if len(written) <= sys.float_info.dig and "e" not in written.lower():
        return False
    digits = re.sub(r"[eE].*|[^0-9]", "", written).strip("0")
    if not digits:
        return False
    forms = (Decimal(text) for text in (repr(number), f"{number:.{len(digits) - 1}e}"))
    return all("".join(map(str, form.as_tuple().digits)).strip("0") != digits for form in forms)
