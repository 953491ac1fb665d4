"""The builtins `stream_csv`, `stream_xlsx` and `stream_jsonl` (design/bulk.md)."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import Any, NamedTuple

from ..base import limits
from ..context.call_context import CallerIdentity, call_scope
from ..errors import FAILURES, SomaError, as_soma_error, type_error
from ..policies.rights import current_caller
from ..policies.sent_rows import SentRows
from ..queries.streams import Items, Pause, Stream
from ..storage.hints import checkpoint
from ..storage.interface import DURABLE, NotFetched
from ..txn.slots.file_store import with_contents
from ..txn.transaction import CURRENT, Transaction, fetched
from ..validation.codecs import current_codecs
from ..values.argument_checks import list_argument
from ..values.file_references import referenced_files
from ..values.json_codec import json_bytes
from ..values.media_types import content_type_of
from ..values.memory_size import memory_size
from ..values.response_marker import STATUS
from ..values.row_source import Convert, RowSource
from ..values.value_types import Lambda, Value
from .csv.csv_format import csv_dialect
from .streamed_files import attachment
lazy from .csv.csv_writer import Dialect, write_rows
lazy from .csv.workbook_body import WorkbookBody

OpenStream = Callable[[Pause], Awaitable[Stream]]

_FIELD_BYTES = 8
"""What a number or a separator takes in a chunk, roughly."""
_MEDIA_TYPES = {
    "stream_csv": "text/csv; charset=utf-8",
    "stream_xlsx": content_type_of("xlsx"),
    "stream_jsonl": "application/x-ndjson",
}


class Download(NamedTuple):
    """The arguments of the builtin `name`, and what the compiler knows about its rows."""

    name: str
    filename: Value = None
    options: Value = None
    fields: tuple[str, ...] = ()
    """The fields of the rows' type."""
    columns: tuple[str, ...] = ()
    """The header of a CSV file without rows."""


def stream_csv(
    rows: Value,
    filename: Value = None,
    options: Value = None,
    *_: Value,
    columns: tuple[str, ...] = (),
) -> dict[str, Value]:
    """Build a response that sends a List as CSV."""
    return _of_list(rows, Download("stream_csv", filename, options, columns=columns))


def stream_xlsx(
    rows: Value,
    filename: Value = None,
    options: Value = None,
    *_: Value,
    columns: tuple[str, ...] = (),
) -> dict[str, Value]:
    """Build a response that sends a List as a workbook."""
    return _of_list(rows, Download("stream_xlsx", filename, options, columns=columns))


def stream_jsonl(rows: Value, filename: Value = None, *_: Value) -> dict[str, Value]:
    """Build a response that sends a List as JSON Lines."""
    return _of_list(rows, Download("stream_jsonl", filename))


def _of_list(rows: Value, download: Download) -> dict[str, Value]:
    stream = Stream(list_argument(download.name, rows))

    async def open_stream(_pause: Pause) -> Stream:
        return stream

    return streamed_response(open_stream, download)


def streamed_response(open_stream: OpenStream, download: Download) -> dict[str, Value]:
    """Return the result of a builtin. The rows are read with the current rights."""
    app, name, filename = CURRENT.get().app, download.name, download.filename
    dialect = None if name == "stream_jsonl" else csv_dialect(name, download.options)
    body = RowSource(partial(_RowReader, app, current_caller(), open_stream, download, dialect))
    response = {STATUS: 200, "_body": Lambda("", body), "_content_type": _MEDIA_TYPES[name]}
    if filename is not None:
        if type(filename) is not str:
            raise type_error(f"{name}(rows, filename): the file name must be a String")
        response["Content-Disposition"] = attachment(filename)
    return response


