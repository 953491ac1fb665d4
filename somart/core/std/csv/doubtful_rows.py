"""Finds the rows that fit a table, but may not be data: a repeated header, and a row of totals."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from typing import Literal

from ...validation.form_file_messages import REPEATED_HEADER, TOTALS_ROW
from ..texts.strings import WHITE_SPACE
from .cell_readings import LONGEST_CELL, amount_readings
from .csv_records import Record, RowDoubt

Choice = Literal["skip", "keep"] | None

REPEATED = RowDoubt("repeated_header", "the header is repeated", REPEATED_HEADER)
TOTALS = RowDoubt("totals", "the last row has the totals of the others", TOTALS_ROW)

_TOTAL_WORD = re.compile(
    r"\b(?:(?:sub)?tot(?:al[est]?|aal|aux)|sum(?:me|ma|a)?|som(?:me|a)?|(?:ins)?gesamt\w*"
    r"|ergebnis|razem|celkem|összesen|yhteensä|toplam|итого|всего)\b|合計|合计|总计|합계",
    re.IGNORECASE,
)
_BLANK = WHITE_SPACE + "\ufeff"
"""Files that were joined keep their byte-order marks."""
_LONGEST_LABEL = 40
_CONVINCING_TERMS, _CONVINCING_DIGITS = 4, 3
"""With fewer of both, a number is often the sum of those above it by chance."""


def with_repeats_marked(
    records: Iterable[Record], header: Record, choice: Choice
) -> Iterator[Record]:
    """Yield the records below a header. One that repeats it is skipped or gets a `doubt`."""
    names = _folded(header.fields)
    at = next((at for at, name in enumerate(names) if name), 0)
    for record in records:
        cells = record.fields
        # One cell rules out almost every row.
        may_repeat = at < len(cells) and names[at : at + 1] == [cells[at].strip(_BLANK).casefold()]
        if not may_repeat or _folded(cells) != names:
            yield record
        elif choice is None:
            yield record._replace(doubt=REPEATED)


def _folded(cells: Sequence[str]) -> list[str]:
    names = [cell.strip(_BLANK).casefold() for cell in cells]
    while names and not names[-1]:
        names.pop()
    return names


def with_totals_marked(
    records: Iterator[Record], reread: Callable[[], Iterable[Record]], choice: Choice
) -> Iterator[Record]:
    """Yield all records. If the last has the totals of the others, it is skipped or gets a `doubt`.

    `reread` returns the records again. It is called only if the last one looks like totals.
    """
    previous, last = None, next(records, None)
    for record in records:
        assert last is not None
        yield last
        previous, last = last, record
    if last is None:
        return
    if previous is None or last.doubt or not _is_totals(last, previous, reread, choice):
        yield last
    elif choice is None:
        yield last._replace(doubt=TOTALS)


def _is_totals(
    last: Record, previous: Record, reread: Callable[[], Iterable[Record]], choice: Choice
) -> bool:
    """Return whether a row has sums, and a label or a shape that makes chance unlikely."""
    filled = {at: cell for at, cell in enumerate(last.fields) if cell.strip()}
    totals = {at: amounts for at, cell in filled.items() if (amounts := _amounts(cell))}
    labels = [cell for at, cell in filled.items() if at not in totals]
    words = [label.strip(" :") for label in labels if len(label) <= _LONGEST_LABEL]
    if choice == "skip" and any(map(_TOTAL_WORD.fullmatch, words)):
        return True
    is_named = any(map(_TOTAL_WORD.search, words))
    if not totals or _counts_on(totals, previous) or len(labels) > (2 if is_named else 1):
        return False
    sums = {at: _Sum() for at in totals}
    for record in reread():
        if record.line < last.line:
            for at, column in sums.items():
                column.add(record.fields[at] if at < len(record.fields) else "")
    matching = [at for at, amounts in totals.items() if sums[at].equals(amounts)]
    if is_named or len(matching) < len(totals):
        return is_named and bool(matching)
    terms = max(column.terms for column in sums.values())
    digits = max(len(re.sub(r"\D", "", filled[at]).strip("0")) for at in totals)
    is_bare = not labels and len(filled) < sum(map(bool, previous.fields))
    is_convincing = is_bare or terms >= _CONVINCING_TERMS or digits >= _CONVINCING_DIGITS
    return terms > 1 and (is_convincing or choice == "skip")


def _counts_on(totals: dict[int, dict[str, Decimal]], previous: Record) -> bool:
    """Return whether a row's first cell continues a numbering, as 3 does after 1 and 2."""
    before = _amounts(previous.fields[0])
    return any(before.get(sign) == amount - 1 for sign, amount in totals.get(0, {}).items())


def _amounts(cell: str) -> dict[str, Decimal]:
    """Return the number in a cell for each decimal sign with which it is one."""
    if len(cell) > LONGEST_CELL:
        return {}
    if cell.isdigit() and cell.isascii():
        return dict.fromkeys(".,", Decimal(cell))
    return {sign: Decimal(digits) for sign, digits in amount_readings(cell).items()}


class _Sum:
    """The sum of a column's numbers for each decimal sign, and how many are not zero."""

    def __init__(self) -> None:
        self._by_sign = dict.fromkeys(".,", Decimal())
        self.terms = 0

    def add(self, cell: str) -> None:
        amounts = _amounts(cell)
        for sign, amount in amounts.items():
            self._by_sign[sign] += amount
        self.terms += any(amounts.values())

    def equals(self, total: dict[str, Decimal]) -> bool:
        # A spreadsheet adds the digits that it does not show, so the last place may differ.
        return self.terms > 0 and any(
            abs(self._by_sign[sign] - amount) <= self._rounding(amount)
            for sign, amount in total.items()
        )

    def _rounding(self, amount: Decimal) -> Decimal:
        exponent = int(amount.as_tuple().exponent)
        return Decimal(min(self.terms // 2, 5)).scaleb(exponent) if exponent < -1 else Decimal()
