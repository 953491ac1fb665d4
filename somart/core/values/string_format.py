"""The printed form of values."""

from abc import abstractmethod
from collections.abc import Collection, Iterable
from decimal import Decimal
from json.encoder import encode_basestring
from typing import Any

from ..base.pacing import Pace
from ..base.secret_text import without_settings
from .byte_strings import base64_of

_EXCERPT_CHARS = 80


class Printable:
    """A value of one of Soma's own classes, which knows its printed form."""

    __slots__ = ()

    @abstractmethod
    def printed(self, paced: Pace = iter) -> str:
        """Return what `text` gives for this value."""

    def __repr__(self) -> str:
        return self.printed()


def text(v: Any, paced: Pace = iter) -> str:
    """Return the printed form, as used by `print`, `to_string`, interpolation, keys and results."""
    kind = type(v)
    if kind is str:
        return v  # type: ignore[no-any-return]
    if kind is int:
        try:
            return str(v)
        except ValueError:
            return int_text(v)
    return _composite(v, kind, paced)


def _composite(v: Any, kind: type, paced: Pace) -> str:
    if kind is float:
        return float_text(v)
    if v is None:
        return "null"
    if kind is bool:
        return "true" if v else "false"
    if kind is list:
        return f"[{', '.join([_nested(item, paced) for item in paced(v)])}]"
    if kind is dict:
        entries = [f"{quote(key)}: {_nested(v[key], paced)}" for key in paced(v)]
        return f"{{{', '.join(entries)}}}"
    if kind is bytes:
        return base64_of(v)
    if kind is Decimal:
        return f"{v:f}"
    return v.printed(paced) if issubclass(kind, Printable) else str(v)


def _nested(v: Any, paced: Pace) -> str:
    return quote(text(v)) if type(v) in (str, bytes) else text(v, paced)


def quote(s: str) -> str:
    """Return a String as it prints inside a List or Map: quoted, with JSON escapes."""
    return encode_basestring(s)


def excerpt(v: Any) -> str:
    """Return a value as an error message shows it: as in source code, and shortened."""
    if v is None:
        return "()"
    left = _EXCERPT_CHARS

    def first_items(items: Collection[Any]) -> Iterable[Any]:
        """Yield enough items to fill an excerpt: each takes at least one character."""
        nonlocal left
        for item in items:
            if left < 0:
                return
            left -= 1
            yield item

    shown = (
        quote(without_settings(v)[: _EXCERPT_CHARS + 1])
        if type(v) is str
        else without_settings(text(v, first_items))
    )
    return shown if len(shown) <= _EXCERPT_CHARS else f"{shown[:_EXCERPT_CHARS]}…"


def int_text(n: int) -> str:
    """Return the decimal digits of an Int of any length; Python's `str` rejects very long ones."""
    try:
        return str(n)
    except ValueError:
        return f"{Decimal(n):f}"  # exact, and not quadratic


def float_text(x: float) -> str:
    """Format a Float with all integer digits, the shortest round-trip fraction and no exponent."""
    shortest = repr(x)
    if "e" in shortest:
        return f"{int(x)}.0" if abs(x) >= 1 else f"{Decimal(shortest):f}"
    return "NaN" if shortest == "nan" else shortest


def number_text(x: float) -> str:
    """Format a Float for `round` and `clamp` errors: shortest digits, zero-padded, no `.0`."""
    shortest = repr(x)
    if shortest in ("nan", "inf", "-inf"):
        return float_text(x)
    return f"{Decimal(shortest):f}".removesuffix(".0")
