"""Evaluates duration and string literals."""

import re
from collections.abc import Sequence
from fractions import Fraction

from somart.core.base.lazy_pattern import lazy_pattern

from ..syntax.nested_strings import unmasked

UNIT_MS = {
    "ms": 1,
    "s": 1000,
    "min": 60_000,
    "h": 3_600_000,
    "d": 86_400_000,
    "year": 31_557_600_000,
    "years": 31_557_600_000,
}

_AMOUNT = lazy_pattern(r"([0-9]+(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?)(%|[a-z]+)")
_MAX_MS = 2**63 - 1  # a duration is a signed 64-bit Int


def duration_ms(number: str, unit: str) -> int:
    """Convert a duration to whole milliseconds, truncating and saturating at 2**63 - 1."""
    rough = float(number) * UNIT_MS[unit]
    if rough >= _MAX_MS:
        return _MAX_MS
    return int(Fraction(number) * UNIT_MS[unit]) if rough > 1e-3 else 0


# --- string literals ------------------------------------------------------------------------------

_HEX = "[0-9a-fA-F]"
_ESCAPE = re.compile(
    rf"\\(u[dD][89abAB]{_HEX}{{2}}\\u{_HEX}{{4}}|u{_HEX}{{4}}|u\{{{_HEX}{{1,6}}\}}|.)", re.DOTALL
)
_ESCAPED = {"n": "\n", "r": "\r", "t": "\t", "\\": "\\", '"': '"'}


class InvalidEscape(Exception):
    """An escape sequence that stands for no character. The arguments are its start and end."""


def _unescaped(escape: re.Match[str], first: int) -> str:
    code = escape[1]
    try:
        if code.startswith("u{"):
            return chr(int(code[2:-1], 16)).encode().decode()  # encoding rejects a surrogate
        if len(code) > 1:
            return bytes.fromhex(escape[0].replace("\\u", "")).decode("utf-16-be")
        return _ESCAPED[code]
    except KeyError, ValueError:
        raise InvalidEscape(first + escape.start(), first + escape.end()) from None


def string_value(raw: str, start: int) -> tuple[str, Sequence[int]]:
    """Return a string literal's value, and the source offset of each character and of its end.

    An unknown escape raises InvalidEscape.
    """
    if raw.startswith('"""'):
        return _dedented(raw[3:-3], start + 3)
    inner, first = raw[1:-1], start + 1
    if "\\" not in inner:
        return unmasked(inner), range(first, first + len(inner) + 1)
    parts: list[str] = []
    offsets: list[int] = []
    position = 0
    for escape in _ESCAPE.finditer(inner):
        at = escape.start()
        parts += inner[position:at], _unescaped(escape, first)
        offsets.extend(range(first + position, first + at + 1))
        position = escape.end()
    parts.append(inner[position:])
    offsets.extend(range(first + position, first + len(inner) + 1))
    return unmasked("".join(parts)), offsets


def _dedented(inner: str, first: int) -> tuple[str, Sequence[int]]:
    """Strip a triple-quoted string's leading newline, blank last line and common indentation."""
    if inner.startswith("\n"):
        inner, first = inner[1:], first + 1
    elif inner.startswith("\r\n"):
        inner, first = inner[2:], first + 2
    last = inner.rfind("\n")
    if last >= 0 and not inner[last + 1 :].strip(" \t\r"):
        inner = inner[:last].removesuffix("\r")
    lines = inner.split("\n")
    indents = [len(line) - len(line.lstrip(" \t")) for line in lines if line.strip()]
    margin = min(indents, default=0)
    if margin == 0:
        return inner, range(first, first + len(inner) + 1)
    retained: list[str] = []
    offsets: list[int] = []
    for line in lines:
        cut = margin if len(line) >= margin else 0
        retained.append(line[cut:])
        offsets.extend(range(first + cut, first + len(line) + 1))
        first += len(line) + 1
    return "\n".join(retained), offsets
