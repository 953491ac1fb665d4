"""Infers the notation of a column of numbers or dates from all its cells (design/bulk.md)."""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from functools import cached_property
from itertools import islice

from ...validation.mismatch import INVALID, Problem, Reason, TypeMismatch, mismatch
from ...values.string_format import excerpt
from .cell_readings import (
    DAY_FIRST,
    LONGEST_CELL,
    amount_readings,
    currency_of,
    date_readings,
    moments_of,
)
from .csv_writer import unescape_formula

_CERTAIN_NUMBER = re.compile(
    r"(?![+-]?[1-9][0-9]{0,2}\.[0-9]{3}\Z)[+-]?[0-9]*+\.?[0-9]*+(?:[eE][+-]?[0-9]++)?"
)
"""A number as programs write it, unless its point may group thousands."""
_PLAIN_NUMBER = re.compile(r"[+-]?[0-9]++\.[0-9]++")
_SAME_NOTATION = str.maketrans("23456789", "11111111")
_USUAL_SIGNS = {",": ".", ";": ",", "|": "."}
"""The decimal sign that usually comes with a separator."""
_POINT_CURRENCIES = (*"$£¥₹₩",)
"""After these, a comma before three digits groups thousands."""
_GROUP_DIGITS = 3
_DAY_NUMBER = re.compile(r"[1-9][0-9]{4}(?:[.,][0-9]++)?")
"""A date in a cell that is formatted as a number."""
_DATE_REMEDY = "Format the column as year-month-day (2024-12-31), and save the file again"
_BATCH_ROWS = 1000

AMBIGUOUS = Reason("ambiguous", {})


class Doubt(Problem):
    """A cell that is well-formed, but not certain. `wanted` is a whole message for its author."""

    __slots__ = ()

    def __str__(self) -> str:
        return self.prefix + self.wanted


def doubt(cell: str, explanation: str, remedy: str, reason: Reason = INVALID) -> TypeMismatch:
    """Return the error for a cell whose author has to say what it means."""
    return TypeMismatch(
        Doubt(f"{excerpt(cell)} {explanation}. {remedy}.", excerpt(cell), (), reason)
    )


class _Evidence:
    """How many cells of a column fit each set of notations. Its size is independent of theirs."""

    def __init__(self) -> None:
        self.cells: dict[frozenset[str], int] = {}

    def add(self, notations: Iterable[str], count: int) -> None:
        fitting = frozenset(notations)
        self.cells[fitting] = self.cells.get(fitting, 0) + count

    @cached_property
    def best(self) -> set[str]:
        """The notations that fit the most cells, which normally are all cells."""
        support = Counter[str]()
        for notations, count in self.cells.items():
            support.update(dict.fromkeys(notations, count))
        return {notation for notation in support if support[notation] == max(support.values())}

    def candidates(self, cell: str, readings: Mapping[str, str], best: set[str]) -> list[str]:
        """Return the readings that the column allows for a cell. Raises TypeMismatch for none.

        A cell that contradicts the others leaves its own notation possible for them.
        """
        if best.isdisjoint(readings):
            raise doubt(cell, "is not written like the rest of its column", "Write it as they are")
        allowed = best.union(*(fitting for fitting in self.cells if self.best.isdisjoint(fitting)))
        return [*dict.fromkeys(readings[notation] for notation in readings if notation in allowed)]


class NumberColumn:
    """Rewrites the amounts of one column as plain digits."""

    def __init__(self, table: ColumnFormats, is_whole: bool) -> None:
        self._table, self._is_whole = table, is_whole
        self._evidence = _Evidence()
        self._currencies: set[str] = set()
        self._with_fractions: set[str] = set()
        """The decimal signs with which some cell is not a whole number."""
        self._longest_integer = 0
        """The most digits in a cell that has nothing else."""
        self._has_only_points = False
        """Whether a cell such as `1.250` has been read as it is, which then holds for all."""

    def count(self, cells: Iterable[str]) -> None:
        for cell, count in Counter(cell.translate(_SAME_NOTATION) for cell in cells).items():
            if readings := amount_readings(cell):
                self._evidence.add(readings, count)
                if symbol := currency_of(cell):
                    self._currencies.add(symbol)
                if (bare := cell.strip("+-()")).isdigit():
                    self._longest_integer = max(self._longest_integer, len(bare))
                for sign, digits in readings.items():
                    if digits.partition(".")[2].strip("0"):
                        self._with_fractions.add(sign)

    def plain(self, cell: str) -> str:
        """Return a cell's digits, or the cell if it is no amount. Raises TypeMismatch."""
        given = self._table.decimal
        if cell.startswith('="'):  # a number that is too long for a spreadsheet
            cell = unescape_formula(cell)
        if given != "," and _CERTAIN_NUMBER.fullmatch(cell):
            return cell
        if self._has_only_points and _PLAIN_NUMBER.fullmatch(cell):
            return cell
        if not (readings := amount_readings(cell) if len(cell) <= LONGEST_CELL else {}):
            return cell
        if given is not None and given not in readings:
            raise mismatch(f"a number with the decimal sign {excerpt(given)}", cell)
        if given is None or currency_of(cell):
            self._table.survey(self._table.numbers)
        if len(self._currencies) > 1:
            symbols = " and ".join(sorted(self._currencies))
            raise doubt(cell, f"is in a column with {symbols}", "Use one currency")
        if given is not None:
            return readings[given]
        first, *others = self._evidence.candidates(cell, readings, self._signs(cell))
        if others:
            meanings = " or ".join(
                f"{Decimal(digits).normalize():f}" for digits in readings.values()
            )
            remedy = "Format the column with two or four decimal places, and save the file again"
            raise doubt(cell, f"can mean {meanings}", remedy, AMBIGUOUS)
        self._has_only_points |= first == cell and "." in cell
        return first

    @cached_property
    def proven_signs(self) -> set[str]:
        """The decimal signs that are the only possible one for some cell."""
        return {*signs for signs in self._evidence.cells if len(signs) == 1}

    def _signs(self, cell: str) -> set[str]:
        """Return the decimal signs that the column may have."""
        own = self._evidence.best
        if self.proven_signs:
            return own
        shown = {*column.proven_signs for column in self._table.numbers.values()}
        usual = _USUAL_SIGNS.get(self._table.separator)
        if self._is_whole and shown:
            return shown
        if self._is_whole and self._with_fractions:
            return own if usual in self._with_fractions else own - self._with_fractions or own
        if "." in cell and usual == "." and self._lacks_groups():
            shown.add(".")
        if "," in cell and not shown and cell.lstrip(" +-(").startswith(_POINT_CURRENCIES):
            shown.add(".")
        return shown or own

    def _lacks_groups(self) -> bool:
        """Return whether a cell such as `2375` shows that the point in `1.250` groups nothing."""
        return self._longest_integer > _GROUP_DIGITS and not (self._is_whole or self._currencies)


