"""Opens the rows of a file: tells a workbook from text, and finds the encoding and separator."""

import io
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice
from typing import BinaryIO

from ... import parts
from ...base.text_decoding import TextDecodingError, codec_of, decode_text
from ...validation.form_file_messages import SEVERAL_ENCODINGS
from .code_pages import plausible_code_pages
from .csv_records import CSVError, Record, UnreadableFile, bare_rows, detect_separator, records
from .csv_sheet import CSVOptions, FileRows
from .workbook_cells import NumberCell

_WORKBOOK_SIGNATURES = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
"""A zip archive, and the container of an .xls file or of a workbook with a password."""
_DECLARED_SEPARATOR = re.compile(r'sep=([^" \r\n])(?:\r\n?|\n)', re.IGNORECASE)
"""The first line of files that tell Excel their separator. Excel does not show it as a row."""
_SAMPLE_LINES = 100
_FREE_LINES, _CHARS_PER_LINE = 500_000, 16
"""A row takes hundreds of bytes in memory, so an upload with more lines must have longer ones."""


class BinaryData(TextDecodingError):
    """The file is not text in any encoding."""


class SeveralEncodings(UnreadableFile):
    """`words` has each plausible encoding, with a word as it reads there."""

    def __init__(self, words: dict[str, str]) -> None:
        self.words = words
        listed = ", ".join(f'{name} ("{word}")' for name, word in words.items())
        super().__init__(SEVERAL_ENCODINGS, listed, "encoding")


def is_workbook(start: bytes) -> bool:
    return start.startswith(_WORKBOOK_SIGNATURES)


def csv_codec(start: bytes, lines: Iterable[bytes], encoding: str | None) -> str:
    """Return the codec of a file that begins with `start`. Raises BinaryData, SeveralEncodings."""
    codec = codec_of(start, encoding)
    if encoding is not None or codec != "utf-8":
        return codec
    if b"\0" in start.partition(b"\n")[0]:  # later zero bytes are characters of Strings
        raise BinaryData("the file is not text; save a spreadsheet as .xlsx or CSV", 1)
    first, *others = words = plausible_code_pages(lines)
    if others:
        raise SeveralEncodings(words)
    return first


def decode_csv(data: bytes, encoding: str | None = None) -> tuple[str, str]:
    """Return the content of a CSV file and its encoding. Raises TextDecodingError or CSVError."""
    if encoding is None and b"\0" not in data:
        with suppress(UnicodeDecodeError):
            return data.decode("utf-8-sig"), "UTF-8"
    codec = csv_codec(data, data.splitlines(True), encoding)
    try:
        content = decode_text(data, codec, keep_line_ends=True)
    except TextDecodingError as error:
        hint = 'save the file as "CSV UTF-8", or name the encoding'
        raise TextDecodingError(f"{error.reason}; {hint}", error.line) from None
    return content, codec.removesuffix("-sig").replace("utf", "UTF")


def rows_in(
    source: str | bytes, options: CSVOptions, is_bounded: bool = True
) -> tuple[FileRows, str]:
    """Return the rows of a file, and its encoding. Raises TextDecodingError or CSVError."""
    if isinstance(source, str):
        content, encoding = source, "UTF-8"
    elif is_workbook(source):
        return WorkbookRows(io.BytesIO(source), options), "UTF-8"
    else:
        content, encoding = decode_csv(source, options.encoding)
    most = max(_FREE_LINES, len(content) // _CHARS_PER_LINE)
    if is_bounded and len(content) > most and max(map(content.count, "\r\n")) > most:
        raise CSVError(most + 1, f"a file of this size has at most {most:,} lines; split it")
    return TextRows(lambda: _lines_of(content), options), encoding


def _lines_of(content: str) -> Iterator[str]:
    with io.StringIO(content, newline="") as lines:
        yield from lines


class TextRows:
    """The `FileRows` of CSV. Each call of `open_lines` reads the file from its start."""

    is_all_data = False

    def __init__(
        self, open_lines: Callable[[], Iterator[str]], options: CSVOptions, trims: bool = True
    ) -> None:
        self._open_lines, self._skip, self._trims = open_lines, options.skip, trims
        self.separator = options.separator or ""

    def records(self) -> Iterator[Record]:
        lines, line = self._lines()
        return records(lines, self.separator, line, 1 + self._skip, self._trims)

    def texts_below(self, row: int) -> Iterator[list[str]]:
        return islice(bare_rows(self._lines()[0], self.separator), max(row - self._skip, 0), None)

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


class WorkbookRows:
    """The `FileRows` of one sheet of a workbook. Raises CSVError."""

    separator = ""

    def __init__(self, file: BinaryIO, options: CSVOptions) -> None:
        reader = parts.load("workbook_reader")
        sheet: list[Record] = reader.read_sheet(file, options.sheet)
        self.is_all_data: bool = reader.is_unedited(file)
        self._records = [record for record in sheet if record.row > options.skip]

    def records(self) -> Iterator[Record]:
        return iter(self._records)

    def texts_below(self, row: int) -> Iterator[list[str]]:
        for record in self.records():
            if record.row > row:
                # A stored number says nothing about the notation of those that are text.
                yield ["" if isinstance(cell, NumberCell) else cell for cell in record.fields]