class _RowReader:
    """A `BodyReader`. It holds no lock or snapshot, so a slow client delays nobody."""

    def __init__(
        self,
        app: Any,
        caller: CallerIdentity,
        open_stream: OpenStream,
        download: Download,
        dialect: Dialect | None,
        conversions: tuple[Convert, ...],
    ) -> None:
        self._app, self._caller, self._name = app, caller, download.name
        self._open, self._conversions = open_stream, conversions
        self._download, self._dialect = download, dialect
        self._transaction = Transaction(app)
        self._transaction.batches = app.engine.has_remote_tables
        self._stream: Stream | None = None
        self._workbook: WorkbookBody | None = None
        self._row_bytes = 0
        """The average size of the rows that were read last."""
        self._chunk_bytes = 0
        self._page_start = 0
        """The value of `rows_read` when the current page began."""
        self._columns: dict[str, None] = {}
        self._header_fields: frozenset[str] = frozenset()
        self._sent = None if app.policies is None else SentRows(app.policies.slots.values())

    @property
    def rows_read(self) -> int:
        return self._transaction.rows_read

    @property
    def round_trips(self) -> int:
        return self._transaction.round_trips

    @property
    def held_bytes(self) -> int:
        waiting = 0 if self._stream is None else len(self._stream.buffer) * self._row_bytes
        # The server copies a chunk to frame it. Pages are a little uneven, which the spare covers.
        return max(2 * self._chunk_bytes + waiting, 3 * limits.DOWNLOAD_PAGE_BYTES)

    async def __call__(self) -> bytes:
        token = CURRENT.set(self._transaction)
        try:
            with call_scope("", self._name, "", self._caller) as self._transaction.cause:
                await self._renew()
                chunk = await self._read()
                self._chunk_bytes = len(chunk)
                if not chunk:
                    await self._renew()  # the last check must see the latest rights
                await self._end_page(is_last=not chunk)
                return chunk
        except NotFetched:
            raise SomaError(f"{self._name}: the rows could not be read page by page") from None
        except FAILURES as error:
            raise as_soma_error(error) from None
        finally:
            CURRENT.reset(token)

    async def _read(self) -> bytes:
        if self._name == "stream_xlsx":
            self._workbook = self._workbook or await self._write_workbook()
            return self._workbook.read()
        if self._stream is None:
            self._stream = await self._open(self._pause)
            if header := self._header():
                self._header_fields = frozenset(self._download.fields)
                return header
        while page := await self._page(self._stream):
            if chunk := self._encoded(await self._prepared(page)):
                return chunk
        return self._encoded([], self._download.columns)

    async def _write_workbook(self) -> WorkbookBody:
        async def pages() -> AsyncGenerator[Items]:
            self._stream = await self._open(self._pause)
            while page := await self._page(self._stream):
                yield await self._prepared(page)
                await self._end_page()

        assert self._dialect is not None
        download, workbook = self._download, WorkbookBody(self._dialect)
        columns = self._typed_columns()
        self._header_fields = frozenset(download.fields if columns else ())
        async with aclosing(pages()) as rows:
            sheet_name = (download.filename or "").removesuffix(".xlsx")
            await workbook.write(sheet_name, rows, columns, download.columns)
        await self._renew()
        await self._end_page(is_last=True)  # the first part of the file may have any of the rows
        return workbook

    async def _prepared(self, page: Items) -> Items:
        """Return rows as they are sent."""
        page = [*map(self._known_part, page)]
        if self._app.files is None or not any(referenced_files(page)):
            return self._converted(page)
        return [await fetched(self._with_contents, row) for row in page]

    async def _page(self, stream: Stream) -> Items:
        """Return the next rows: a full page, or as many as fit in `DOWNLOAD_PAGE_BYTES`."""
        page: Items = []
        if not self._row_bytes:
            page = await stream.read(min(limits.DOWNLOAD_PROBE_ROWS, limits.ROWS_PER_PAGE))
            self._note_size(page)
        fitting = min(max(1, limits.DOWNLOAD_PAGE_BYTES // self._row_bytes), limits.ROWS_PER_PAGE)
        if fitting > len(page):
            page += await stream.read(fitting - len(page))
        self._note_size(page)
        return page

    def _note_size(self, page: Items) -> None:
        self._row_bytes = memory_size(page, overhead=_FIELD_BYTES) // max(1, len(page))

    async def _pause(self) -> None:
        """End the page within a chunk, unless it is short: each new page costs round trips."""
        if self.rows_read - self._page_start >= limits.ROWS_PER_PAGE // 4:
            await self._end_page()

    async def _end_page(self, is_last: bool = False) -> None:
        """Raise SomaError if rows that were sent are hidden now, since the rest is then missing."""
        counted = self.rows_read
        if self._sent is not None and not await fetched(self._sent.are_readable, is_last):
            raise SomaError("the client may no longer read its rows")
        self._transaction.rows_read = counted
        await self._renew()

    def _header(self) -> bytes:
        """Return the first line of a CSV file, if the rows' type determines it."""
        columns = () if self._dialect is None else self._typed_columns()
        return self._encoded([], columns) if columns else b""

    def _typed_columns(self) -> tuple[str, ...]:
        if self._download.fields:
            with suppress(SomaError):  # the route declares another type, which the rows will show
                [sample] = self._converted([dict.fromkeys(self._download.fields, "")])
                return tuple(sample)
        return ()

    def _known_part(self, row: Value) -> Value:
        """Return a row without the fields of a newer version, which the header lacks."""
        known = self._header_fields
        if not known or type(row) is not dict or row.keys() <= known:
            return row
        return {name: value for name, value in row.items() if name in known}

    def _converted(self, page: Items) -> Items:
        for convert in self._conversions:
            page = convert(page)
        return page

    def _with_contents(self, row: Value) -> Value:
        """Convert a row, and read the files that remain in it. Raises `NotFetched`."""
        return with_contents(self._converted([row])[0])

    def _encoded(self, page: Items, columns: tuple[str, ...] = ()) -> bytes:
        """Encode rows. If CSV has no header yet and the rows give none, it gets the `columns`."""
        if self._dialect is None:
            return b"".join([json_bytes(row) + b"\n" for row in current_codecs().to_wire(page)])
        lines = write_rows(self._name, page, self._dialect, self._columns, columns)
        return lines.encode("utf-8", "replace")

    async def _renew(self) -> None:
        """Wait until what was read is durable, and forget it along with the policies' verdicts."""
        app, transaction = self._app, self._transaction
        if self._sent is not None:
            counted = self.rows_read
            await fetched(self._sent.note_page)
            transaction.rows_read = counted  # the policies have read the same rows again
        if app.migrations and (rejection := app.migrations.unwrap(transaction)):
            raise rejection
        if (ticket := app.engine.confirm(transaction.base)) != DURABLE:
            await app.engine.wait_durable(ticket)
        await checkpoint()
        transaction.restart()
        self._page_start = self.rows_read
        transaction.base = app.hints()
        if app.policies is not None:
            app.policies.track_rows()