class DateColumn:
    """Reads the dates and times of one column."""

    def __init__(self, table: ColumnFormats) -> None:
        self._table = table
        self._evidence = _Evidence()
        self._layout = ""

    def count(self, cells: Iterable[str]) -> None:
        for cell, count in Counter(cells).items():
            if (readings := date_readings(cell)) and _needs_order(cell):
                self._evidence.add(readings, count)
                self._layout = self._layout or _layout_of(cell)

    def moment(self, cell: str) -> datetime | None:
        """Return the time in a cell, or None if it has none. Raises TypeMismatch."""
        if _DAY_NUMBER.fullmatch(cell):
            raise doubt(cell, "is a number of days since 1900 or 1904", _DATE_REMEDY)
        readings = date_readings(cell) if len(cell) <= LONGEST_CELL else {}
        candidates = [*readings.values()] or [cell]
        if readings and _needs_order(cell):
            self._table.survey(self._table.dates)
            candidates = self._evidence.candidates(cell, readings, self._orders(cell))
        try:
            first, *others = (*moments_of(text) for text in candidates)
        except ValueError:
            return None
        if others:
            days = " or ".join(f"{day.day} {day:%B %Y}" for day in (first, *others))
            raise doubt(cell, f"can mean {days}", _DATE_REMEDY, AMBIGUOUS)
        return first

    def _orders(self, cell: str) -> set[str]:
        """Return the orders that the column may have. Similar ones decide what it leaves open."""
        own = self._evidence.best
        if DAY_FIRST in own and "." in cell[:3]:
            own = own - {"mdy"}  # no locale writes the month first with dots
        similar = (
            x._evidence.best for x in self._table.dates.values() if x._layout == self._layout
        )
        return own & {*best for best in similar if len(best) == 1} or own


def _layout_of(cell: str) -> str:
    """Return the marks of a date and the width of its year, as in `9/9/99` for `3/14/2024`."""
    return re.sub("[0-9]{1,2}", "9", cell.split()[0])


def _needs_order(cell: str) -> bool:
    return not cell[:4].isdigit()


class ColumnFormats:
    """The columns of numbers and of dates in one table, by their positions.

    `reread` returns all rows. It is called only when a cell has more than one possible notation,
    so a file as programs write it is read once.
    """

    def __init__(
        self, reread: Callable[[], Iterable[Sequence[str]]], separator: str, decimal: str | None
    ) -> None:
        self._reread = reread
        self.separator, self.decimal = separator, decimal
        self.numbers: dict[int, NumberColumn] = {}
        self.dates: dict[int, DateColumn] = {}
        self._surveyed: set[NumberColumn | DateColumn] = set()

    def number_column(self, position: int, is_whole: bool) -> NumberColumn:
        if position not in self.numbers:
            self.numbers[position] = NumberColumn(self, is_whole)
        return self.numbers[position]

    def date_column(self, position: int) -> DateColumn:
        if position not in self.dates:
            self.dates[position] = DateColumn(self)
        return self.dates[position]

    def survey(self, columns: Mapping[int, NumberColumn | DateColumn]) -> None:
        """Show all their cells to the columns that have not seen them, in one pass."""
        if self._surveyed.issuperset(columns.values()):
            return
        pending = {at: column for at, column in columns.items() if column not in self._surveyed}
        rows = iter(self._reread())
        while batch := list(islice(rows, _BATCH_ROWS)):
            for position, column in pending.items():
                cells = (row[position].strip() for row in batch if position < len(row))
                column.count(cell for cell in cells if len(cell) <= LONGEST_CELL)
        self._surveyed.update(pending.values())
