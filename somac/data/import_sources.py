"""Reads the rows of CSV, workbooks, JSON Lines, SQLite and PostgreSQL for `soma import`."""

import re
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import cache, partial
from itertools import islice
from pathlib import Path
from shutil import copyfileobj
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import apsw

from somart.core.base import limits
from somart.core.base.text_decoding import TextDecodingError
from somart.core.errors import SomaError
from somart.core.std.csv.column_formats import ColumnFormats
from somart.core.std.csv.csv_format import csv_options
from somart.core.std.csv.csv_records import CSVError, Record, UnreadableFile
from somart.core.std.csv.csv_sheet import CSVOptions, FileRows, Sheet
from somart.core.std.csv.csv_writer import unescape_formula
from somart.core.std.csv.file_rows import TextRows, WorkbookRows, csv_codec
from somart.core.std.texts.strings import WHITE_SPACE
lazy from somart.core.node.database_url import DatabaseUrl
lazy from somart.postgres.database_checks import require_driver
lazy from somart.postgres.store.connections.connection import connect

from .export_record import CSV_RECORD, RECORD_TABLE
from .import_options import ImportOptions
from .import_sheets import exported_sheets, is_download, is_workbook_file
from .sql.catalog import Table
from .sql.snapshot import connect_sqlite, is_postgres, is_sqlite
from .table_cells import Padded

TITLE_HINT = "pass --skip N for title lines above the header, or --header NAMES if there is none"

_MOST_LISTED = 50
_ESCAPED_BYTE = re.compile("[\udc80-\udcff]")
_FORMS = {".jsonl": "jsonl", ".ndjson": "jsonl", ".json": "jsonl", ".copy": "copy"}
_COPY_ESCAPE = re.compile(r"\\([Nbfnrtv\\])")
_CONTROLS = dict(zip("bfnrtv", "\b\f\n\r\t\v", strict=True))


class SourceTable(NamedTuple):
    """A file or table. `label` precedes the number of a row, and only a sheet has a `separator`.

    CSV `is_padded` if its header has spaces around each name after the first. Its `titles` are the
    names in its header, and `formats` infers the notations of those columns.
    """

    name: str
    label: str
    separator: str = ""
    is_padded: bool = False
    catalog: Table | None = None
    titles: tuple[str, ...] = ()
    formats: ColumnFormats | None = None
    is_download: Callable[[], bool] = bool


SourceRow = tuple[SourceTable, int, dict[str, Any] | str | ValueError]
"""A row with its number: its cells by column, a JSON object, or why it cannot be read."""


def is_whole_database(options: ImportOptions) -> bool:
    """Return whether the source is all tables of a database, instead of a file or a query."""
    if is_postgres(options.source):
        return not options.query
    is_file = options.form == "sqlite" or (not options.form and is_sqlite(Path(options.source)))
    return not options.query and is_file


def read_source(
    options: ImportOptions, warn: Callable[[str], None], names_of: Callable[[str], Container[str]]
) -> Iterator[SourceRow]:
    """Yield the rows of files or of a query. Raises SomaError or OSError.

    `names_of` returns the folded names by which the header of a table is recognized.
    """
    if is_postgres(options.source):
        yield from _postgres_rows(options)
        return
    source, csv = Path(options.source), csv_options("import", [dict(options.csv)])
    if options.header:
        csv = replace(csv, header=options.header.split(","))
    files = (
        sorted([*source.glob("*.csv"), *source.glob("[!~]*.xlsx")]) if source.is_dir() else [source]
    )
    if not files:
        raise SomaError(f"the directory '{source}' has no *.csv or *.xlsx file")
    for path in files:
        with _naming(path), ExitStack() as stack:
            form = options.form or _FORMS.get(path.suffix.lower(), "csv")
            if not options.form and is_sqlite(path):
                form = "sqlite"
            if form == "sqlite":
                yield from _sqlite_rows(path, options.query)
                continue
            if options.query:
                raise SomaError("--query needs an SQLite file or a PostgreSQL URL")
            file = path if path.is_file() else _spooled(path, stack)
            if is_workbook_file(file):
                yield from _workbook_rows(file, options, csv, names_of, warn)
                continue
            open_lines = partial(_lines, file, _codec(file, csv.encoding, warn))
            table = SourceTable(path.stem, f"{path.name} line")
            if form == "csv":
                own = _as_exported(csv) if path.with_name(CSV_RECORD).is_file() else csv
                rows = TextRows(open_lines, own, trims=False)
                yield from _sheet_rows(path, table, rows, options, own, names_of(path.stem), warn)
            else:
                yield from _line_rows(
                    form, table, islice(enumerate(open_lines(), 1), csv.skip, None), options
                )


@contextmanager
def _naming(path: Path) -> Iterator[None]:
    """Turn the errors that make a whole file unreadable into a SomaError with its name."""
    try:
        yield
    except UnreadableFile as error:
        option = f" (see --{error.option})" if error.option else ""
        raise SomaError(f"{path}: {error}{option}") from None
    except (CSVError, TextDecodingError, UnicodeError, apsw.Error) as error:
        raise SomaError(f"{path}: {error}") from None


