"""How a page writes the digits of a number, and how it reads them back (design/web-pages.md).

    neutral      1234567.5
    German       1.234.567,5
    Indian       12,34,567.5

Each of these is the `sample` of its notation. A form sends it, and so says how it is to be read.
"""

import re
from decimal import Decimal
from typing import NamedTuple

from ..base import limits
from ..base.lazy_pattern import lazy_pattern
from .decimals import PATTERN

_SAMPLE_DIGITS = "1234567.5"
_DECIMAL_SIGNS = ".,\N{ARABIC DECIMAL SEPARATOR}"
_SAMPLE = lazy_pattern(r"([0-9]+(?:([^0-9])[0-9]+){0,3})([^0-9])5(?: (.{1,10}))?")
_NEUTRAL_NUMBER = lazy_pattern(PATTERN)
_LONGEST_TEXT = 3 * limits.DECIMAL_DIGITS
_SPACES = " \N{NO-BREAK SPACE}\N{NARROW NO-BREAK SPACE}\N{THIN SPACE}"
_DIRECTION_MARKS = "\N{LEFT-TO-RIGHT MARK}\N{RIGHT-TO-LEFT MARK}\N{ARABIC LETTER MARK}"
_AS_TYPED = {
    **dict.fromkeys(map(ord, _SPACES), " "),
    **dict.fromkeys(map(ord, _DIRECTION_MARKS), ""),
    ord("\N{MINUS SIGN}"): "-",
    ord("\N{RIGHT SINGLE QUOTATION MARK}"): "'",
}
"""Replaces the characters that a page may show by those that a keyboard has."""


class NumberNotation(NamedTuple):
    """The signs between digits. Without a `group` sign, this is the neutral notation."""

    decimal: str = "."
    group: str = ""
    last_group: int = 3
    other_groups: int = 3
    currency_sign: str = ""
    """A sign that may stand before or after a typed number."""

    @classmethod
    def of_sample(cls, sample: str) -> NumberNotation:
        """Return the notation that has a `sample`. Any other text gives the neutral one."""
        if (match := _SAMPLE.fullmatch(sample)) is None:
            return NEUTRAL
        whole, group, decimal, currency_sign = match.groups("")
        if group in ("", decimal) or decimal not in _DECIMAL_SIGNS:
            return cls(currency_sign=currency_sign)
        sizes = [len(digits) for digits in whole.split(group)[1:]]
        return cls(decimal, group, sizes[-1], sizes[0], currency_sign)

    @property
    def sample(self) -> str:
        return f"{self.grouped(_SAMPLE_DIGITS)} {self.currency_sign}".rstrip()

    def grouped(self, digits: str) -> str:
        """Write a number that has neither a sign nor an exponent, with its groups."""
        whole, point, fraction = digits.partition(".")
        end = len(whole) - self.last_group
        while end > 0:
            whole = whole[:end] + self.group + whole[end:]
            end -= self.other_groups
        return whole + self.decimal + fraction if point else whole

    def written(self, text: str) -> str:
        """Write a neutral number for a control, without groups. Any other text is unchanged."""
        if not (self.group and _NEUTRAL_NUMBER.fullmatch(text)):
            return text
        return f"{Decimal(text):f}".replace(".", self.decimal)

    def read(self, text: str) -> str | None:
        """Return a typed number in the neutral notation, or None if it is no number in this one."""
        if len(text) > _LONGEST_TEXT:
            return None
        text = self._without_currency(text.translate(_AS_TYPED).strip())
        if not self.group:
            return text if _NEUTRAL_NUMBER.fullmatch(text) else None
        text = re.sub(r"\d", lambda digit: str(int(digit[0])), text)  # such as Arabic digits
        text = text.replace("\N{ARABIC DECIMAL SEPARATOR}", self.decimal)
        text = text.replace("\N{ARABIC THOUSANDS SEPARATOR}", " ")
        sign = text[:1] if text.startswith(("+", "-")) else ""
        whole, _, fraction = text.removeprefix(sign).lstrip().partition(self.decimal)
        groups = whole.replace(self.group.translate(_AS_TYPED), " ").split(" ")
        if groups[1:] and not self._has_regular_sizes(groups):
            return None
        whole = "".join(groups)
        if not (whole + fraction).isdecimal():
            return None
        return f"{sign}{whole}.{fraction}".removesuffix(".")

    def _without_currency(self, text: str) -> str:
        if not (sign := self.currency_sign.translate(_AS_TYPED)):
            return text
        before, found, after = text.partition(sign)
        is_at_an_end = before.strip() in ("", "-") or not after
        return before.strip() + after.strip() if found and is_at_an_end else text

    def _has_regular_sizes(self, groups: list[str]) -> bool:
        """Return whether each group sign is in its place. Otherwise it may be a decimal sign."""
        first, *middle, last = groups
        return (
            0 < len(first) <= self.other_groups
            and not first.startswith("0")
            and all(len(digits) == self.other_groups for digits in middle)
            and len(last) == self.last_group
        )


NEUTRAL = NumberNotation()
