"""Chooses a sheet of a workbook, and returns its rows as records."""

import re
import zlib
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import contextmanager
from operator import attrgetter
from typing import Any, BinaryIO
from xml.parsers.expat import ExpatError
from zipfile import BadZipFile

from openpyxl.packaging.manifest import Manifest
from openpyxl.reader.workbook import WorkbookParser
from openpyxl.utils import get_column_letter, range_boundaries
from openpyxl.xml.constants import (
    ARC_CONTENT_TYPES,
    ARC_CORE,
    ARC_WORKBOOK,
    SHARED_STRINGS,
    SHEET_MAIN_NS,
)
from openpyxl.xml.functions import fromstring

from ..core.base import limits
from ..core.base.pacing import worked
from ..core.std.csv.csv_records import CSVError, Record, SheetChoice, UnreadableFile
from ..core.std.csv.workbook_cells import WRITTEN_AT, FaultyCell, LiteralText
from ..core.validation.form_file_messages import (
    DAMAGED_WORKBOOK,
    MERGED_CELL,
    OTHER_FORMAT,
    SEVERAL_SHEETS,
    UNKNOWN_SHEET,
)
from .archive import Archive, too_large
from .cells import MAIN, CellParser, read_styles, shared_text

_AWAITS_CALCULATION = re.compile(rb'fullCalcOnLoad="(?:1|true)"')
_MOST_COLUMNS = 16_384
_DAMAGE = (
    *(BadZipFile, zlib.error, EOFError, RuntimeError, OSError, SyntaxError, ExpatError),
    *(ArithmeticError, AttributeError, LookupError, TypeError, ValueError),
)
"""What zipfile and openpyxl raise for a malformed file."""


def read_sheet(file: BinaryIO, name: str | None) -> list[Record]:
    """Return the rows that are not empty, of the named sheet or the only visible one with data.

    Raises CSVError.
    """
    with _reporting_damage():
        book = _Workbook(file)
        return book.records(book.choose(name))


def is_unedited(file: BinaryIO) -> bool:
    """Return whether Soma has written a workbook, and nothing has saved it since."""
    with _reporting_damage():
        archive = Archive(file)
        mark = f">{WRITTEN_AT.isoformat()}Z</dcterms:modified>".encode()
        return ARC_CORE in archive.names and mark in archive.read(ARC_CORE)


def sheet_names(file: BinaryIO) -> list[str]:
    """Return the names of all sheets, also of hidden ones. Raises CSVError."""
    with _reporting_damage():
        return list(_Workbook(file).parts)


@contextmanager
def _reporting_damage() -> Iterator[None]:
    try:
        yield
    except CSVError:
        raise
    except _DAMAGE:
        raise UnreadableFile(DAMAGED_WORKBOOK) from None