def _spooled(pipe: Path, stack: ExitStack) -> Path:
    """Copy a pipe to a file, since finding its encoding and its formats takes further passes."""
    copy = Path(stack.enter_context(TemporaryDirectory(prefix="soma-import-")), pipe.name)
    with pipe.open("rb") as source, copy.open("wb") as target:
        copyfileobj(source, target)
    return copy


def _as_exported(csv: CSVOptions) -> CSVOptions:
    """Return the options for a table of an export, all of whose rows are data."""
    return replace(csv, totals=csv.totals or "keep", repeated_header=csv.repeated_header or "keep")


def _workbook_rows(
    path: Path,
    options: ImportOptions,
    csv: CSVOptions,
    names_of: Callable[[str], Container[str]],
    warn: Callable[[str], None],
) -> Iterator[SourceRow]:
    """Yield the rows of one sheet, or of all sheets of an export."""
    tables: dict[str | None, str] = {csv.sheet: path.stem}
    if export := exported_sheets(path, RECORD_TABLE):
        csv = _as_exported(csv)
        tables = {x: name for x, name in export.tables.items() if csv.sheet in (None, x)} or tables
    for sheet, name in tables.items():
        with path.open("rb") as file:
            rows = WorkbookRows(file, replace(csv, sheet=sheet))
        table = SourceTable(name, f"{path.name} {sheet} row" if sheet else f"{path.name} row")
        yield from _sheet_rows(path, table, rows, options, csv, names_of(name), warn)


def _sheet_rows(
    path: Path,
    table: SourceTable,
    rows: FileRows,
    options: ImportOptions,
    csv: CSVOptions,
    expected: Container[str],
    warn: Callable[[str], None],
) -> Iterator[SourceRow]:
    sheet = Sheet(rows, csv, expected)

    # An error in a further pass is not one of the row that has caused the pass.
    def reread() -> Iterator[list[str]]:
        with _naming(path):
            yield from sheet.reread()

    @cache
    def has_marks() -> bool:
        with _naming(path):
            return is_download(rows.records())

    formats = ColumnFormats(reread, sheet.separator, csv.decimal)
    table = table._replace(separator=sheet.separator or ",", formats=formats, is_download=has_marks)
    records = map(_with_nulls, sheet.records) if sheet.quotes_all else sheet.records
    if not sheet.separator:
        records = map(partial(_widened, len(sheet.header.fields)), records)
    yield from _named(table, None if sheet.is_empty else sheet.header, records, options)
    if lines := sorted(record.line for record in sheet.skipped):
        listed = ", ".join(map(str, lines[:_MOST_LISTED]))
        more = f" and {len(lines) - _MOST_LISTED:,} more" if lines[_MOST_LISTED:] else ""
        warn(f"skipped as a total or a repeated header: {table.label} {listed}{more}")


def _widened(width: int, record: Record) -> Record:
    """Add the empty cells at the end of a row, which a workbook does not store."""
    return record._replace(fields=record.fields + [""] * (width - len(record.fields)))


def _with_nulls(record: Record) -> Record:
    """Make the empty cells NULL if all are quoted, since the quotes then do not mark Strings."""
    if len(record.quoted) < len(record.fields):
        return record
    return record._replace(quoted=[at for at in record.quoted if record.fields[at]])


def _line_rows(
    form: str, table: SourceTable, lines: Iterator[tuple[int, str]], options: ImportOptions
) -> Iterator[SourceRow]:
    """Return the rows of a format that has one on each line."""
    if form == "jsonl":
        return _json_lines(table, lines)
    if form != "copy":
        raise SomaError(f"unknown format '{form}': use csv, copy, jsonl or sqlite")
    found = (_copy_record(number, line) for number, line in lines if line.strip() != "\\.")
    header = Record(1, options.header.split(",")) if options.header else next(found, None)
    return _named(table, header, found, options)


def _json_lines(table: SourceTable, lines: Iterable[tuple[int, str]]) -> Iterator[SourceRow]:
    """Yield the lines that are not blank. Raises CSVError if the file is one indented array."""
    filled = ((number, line) for number, line in lines if line.strip())
    for count, (number, line) in enumerate(filled):
        if not count and line.lstrip().startswith("[") and not line.rstrip().endswith("]"):
            hint = "write one object on each line, for example with `jq -c '.[]'`"
            raise CSVError(number, f"this is a JSON array, not JSON Lines: {hint}")
        yield table, number, line


def _codec(file: Path, encoding: str | None, warn: Callable[[str], None]) -> str:
    """Return the codec of a file, as `from_csv` would choose it, and say if that is a guess."""
    with file.open("rb") as data, file.open(encoding="latin-1", newline="") as lines:
        # Unlike a binary file, this one is split at CR too.
        codec = csv_codec(data.read(4096), (line.encode("latin-1") for line in lines), encoding)
    if encoding is None and not codec.startswith("utf"):
        warn(f"{file} is not UTF-8, and is read as {codec}; name another with --encoding")
    return codec


