"""Finds the table in a CSV file: its encoding, its separator, and its header below any titles."""

import re
from collections.abc import Callable, Container, Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, islice

from ...base.pacing import in_parts
from ...base.text_decoding import TextDecodingError, codec_of, guess_encoding
from ...values.string_format import excerpt
from ..texts.strings import WHITE_SPACE
from .csv_records import CSVError, Record, bare_rows, detect_separator, records
from .csv_writer import unescape_formula

_DECLARED_SEPARATOR = re.compile(r'sep=([^" \r\n])(?:\r\n?|\n)', re.IGNORECASE)
"""The first line of files that tell Excel their separator. Excel does not show it as a row."""
_NOT_IN_NAMES = re.compile(r"[\s_-]")
_END_OF_CODE = ["```"]
_SAMPLE_LINES = 100
_MOST_TITLES = 30


class BinaryData(TextDecodingError):
    """The file is not text in any encoding."""


@dataclass(frozen=True, slots=True)
class CSVOptions:
    separator: str | None = None
    encoding: str | None = None
    decimal: str | None = None
    """The decimal sign. Without a row type, it makes numbers of all amounts."""
    date_format: str | dict[str, str] | None = None
    """The strptime format of the cells that a row type declares as dates or times, or by field."""
    timezone: str | None = None
    """The zone of the times that have no offset."""
    skip: int = 0
    """Lines above the column names."""
    strings: bool | frozenset[str] = False
    """The columns that are never converted to numbers; True for all."""
    header: bool | list[str] = True
    """Whether a line names the columns, or the names for a file without such a line."""


def csv_codec(start: bytes, lines: Iterable[bytes], encoding: str | None) -> str:
    """Return the codec of a file that begins with `start`. Raises TextDecodingError."""
    codec = codec_of(start, encoding)
    if encoding is not None or codec != "utf-8":
        return codec
    if b"\0" in start.partition(b"\n")[0]:  # later zero bytes are characters of Strings
        raise BinaryData("the file is not text; export a spreadsheet as CSV first", 1)
    return guess_encoding(lines)


def folded_name(name: str) -> str:
    """Return a column's name without its case, spaces, `_` and `-`."""
    return in_parts(lambda part: _NOT_IN_NAMES.sub("", part).casefold(), name)


def renamed_columns(unknown: list[str], missing: list[str]) -> str:
    """Describe columns that no field reads, in a file that has no column for some fields."""
    return (
        f"the column {_listed(unknown)} is unknown, and no column has the name {_listed(missing)}"
    )


def _listed(names: list[str]) -> str:
    return " or ".join(map(excerpt, names[:5])) + (" or …" if names[5:] else "")


class Sheet:
    """The header of a CSV file, and an iterator over the `records` below it. Raises CSVError.

    Each call of `open_lines` reads the file from its start. The header is recognized by the
    `expected` names, which are folded.
    """

    def __init__(
        self,
        open_lines: Callable[[], Iterator[str]],
        options: CSVOptions,
        expected: Container[str] = (),
        trims: bool = True,
    ) -> None:
        self._open_lines, self._skip = open_lines, options.skip
        self.separator = options.separator or ""
        lines, line = self._lines()
        self.records = records(lines, self.separator, line, 1 + options.skip, trims)
        self.header = Record(1, [])
        self.is_empty = False
        if isinstance(options.header, list):
            self.header = Record(1 + options.skip, options.header)
        elif not (seen := self._up_to_header(expected if options.header else None)):
            self.is_empty = True
        elif options.header:
            position = _header_position(seen, expected)
            self.header = seen[position]
            self.records = filter(self._is_row, chain(seen[position + 1 :], self.records))
        else:  # the first record is data, and gives the number of columns
            self.header = Record(seen[0].line, [str(at) for at in range(len(seen[0].fields))])
            self.records = chain(seen, self.records)

    def reread(self) -> Iterator[list[str]]:
        """Yield the fields of all records below the header, in another pass over the file."""
        rows = bare_rows(self._lines()[0], self.separator)
        return islice(rows, max(self.header.row - self._skip, 0), None)

    def _is_row(self, record: Record) -> bool:
        """Return False for an empty row in quotes, unless it may be a row of empty Strings.

        The end of a Markdown code block is no row either.
        """
        if record.fields == _END_OF_CODE and len(self.header.fields) > 1:
            return False
        if not record.quoted or any(record.fields):
            return True
        return len(record.fields) == len(self.header.fields) and not self.quotes_all

    @property
    def quotes_all(self) -> bool:
        """Whether the file seems to have quotes around all cells, so that they mean nothing."""
        return len(self.header.quoted) == len(self.header.fields) > 1

    def _lines(self) -> tuple[Iterator[str], int]:
        """Return the lines that are not skipped, and the number of the first. Set the separator."""
        lines = self._open_lines()
        first = next(lines, "").removeprefix("\ufeff")
        if declared := _DECLARED_SEPARATOR.match(first):
            self.separator = self.separator or declared[1]
        elif first:
            lines = chain([first], lines)
        line = 2 if declared else 1
        skipped = sum(1 for _ in zip(range(self._skip), lines, strict=False))
        if skipped < self._skip:
            raise CSVError(line + skipped, f"the file ends within the {self._skip} to skip")
        sample = list(islice(lines, _SAMPLE_LINES))
        self.separator = self.separator or detect_separator("".join(sample))
        return chain(sample, lines), line + skipped

    def _up_to_header(self, expected: Container[str] | None) -> list[Record]:
        """Read records until one is certainly the header, or there are too many for titles."""
        seen = []
        for record in islice(self.records, _MOST_TITLES):
            seen.append(record)
            if expected is None or _known_names(record, expected) > 1:
                break
            if not expected and len(seen) == 1 and not _is_title(record):
                break
        return seen


def _known_names(record: Record, expected: Container[str]) -> int:
    if not expected:
        return 0
    names = {x if x in expected else folded_name(unescape_formula(x)) for x in record.fields}
    return len([name for name in names if name and name in expected])


def _is_title(record: Record) -> bool:
    return not "".join(record.fields[1:]).strip(WHITE_SPACE)


def _header_position(seen: list[Record], expected: Container[str]) -> int:
    """Return which record has the most expected names, or else which one follows the titles."""
    if len(seen) == 1:
        return 0
    counts = [_known_names(record, expected) for record in seen]
    if any(counts):
        return counts.index(max(counts))
    position = next((at for at, record in enumerate(seen) if not _is_title(record)), 0)
    if not 0 < position < len(seen) - 1:
        return 0
    title, header = seen[position - 1 : position + 1]
    names = [field for field in header.fields if field]
    # Otherwise it may be a single column, in which a comma is not quoted.
    stands_apart = len(title.fields) > 1 or header.row > title.row + 1 or len(names) > 2
    has_words = all(any(map(str.isalpha, name)) for name in names)
    return position if stands_apart and has_words else 0
