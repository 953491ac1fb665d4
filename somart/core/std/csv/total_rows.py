"""Finds the rows of totals in a table, and the footer below them (design/bulk.md)."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from itertools import chain, pairwise

from ...validation.form_file_messages import POSSIBLE_TOTALS, TOTALS_ROW
from .cell_readings import LONGEST_CELL, amount_readings
from .csv_records import Record, RowDoubt

TOTALS = RowDoubt("totals", "this row has the totals of others", TOTALS_ROW)
_POSSIBLE = RowDoubt("totals", "this row may be a total or a footer", POSSIBLE_TOTALS, ("keep",))

_STEM = re.compile(
    "tot|sum|som|gesamt|ergebnis|obetrag|gsbetrag|endbetrag|montant|payer|amount|balance due"
    "|razem|celkem|összesen|yhteensä|toplam|итого|всего|合|总|합"
)
"""Part of each `_TOTAL_WORD`. It rules out almost every row quickly."""
_TOTAL_WORD = re.compile(
    r"(?:\b(?:grand|net|gross|sous|sub)[ -]?)?"
    r"(?:\btotal général|\b(?:netto|brutto|rechnungs|end)betrag|\bmontant (?:ht|ttc)|\bnet à payer"
    r"|\b(?:net|gross) amount|\b(?:amount|balance) due"
    r"|\b(?:sub)?tot(?:al[est]?|aux|albetrag)|\b\w*(?:summ[ea]|totaal|ergebnis)|\bsuma?"
    r"|\bsom(?:me|a)?|\b(?:ins)?gesamt\w*|\b(?:razem|celkem|összesen|yhteensä|toplam|итого|всего))"
    r"\b|合計|合计|总计|합계"
)
_DURATION = re.compile(r"([0-9]{1,6}):([0-5][0-9])(?::([0-5][0-9]))?")
_UNIT = re.compile(r"[A-Z]{3}|[^\w\s]|[a-zA-Z]{1,2}\.?")
"""What a column of currencies or units repeats in the row of totals."""
_LONGEST_LABEL = 40
_LONGEST_FOOTER = 10
_CONVINCING_TERMS, _CONVINCING_DIGITS = 4, 3
"""With fewer of both, a number is often the sum of those above it by chance."""

_Columns = defaultdict[int, "_Sum"]


def with_totals_marked(
    records: Iterator[Record], header: Record, reread: Callable[[], Iterator[Record]]
) -> Iterator[Record]:
    """Yield all records. One that is or may be a total gets a `doubt`, and so does a footer.

    `reread` returns the records again. It is read only as far as a row that looks like a total.
    """
    above = _SumsAbove(reread)
    previous: Record | None = None
    footer: list[Record] | None = None  # the rows since a total, while they are few
    totals_lead = False
    for record, following in pairwise(chain(records, [None])):
        assert record is not None
        doubt, closes_group = None, False
        if record.sums or following is None or _STEM.search(" ".join(record.fields).lower()):
            row = _Candidate(record, header, previous or following or record, following is None)
            if row.may_be_total and previous is None and not totals_lead:
                doubt = row.doubt(*_sums_below(record, reread()))
                totals_lead = doubt is not None
            elif row.may_be_total:
                group, whole = above.up_to(record)
                doubt, closes_group = row.doubt(group, whole), bool(row.matches(group))
                if totals_lead and row.is_named:  # it may be the total of the group below it
                    doubt = doubt or _POSSIBLE
        if doubt:
            above.leave_out(record)
            yield from (footer or ()) if closes_group else _doubted(footer or ())
            yield record._replace(doubt=doubt)
            footer = None if totals_lead else []
            continue
        previous = record
        if footer is None:
            yield record
        else:
            footer.append(record)
            if len(footer) > _LONGEST_FOOTER:
                yield from footer
                footer = None
    yield from _doubted(footer or ())


def _doubted(footer: Iterable[Record]) -> Iterator[Record]:
    return (record._replace(doubt=record.doubt or _POSSIBLE) for record in footer)


class _Candidate:
    """A row that is judged by its formulas, its labels, and its gaps beside a `usual` row."""

    def __init__(self, record: Record, header: Record, usual: Record, is_last: bool) -> None:
        filled = {at: cell for at, cell in enumerate(record.fields) if cell.strip()}
        self._filled = filled
        self._totals = {at: amounts for at, cell in filled.items() if (amounts := _amounts(cell))}
        self._labels = [
            cell.strip(" :").lower()
            for at, cell in filled.items()
            if at not in self._totals and not _is_unit(at, cell, usual)
        ]
        is_numbered = _counts_on(self._totals, usual)
        if is_numbered:
            del self._totals[0]
        words = [label for label in self._labels if len(label) <= _LONGEST_LABEL]
        self.is_named = any(map(_TOTAL_WORD.search, words))
        self._is_only_named = any(map(_TOTAL_WORD.fullmatch, words))
        self._has_gaps = len(filled) < sum(1 for cell in usual.fields if cell.strip())
        # A formula beside the table says nothing about its row.
        self._has_formula = any(any(header.fields[at : at + 1]) for at in record.sums)
        has_few_labels = len(self._labels) <= (2 if self._has_gaps else 1)
        # A payee or a product may be called "Total" too, but hardly at the start of the last row.
        heading = _TOTAL_WORD.match(next(iter(filled.values()), "").strip().lower())
        self._is_closing = is_last and bool(heading) and (self._is_only_named or self._has_gaps)
        looks_summed = (
            bool(self._totals)
            and (self.is_named or (is_last and len(self._labels) <= 1))
            and has_few_labels
            and not is_numbered
        )
        is_suspect = looks_summed or self._is_only_named or self._is_closing
        self.may_be_total = self._has_formula or (is_suspect and not record.doubt)

    def matches(self, columns: _Columns) -> list[int]:
        """Return the positions of the cells that are the sums of their columns."""
        return [at for at, amounts in self._totals.items() if columns[at].equals(amounts)]

    def doubt(self, *ranges: _Columns) -> RowDoubt | None:
        """Return `TOTALS` if the row is certainly the total of one range, and None for data."""
        if self._has_formula:
            return TOTALS
        columns = max(reversed(ranges), key=lambda columns: len(self.matches(columns)))
        matching = self.matches(columns)
        terms = max((columns[at].terms for at in matching), default=0)
        is_complete = len(matching) == len(self._totals) and terms > 1
        if not self.is_named:
            return self._unnamed_doubt(terms) if is_complete else None
        is_bare = self._has_gaps and len(self._labels) == 1
        if self._is_only_named:
            # With a date beside it, the label may be a payee.
            if (is_bare and matching) or (is_complete and len(self._labels) == 1):
                return TOTALS
            is_possible = is_bare or terms > 1 or (bool(matching) and len(self._labels) <= 2)
        else:  # The word is part of a label, as in "Tea total", but also in "Dim Sum".
            if is_bare and is_complete:
                return TOTALS
            is_possible = terms > 1 or len(matching) == len(self._totals) > 0
        return _POSSIBLE if is_possible or self._is_closing else None

    def _unnamed_doubt(self, terms: int) -> RowDoubt | None:
        digits = max(len(re.sub(r"\D", "", self._filled[at]).strip("0")) for at in self._totals)
        is_convincing = terms >= _CONVINCING_TERMS or (terms > 2 and digits >= _CONVINCING_DIGITS)
        if is_convincing and self._has_gaps and not self._labels:
            return TOTALS
        return _POSSIBLE if is_convincing or self._has_gaps else None


class _SumsAbove:
    """Adds up the columns in one further pass, which follows the first on demand."""

    def __init__(self, reread: Callable[[], Iterator[Record]]) -> None:
        self._reread = reread
        self._records: Iterator[Record] | None = None
        self._group: _Columns = defaultdict(_Sum)
        self._whole: _Columns = defaultdict(_Sum)
        self._last: Record | None = None
        self._total_line = 0

    def up_to(self, end: Record) -> tuple[_Columns, _Columns]:
        """Return the sums of the data above a row: since the last total, and of all."""
        self._records = self._records or self._reread()
        pending = [self._last] if self._last else []
        for record in chain(pending, self._records):
            self._last = record
            if record.line >= end.line:
                break
            if record.line != self._total_line:
                _add(record, self._group, self._whole)
        return self._group, self._whole

    def leave_out(self, total: Record) -> None:
        self._total_line = total.line
        self._group.clear()


def _sums_below(first: Record, records: Iterator[Record]) -> tuple[_Columns, _Columns]:
    """Return the sums of the rows below a row: up to the next label of a total, and of all."""
    group: _Columns = defaultdict(_Sum)
    whole: _Columns = defaultdict(_Sum)
    is_in_group = True
    for record in records:
        if record.line <= first.line:
            continue
        is_in_group = is_in_group and not _TOTAL_WORD.search(" ".join(record.fields).lower())
        _add(record, *([group, whole] if is_in_group else [whole]))
    return group, whole


def _is_unit(position: int, cell: str, usual: Record) -> bool:
    """Return whether a cell after the first only repeats a currency or a unit, such as EUR."""
    is_repeated = position > 0 and usual.fields[position : position + 1] == [cell]
    return is_repeated and _UNIT.fullmatch(cell) is not None


def _add(record: Record, *ranges: _Columns) -> None:
    for at, cell in enumerate(record.fields):
        if amounts := _amounts(cell):
            for columns in ranges:
                columns[at].add(amounts)


def _counts_on(totals: dict[int, dict[str, Decimal]], previous: Record) -> bool:
    """Return whether a row's first cell continues a numbering, as 3 does after 1 and 2."""
    before = _amounts(previous.fields[0])
    return any(before.get(sign) == amount - 1 for sign, amount in totals.get(0, {}).items())


def _amounts(cell: str) -> dict[str, Decimal]:
    """Return the number in a cell for each decimal sign with which it is one."""
    if not cell or len(cell) > LONGEST_CELL or (cell[0] + cell[-1]).isalpha():
        return {}
    if cell.isdigit() and cell.isascii():
        return dict.fromkeys(".,", Decimal(cell))
    if duration := _DURATION.fullmatch(cell):
        hours, minutes, seconds = map(int, duration.groups("0"))
        return dict.fromkeys(".,", Decimal((hours * 60 + minutes) * 60 + seconds))
    return {sign: Decimal(digits) for sign, digits in amount_readings(cell).items()}


class _Sum:
    """The sum of a column's numbers for each decimal sign, and how many are not zero."""

    def __init__(self) -> None:
        self._by_sign = dict.fromkeys(".,", Decimal())
        self.terms = 0

    def add(self, amounts: dict[str, Decimal]) -> None:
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