def _lines(file: Path, codec: str) -> Iterator[str]:
    """Yield the lines of a file with their ends. Raises TextDecodingError."""
    with file.open(encoding=codec, errors="surrogateescape", newline="") as lines:
        for number, line in enumerate(lines, 1):
            if not line.isascii() and (bad := _ESCAPED_BYTE.search(line)):
                reason = f"byte 0x{ord(bad[0]) & 0xFF:02X} is not valid {codec.upper()}"
                hint = "repair it, or name the encoding with --encoding"
                raise TextDecodingError(f"{reason}; {hint}", number)
            yield line


def _copy_record(number: int, line: str) -> Record:
    """Read a line in the text format of PostgreSQL's `COPY`."""
    cells = line.rstrip("\r\n").split("\t")
    fields = [_COPY_ESCAPE.sub(lambda m: _CONTROLS.get(m[1], m[1].strip("N")), x) for x in cells]
    return Record(number, fields, [at for at, cell in enumerate(cells) if cell != "\\N"])


def _named(
    table: SourceTable, header: Record | None, found: Iterator[Record], options: ImportOptions
) -> Iterator[SourceRow]:
    """Yield the cells of records by their columns. An empty one is NULL unless it is quoted."""
    if header is None:
        raise CSVError(1, "the file is empty")
    titles = _cells(header)
    given = [
        unescape_formula(x.strip(WHITE_SPACE) if type(x) is Padded else x or "") for x in titles
    ]
    inner = [type(title) is Padded for title in titles[1:-1] or titles[1:] or titles]
    table = table._replace(is_padded=all(inner) and not options.header)
    while given[1:] and not given[-1]:  # spreadsheets save empty columns that were formatted
        given.pop()
    names = _distinct([name or f"column {n}" for n, name in enumerate(given, 1)], table)
    table = table._replace(titles=(*given,))
    may_be_copy, is_first = table.separator == "\t" and not options.form, True
    for record in found:
        line, fields = record.line, record.fields
        if may_be_copy and any(map(_COPY_ESCAPE.search, fields)):
            hint = "pass --format copy if PostgreSQL's COPY wrote the file, or else --format csv"
            raise CSVError(line, f"a backslash may begin an escape: {hint}")
        if doubt := record.doubt:
            option = f"--{doubt.option.replace('_', '-')}"
            choices = " or ".join(f"{option} {choice}" for choice in doubt.choices)
            yield table, line, ValueError(f"{doubt.reason}: delete it, or pass {choices}")
        elif (
            len(fields) != len(names)
            and "".join(given[len(fields) :] + fields[len(names) :]).strip()
        ):
            problem = f"{len(fields)} fields, but the header has {len(names)}"
            if record.is_unended and len(fields) < len(names):
                problem += ", so the file may be cut off"
            if is_first and len(fields) > len(names):
                raise CSVError(line, f"{problem}: quote fields with a separator; {TITLE_HINT}")
            yield table, line, ValueError(problem)
        else:
            yield table, line, dict(zip(names, _cells(record), strict=False))
        is_first = False


def _cells(record: Record) -> list[str | None]:
    cells = [(cell or None) if cell == cell.strip() else Padded(cell) for cell in record.fields]
    for position in record.quoted:
        cells[position] = record.fields[position]
    return cells


def _distinct(names: Sequence[str], table: SourceTable) -> Sequence[str]:
    for name, count in Counter(names).items():
        if count > 1:
            raise SomaError(f"{table.name}: {count} columns have the name '{name}': rename them")
    return names


def _sqlite_rows(path: Path, query: str) -> Iterator[SourceRow]:
    with closing(connect_sqlite(str(path))) as connection:
        table, cursor = SourceTable(path.stem, f"{path.stem} row"), connection.execute(query)
        names: Sequence[str] = ()
        for number, row in enumerate(cursor, 1):
            names = names or _distinct([one[0] for one in cursor.get_description()], table)
            yield table, number, dict(zip(names, row, strict=True))


def _postgres_rows(options: ImportOptions) -> Iterator[SourceRow]:
    require_driver()
    if not options.into:
        raise SomaError("--query needs --into SLOT")
    table, query = SourceTable("the query", "row"), f"({options.query.rstrip('; ')}\n) as _row"
    with connect(DatabaseUrl.of(options.source)) as connection, connection.transaction():
        connection.execute("set transaction read only; set local bytea_output = 'hex'")
        columns = connection.execute(f"select * from {query} limit 0".encode()).description
        _distinct([column.name for column in columns or ()], table)
        with connection.cursor("soma_import") as cursor:
            cursor.itersize = limits.IMPORT_ROWS
            cursor.execute(f"select row_to_json(_row)::text from {query}".encode())
            yield from ((table, number, row) for number, (row,) in enumerate(cursor, 1))
