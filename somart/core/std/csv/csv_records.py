"""Split CSV into records with Python's `csv` module, and detect its separator."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple
lazy import csv

from ...base import limits
from ...base.lazy_pattern import lazy_pattern
from ...txn import preempt
from ...validation.form_file_messages import OPEN_QUOTE, at_line
from ...values.string_format import excerpt
from ..texts.strings import WHITE_SPACE

SEPARATORS = ",;\t|"

_MOST_FIELDS = 65_536
"""Four times Excel's columns. No other request runs while one row is read."""
_MOST_NAMED = 20
_SAMPLE_RECORDS = 50
_SAMPLE_CHARS = 64 * 1024
_QUOTED_FIELD = lazy_pattern(rf'(?<![^{SEPARATORS}\r\n]) *+"[^"]*+(?>""[^"]*+)*+"')


class CSVError(ValueError):
    """The file is not well-formed CSV, or its columns are not the expected ones.

    `sentences` say so in the words of a form, which a page can translate.
    """

    def __init__(self, line: int, reason: str, sentences: Sequence[str] = ()) -> None:
        super().__init__(f"line {line}: {reason}")
        self.sentences = sentences or [at_line(line, f"{reason}.")]


class UnreadableFile(CSVError):
    """The whole file is at fault, and no line. `option` is the one that settles it."""

    def __init__(self, sentence: str, detail: str = "", option: str = "") -> None:
        self.sentences = [f"{sentence}: {detail}" if detail else sentence]
        self.option = option
        ValueError.__init__(self, self.sentences[0])


class SheetChoice(UnreadableFile):
    """One of the `sheets` of a workbook must be named."""

    def __init__(self, sentence: str, sheets: list[str]) -> None:
        self.sheets = sheets
        super().__init__(sentence, ", ".join(map(excerpt, sheets[:_MOST_NAMED])), "sheet")


class RowDoubt(NamedTuple):
    """Why a row may not be data, for a developer and for a form, and the option that decides."""

    option: str
    reason: str
    sentence: str
    choices: tuple[str, ...] = ("skip", "keep")


class Record(NamedTuple):
    line: int
    """The line on which the record begins, counted from 1."""
    fields: list[str]
    quoted: Sequence[int] = ()
    """The positions of the fields that were in quotes."""
    row: int = 0
    """The number that a spreadsheet shows, for which a cell with line breaks is in one row."""
    is_unended: bool = False
    """Whether the file ends in it, without a line break."""
    doubt: RowDoubt | None = None
    sums: Sequence[int] = ()
    """The positions of a workbook's formulas that add up their own columns."""


def records(
    lines: Iterable[str], separator: str, line: int = 1, row: int = 1, trims: bool = True
) -> Iterator[Record]:
    """Yield the records, without those that consist of spaces and separators only.

    It `trims` the fields that are not quoted. `line` and `row` are the numbers of the first record.
    Raises CSVError.
    """
    # The limit is global, so it is never lowered. It bounds what an unclosed quote can consume.
    csv.field_size_limit(max(csv.field_size_limit(), limits.IMPORT_RECORD_CHARS))
    consumed: list[str] = []

    def recorded_lines() -> Iterator[str]:
        for text in lines:
            if preempt.due:
                preempt.poll()
            consumed.append(text)
            yield text

    blank = WHITE_SPACE + separator
    try:
        for fields in csv.reader(recorded_lines(), delimiter=separator, skipinitialspace=True):
            if len(fields) > _MOST_FIELDS:
                raise CSVError(line, f"a row has more than {_MOST_FIELDS:,} fields")
            source = "".join(consumed)
            is_unended = source[-1] not in "\r\n"
            if '"' in source or not trims:
                quoted = _restore_spaces(fields, source, separator, line, trims)
                if quoted or source.strip(blank):
                    yield Record(line, fields, quoted, row, is_unended)
            elif source.strip(blank):
                fields = [field.strip(WHITE_SPACE) for field in fields]
                yield Record._make((line, fields, (), row, is_unended, None, ()))
            line += len(consumed)
            row += 1
            consumed.clear()
    except csv.Error as error:
        raise CSVError(
            line, f"{error}; a quote may not be closed", [at_line(line, OPEN_QUOTE)]
        ) from None


def bare_rows(lines: Iterable[str], separator: str) -> Iterator[list[str]]:
    """Yield the fields of every row, for a quick look. `records` reports what is malformed."""
    with suppress(csv.Error):
        yield from csv.reader(lines, delimiter=separator, skipinitialspace=True)


def _restore_spaces(
    fields: list[str], source: str, separator: str, line: int, trims: bool
) -> list[int]:
    """Return the positions of the quoted fields, and correct the spaces around all fields.

    Quotes decide whether spaces are data, and whether an empty field is NULL. `csv` does not report
    them, and its strict mode would reject a space after one. Raises CSVError for a stray quote.
    """
    pieces = source.rstrip("\r\n").split(separator)
    quoted: list[int] = []
    if '"' not in source:
        fields[:] = pieces
        return quoted
    start = 0
    for position, field in enumerate(fields):
        written = pieces[start]
        start += 1
        if '"' not in written or written.lstrip(" \t")[0] != '"':
            fields[position] = written.strip(WHITE_SPACE) if trims else written
            continue
        if inner := field.count(separator):
            written = separator.join(pieces[start - 1 : start + inner])
            start += inner
        bare = written.strip(" \t")
        fields[position] = content = field[: len(bare) - 2 - field.count('"')]
        if bare != '"' + content.replace('"', '""') + '"':
            raise CSVError(
                line,
                f"the quote that opens field {position + 1} is not closed before a separator or a "
                'line end; a quote inside a quoted field is written ""',
                [at_line(line, OPEN_QUOTE, str(position + 1))],
            )
        quoted.append(position)
    return quoted


def detect_separator(content: str) -> str:
    """Return the separator that splits the first records most evenly.

    Commas also occur in amounts and names, so they lose against a separator that is in every line.
    """
    if not any(separator in content for separator in SEPARATORS[1:]):
        return ","
    sample = _QUOTED_FIELD.sub("x", content.lstrip(WHITE_SPACE)[:_SAMPLE_CHARS])
    lines = [line for line in re.split("[\r\n]+", sample) if line.strip(WHITE_SPACE + SEPARATORS)]
    widths = {s: [line.count(s) + 1 for line in lines[:_SAMPLE_RECORDS]] for s in SEPARATORS}
    everywhere = [s for s in SEPARATORS[1:] if len(lines) > 1 and min(widths[s]) > 1]
    return max(everywhere or SEPARATORS, key=lambda s: _evenness(widths[s]))


def _evenness(widths: list[int]) -> tuple[int, bool, int]:
    """Rank a separator: by how many lines have the commonest width above 1, then by whether all
    lines after the first do, then by the width of the first."""
    if not widths:
        return 0, False, 0
    agreeing = max(Counter(width for width in widths if width > 1).values(), default=0)
    if widths[0] == 1 and (agreeing < 2 or agreeing * 2 < len(widths)):
        agreeing = 0  # one column with a few separators in its text, not a title above a table
    return agreeing, agreeing > 0 and len(set(widths[1:])) == 1 and widths[1] > 1, widths[0]
