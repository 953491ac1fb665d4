"""The body of `stream_xlsx`, which is written to a temporary file before any of it is sent."""

import weakref
from collections.abc import AsyncIterator, Sequence
from tempfile import TemporaryFile

from ... import parts
from ...base.worker_threads import Work, in_thread
from ...errors import SomaError
from ...txn.preempt import paced
from ...values.value_types import Value
from .csv_writer import Dialect, columns_of, in_zone, titles_of

_BUILTIN = "stream_xlsx"
_CHUNK_BYTES = 64 * 1024


class WorkbookBody:
    """A workbook with one sheet. Of the `dialect`, only the header and the zone apply."""

    def __init__(self, dialect: Dialect) -> None:
        self._dialect = dialect
        self._file = TemporaryFile()  # noqa: SIM115
        weakref.finalize(self, self._file.close)  # a client may leave at any time

    async def write(
        self,
        sheet_name: str,
        pages: AsyncIterator[list[Value]],
        known: Sequence[str],
        columns: Sequence[str],
    ) -> None:
        """Write all rows. Raises SomaError.

        The header has the `known` columns, or else those of the first page, or else the `columns`.
        """
        header = dict.fromkeys(known)
        try:
            with parts.load("workbook_writer").Workbook(self._file) as book:
                sheet = None
                async for page in pages:
                    header, maps = columns_of(_BUILTIN, page, header)
                    if header and sheet is None:
                        sheet = book.add_sheet(sheet_name, self._titles([*header]))
                    if sheet is not None:
                        sheet.append(self._cells(row, header) for row in paced(maps))
                if sheet is None:
                    book.add_sheet(sheet_name, self._dialect.header or known or columns)
                await in_thread(Work.WORKBOOKS, book.finish)
        except OSError as error:
            raise SomaError(f"{_BUILTIN}: no temporary file: {error.strerror}") from None
        self._file.seek(0)

    def _titles(self, names: list[str]) -> Sequence[str]:
        return titles_of(_BUILTIN, names, self._dialect)

    def _cells(self, row: dict[str, Value], header: dict[str, None]) -> list[Value]:
        cells, zone = list(map(row.get, header)), self._dialect.zone
        return cells if zone is None else [in_zone(cell, zone) for cell in cells]

    def read(self) -> bytes:
        """Return the next part of the file, which is empty at its end."""
        return self._file.read(_CHUNK_BYTES)
