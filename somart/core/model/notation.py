"""How a page writes numbers, amounts and times (design/web-pages.md)."""

from datetime import date, datetime

from .. import parts
from ..values.number_notation import NEUTRAL


class Notation:
    """The neutral notation, `1234.50 EUR` and `2027-03-01`. The part `locales` has the others."""

    numbers = NEUTRAL

    def number(self, digits: str) -> str:
        """Write a number that is given in the neutral notation."""
        return digits

    def amount(self, digits: str, currency: str) -> str:
        return f"{digits}\N{NO-BREAK SPACE}{currency}"

    def currency_sign(self, currency: str) -> str:
        return currency

    def date(self, day: date) -> str:
        return day.isoformat()

    def time(self, local: datetime) -> str:
        """Write a date and a time of day, without the zone."""
        return local.replace(tzinfo=None).isoformat(" ", "minutes")


NEUTRAL_NOTATION = Notation()


def notation_of(language: str | None) -> Notation:
    """Return the notation of a language tag. Only a stated language loads the locale library."""
    if not language:
        return NEUTRAL_NOTATION
    notation: Notation = parts.load("locales").notation_of(language)
    return notation
