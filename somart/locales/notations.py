"""The notations of the Unicode CLDR, which Babel has.

Numbers use only Babel's data. Its functions round, fail above 28 digits, and drop the apostrophes
between the groups of a Swiss amount.
"""

from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from functools import lru_cache

from babel import Locale, UnknownLocaleError
from babel.numbers import get_currency_precision

from ..core.model.catalogues import fallbacks
from ..core.model.notation import NEUTRAL_NOTATION, Notation
from ..core.values.number_notation import NumberNotation

_CURRENCY = "\N{CURRENCY SIGN}"
_SPACE = "\N{NO-BREAK SPACE}"
_places_of = lru_cache(maxsize=256)(get_currency_precision)


class LocalNotation(Notation):
    """The notation of a locale, with the digits 0 to 9."""

    def __init__(self, locale: Locale) -> None:
        self._locale = locale
        symbols = locale.number_symbols["latn"]
        sizes = locale.decimal_formats[None].grouping
        self.numbers = NumberNotation(symbols["decimal"], symbols["group"], *sizes)
        self._minus: str = symbols["minusSign"]
        self._amounts = locale.currency_formats["standard"]
        self._signs = dict(locale.currency_symbols)
        self._dates, self._times = locale.date_formats["medium"], locale.time_formats["short"]
        self._date_and_time: str = locale.datetime_formats["short"].replace("'", "")

    def number(self, digits: str) -> str:
        if "e" in digits:  # a Float
            digits = f"{Decimal(digits):f}"
        grouped = self.numbers.grouped(digits.removeprefix("-"))
        return self._minus + grouped if digits.startswith("-") else grouped

    def amount(self, digits: str, currency: str) -> str:
        is_negative = digits.startswith("-")
        whole, _, fraction = digits.removeprefix("-").partition(".")
        fraction = fraction.ljust(_places_of(currency), "0")
        grouped = self.numbers.grouped(f"{whole}.{fraction}" if fraction else whole)
        sign = self.currency_sign(currency)
        before: str = self._amounts.prefix[is_negative]
        after: str = self._amounts.suffix[is_negative]
        if "-" in after:  # a form cannot read it there, since Germans write `5,-` for 5
            before, after = f"-{before}", after.replace("-", "")
        if before.endswith(_CURRENCY) and sign[-1:].isalpha():  # as in `CHF 5.00`
            before += _SPACE
        return (before + grouped + after).replace(_CURRENCY, sign)

    def currency_sign(self, currency: str) -> str:
        return str(self._signs.get(currency, currency))

    def date(self, day: date) -> str:
        return str(self._dates.apply(day, self._locale))

    def time(self, local: datetime) -> str:
        return self._date_and_time.format(self._times.apply(local, self._locale), self.date(local))


@lru_cache(maxsize=256)
def notation_of(language: str) -> Notation:
    """Return the notation of a language tag or of a shorter form of it, or else the neutral one."""
    for tag in fallbacks(language):
        with suppress(UnknownLocaleError, ValueError):
            return LocalNotation(Locale.parse(tag, sep="-"))
    return NEUTRAL_NOTATION