class _Workbook:
    """`parts` has the file of each sheet, by the sheet's name."""

    def __init__(self, file: BinaryIO) -> None:
        self._archive = archive = Archive(file)
        contents = archive.read(ARC_WORKBOOK)
        if SHEET_MAIN_NS.encode() not in contents:
            raise UnreadableFile(OTHER_FORMAT, "Strict Open XML")
        book: Any = WorkbookParser(archive, ARC_WORKBOOK, keep_links=False)
        book.parse()
        sheets = [sheet for sheet in book.sheets if sheet.id]
        sheets = [sheet for sheet in sheets if book.rels[sheet.id].Type.endswith("/worksheet")]
        self.parts: dict[str, str] = {sheet.name: book.rels[sheet.id].target for sheet in sheets}
        self._visible = [sheet.name for sheet in sheets if sheet.state == "visible"]
        self._epoch = book.wb.epoch
        self._awaits_calculation = bool(_AWAITS_CALCULATION.search(contents))
        self._parser: CellParser | None = None

    def choose(self, name: str | None) -> str | None:
        """Return the sheet to read, or None if none has data. Raises SheetChoice."""
        if name in self.parts:
            return name
        filled = [sheet for sheet in self._visible if next(self._rows(sheet, []), None)]
        if name is not None:
            raise SheetChoice(UNKNOWN_SHEET, filled)
        if filled[1:]:
            raise SheetChoice(SEVERAL_SHEETS, filled)
        return filled[0] if filled else None

    def records(self, sheet: str | None) -> list[Record]:
        if sheet is None:
            return []
        if self._archive.has_more(self.parts[sheet], b"</v>", limits.WORKBOOK_CELLS):
            raise too_large(f"more than {limits.WORKBOOK_CELLS:,} cells")
        merged: list[str] = []
        records: list[Record] = []
        width = characters = 0
        for row, fields, sums in self._rows(sheet, merged):
            width = max(width, len(fields))
            characters += sum(map(len, fields))  # many cells may share one long string
            if row * width > limits.WORKBOOK_CELLS or row > limits.WORKBOOK_ROWS:
                most = f"{limits.WORKBOOK_CELLS:,} cells or {limits.WORKBOOK_ROWS:,} rows"
                raise too_large(f"more than {most} in A1:{get_column_letter(width)}{row}")
            if characters > limits.WORKBOOK_BYTES:
                raise too_large(f"more than {limits.WORKBOOK_BYTES:,} characters")
            if row <= (records[-1].row if records else 0):
                raise UnreadableFile(DAMAGED_WORKBOOK)
            quoted = [at for at, field in enumerate(fields) if type(field) is LiteralText]
            records.append(Record(row, fields, quoted or (), row, sums=sums))
        for area in merged:
            _mark_merged(records, area, width)
        return records

    def _rows(
        self, sheet: str, merged: list[str]
    ) -> Iterator[tuple[int, list[str], tuple[int, ...]]]:
        """Yield the number, fields and `sums` of each row with data. Fill `merged` with areas."""
        parser: Any = self._cell_parser()
        parser.row_counter = 0
        for parent, element in self._archive.elements(self.parts[sheet], 2):
            if parent == f"{MAIN}mergeCells" and len(merged) < limits.WORKBOOK_ROWS:
                merged.append(element.attrib["ref"])
            if parent != f"{MAIN}sheetData":
                continue
            if len(element) > _MOST_COLUMNS:
                raise UnreadableFile(DAMAGED_WORKBOOK)
            parser.sums.clear()
            row, cells = parser.parse_row(element)
            parser.row_dimensions.clear()
            fields: list[str] = []
            for column, field in cells:
                if field or type(field) is LiteralText:
                    if column > len(fields):
                        fields += [""] * (column - len(fields))
                    fields[column - 1] = field
            if fields:
                yield row, fields, tuple(parser.sums)

    def _cell_parser(self) -> CellParser:
        if self._parser is None:
            styles, strings = read_styles(self._archive), self._strings()
            self._parser = CellParser(strings, styles, self._epoch, self._awaits_calculation)
        return self._parser

    def _strings(self) -> list[str]:
        manifest: Any = Manifest.from_tree(fromstring(self._archive.read(ARC_CONTENT_TYPES)))
        if (part := manifest.find(SHARED_STRINGS)) is None:
            return []
        strings = []
        for _, element in self._archive.elements(part.PartName[1:], 1):
            strings.append(shared_text(element))
            if len(strings) > limits.WORKBOOK_CELLS:
                raise too_large(f"more than {limits.WORKBOOK_CELLS:,} cells")
        return strings


def _mark_merged(records: list[Record], area: str, width: int) -> None:
    """Make faults of the cells that show the value of a cell over several rows, but are empty."""
    column, top, right, bottom = (bound or 0 for bound in range_boundaries(area))
    first, end = (bisect_right(records, row, key=attrgetter("row")) for row in (top, bottom))
    worked(1 + end - first)
    above = records[first - 1] if first else None
    if above is None or above.row != top or first == end:
        return
    if not any(above.fields[column - 1 : column]):
        return
    right = min(right, width)
    for record in records[first - 1 : end]:
        start = column if record is above else column - 1
        worked(right - start)
        record.fields.extend([""] * (start - len(record.fields)))
        record.fields[start:right] = [FaultyCell(MERGED_CELL)] * (right - start)
