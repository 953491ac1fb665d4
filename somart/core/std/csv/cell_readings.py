"""What a cell may mean in the notations that spreadsheets write.

"1,250"       →  1.250 if the decimal sign is ",", and 1250 if it is "."
"01/02/2024"  →  1 February if the order is "dmy", and 2 January if it is "mdy"
"""

from datetime import datetime

from ...base.lazy_pattern import lazy_pattern
from ..times.time_parser import read_time

LONGEST_CELL = 100
DAY_FIRST = "dmy"

_TRUE = """t y true wahr ja vrai oui vero sì waar verdadero si sí verdadeiro sim prawda tak pravda
    ano sant sann sand tosi igaz doğru истина да はい"""
_FALSE = """f n false falsch nein faux non falso onwaar nee não fałsz nie nepravda ne falskt usann
    falsk nej epätosi hamis yanliş ложь нет いいえ"""
TRUTH_WORDS = dict.fromkeys(_TRUE.split(), "true") | dict.fromkeys(_FALSE.split(), "false")
"""What spreadsheets and people write for a Bool, in lowercase, beyond what forms accept."""

_TO_ASCII = str.maketrans(
    {chr(0xFEE0 + code): chr(code) for code in range(0x21, 0x7F)}  # full-width characters
    | dict.fromkeys("\xa0\u2009\u202f\u3000", " ")
    | {"\u2212": "-", "\u2019": "'", "\uffe5": "¥"}
)
_SYMBOL = r"R\$|[$€£¥₹₩₽₺₪฿]|Kč|zł|kr\.?|Ft|lei|CHF|EUR|USD|GBP"
_CURRENCY = lazy_pattern(rf"(?:^|(?<=^[-+(])) *({_SYMBOL}) *| *({_SYMBOL})(?=[-)]?$)")
_PADDED_MINUS = lazy_pattern(r"^- +")
_NEGATIVE = lazy_pattern(r"\(([0-9].*)\)|([0-9].*)-")
"""The notations of accountants, and of SAP."""
_WHOLE_PART = (
    r"[0-9]*+|[1-9][0-9]{0,2}(?P<group>[GROUP '])[0-9]{3}(?:(?P=group)[0-9]{3})*"
    r"|[1-9][0-9]?(?:[GROUP][0-9]{2})+[GROUP][0-9]{3}"  # India
)
_AMOUNTS = {
    sign: lazy_pattern(
        rf"[+-]?(?=[{sign}]?[0-9])(?:{_WHOLE_PART.replace('GROUP', group)})"
        rf"(?:[{sign}][0-9]++)?(?:[eE][+-]?[0-9]{{1,3}})?"
    )
    for sign, group in (".,", ",.")
}
_PLAIN = {sign: str.maketrans(sign, ".", f"+{group} '") for sign, group in (".,", ",.")}

_NUMERIC_DATE = lazy_pattern(
    r"([0-9]{1,4})(?:([./-]) ?|[年년] ?)([0-9]{1,2})(?:\2 ?|[月월] ?)([0-9]{1,4})([.日일]?)"
    r"(?:,? (.+))?"
)
_LONG_YEAR = lazy_pattern(r"(?<![0-9+:])[0-9]{4}")
_DOUBTFUL_YEARS = range(30, 50)
"""LibreOffice reads these two-digit years as 19xx, and Excel as 20xx. They agree on the others."""


def currency_of(cell: str) -> str | None:
    """Return the currency symbol at the start or the end of a cell."""
    symbol = _CURRENCY.search(cell.translate(_TO_ASCII).strip())
    return symbol and (symbol[1] or symbol[2])


def amount_readings(cell: str) -> dict[str, str]:
    """Return the plain digits of an amount, for each decimal sign with which it is valid."""
    # The Accounting format pads its cells with spaces, and shows zero as a dash.
    amount, has_currency = _CURRENCY.subn("", cell.translate(_TO_ASCII).strip(), count=1)
    amount = "0" if has_currency and amount == "-" else _PADDED_MINUS.sub("-", amount)
    if negative := _NEGATIVE.fullmatch(amount):
        amount = f"-{negative[1] or negative[2]}"
    return {
        sign: amount.translate(_PLAIN[sign])
        for sign, pattern in _AMOUNTS.items()
        if pattern.fullmatch(amount)
    }


def date_readings(cell: str) -> dict[str, str]:
    """Return a date with its month in digits as `yyyy-mm-dd …` or `yy-mm-dd …`, for each order.

    An order fits even if the month is too short for the day. Otherwise one mistaken `29/02/23`
    would prove that all dates of a British file begin with the year.
    """
    if (parts := _NUMERIC_DATE.fullmatch(cell.translate(_TO_ASCII))) is None:
        return {}
    first, mark, second, third, ending, clock = parts.groups("")
    orders = {"ymd": (first, second, third)}
    if mark == "." and not ending and len(first) <= 2:  # Korea and Hungary add a final dot
        orders = {}
    if mark:
        orders |= {DAY_FIRST: (third, second, first), "mdy": (third, first, second)}
    return {
        order: f"{year}-{month:0>2}-{day:0>2} {clock}"
        for order, (year, month, day) in orders.items()
        if len(year) in (2, 4) and len(month) <= 2 and len(day) <= 2
        if 0 < int(month) <= 12 and 0 < int(day) <= 31
    }


def moments_of(reading: str) -> list[datetime]:
    """Return the time of a reading, or of a date in English, in each century that it may mean.

    Raises ValueError.
    """
    is_short = reading[2:3] == "-" and reading[3:4].isdigit()
    moment = read_time(f"20{reading}" if is_short else reading)
    if not is_short and _LONG_YEAR.search(reading):
        return [moment]
    year = moment.year % 100
    if year in _DOUBTFUL_YEARS:
        return [moment.replace(year=1900 + year), moment.replace(year=2000 + year)]
    return [moment.replace(year=year + (2000 if year < _DOUBTFUL_YEARS.start else 1900))]
