"""Reads the rows of CSV, JSON Lines, SQLite and PostgreSQL for `soma import`, as a stream."""

from __future__ import annotations

import io
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from itertools import chain, islice
from pathlib import Path
from typing import Any, NamedTuple

import apsw

from somart.core.base import limits
from somart.core.base.text_decoding import TextDecodingError, codec_of, guess_encoding
from somart.core.errors import SomaError
from somart.core.std.csv.csv_format import csv_options
from somart.core.std.csv.csv_reader import DECLARED_SEPARATOR, NOT_TEXT, CSVOptions
from somart.core.std.csv.csv_records import CSVError, Record, detect_separator, records
from somart.core.std.csv.csv_writer import unescape_formula
from somart.core.std.texts.strings import WHITE_SPACE

from .import_options import ImportOptions
from .sql.catalog import Table
from .sql.snapshot import connect_sqlite, is_postgres, is_sqlite
from .table_cells import Padded

TITLE_HINT = "pass --skip N for title lines above the header, or --header NAMES if there is none"

_ESCAPED_BYTE = re.compile("[\udc80-\udcff]")
_FORMS = {".jsonl": "jsonl", ".ndjson": "jsonl", ".json": "jsonl", ".copy": "copy"}
_COPY_ESCAPE = re.compile(r"\\([Nbfnrtv\\])")
_CONTROLS = dict(zip("bfnrtv", "\b\f\n\r\t\v", strict=True))


class SourceTable(NamedTuple):
    """A file or table. `label` precedes the number of a row, and only CSV has a `separator`.

    CSV `is_padded` if its header has spaces around each name after the first.
    """

    name: str
    label: str
    separator: str = ""
    is_padded: bool = False
    catalog: Table | None = None


SourceRow = tuple[SourceTable, int, dict[str, Any] | str | ValueError]
"""A row with its number: its cells by column, a JSON object, or why it cannot be read."""


def is_whole_database(options: ImportOptions) -> bool:
    """Return whether the source is all tables of a database, instead of a file or a query."""
    if is_postgres(options.source):
        return not options.query
    is_file = options.form == "sqlite" or (not options.form and is_sqlite(Path(options.source)))
    return not options.query and is_file


def read_source(options: ImportOptions, warn: Callable[[str], None]) -> Iterator[SourceRow]:
    """Yield the rows of files or of a query. Raises SomaError or OSError."""
    if is_postgres(options.source):
        yield from _postgres_rows(options)
        return
    source, csv = Path(options.source), csv_options("import", [dict(options.csv)])
    files = sorted(source.glob("*.csv")) if source.is_dir() else [source]
    if not files:
        raise SomaError(f"the directory '{source}' has no *.csv file")
    for path in files:
        try:
            with path.open("rb") as file:
                yield from _file_rows(path, file, options, csv, warn)
        except (CSVError, TextDecodingError, UnicodeError, apsw.Error) as error:
            raise SomaError(f"{path}: {error}") from None


def _file_rows(
    path: Path,
    file: io.BufferedReader,
    options: ImportOptions,
    csv: CSVOptions,
    warn: Callable[[str], None],
) -> Iterator[SourceRow]:
    form = options.form or ("sqlite" if is_sqlite(path) else _FORMS.get(path.suffix.lower(), "csv"))
    if form == "sqlite":
        return _sqlite_rows(path, options.query)
    if options.query:
        raise SomaError("--query needs an SQLite file or a PostgreSQL URL")
    table = SourceTable(path.stem, f"{path.name} line")
    lines = _lines(file, _codec(file, csv.encoding, warn))
    numbered = islice(enumerate(lines, 1), csv.skip, None)
    if form == "jsonl":
        return _json_lines(table, numbered)
    if form == "copy":
        return _named(
            table, (_copy_record(*one) for one in numbered if one[1].strip() != "\\."), options
        )
    if form != "csv":
        raise SomaError(f"unknown format '{form}': use csv, copy, jsonl or sqlite")
    first = next(lines, "")
    declared = DECLARED_SEPARATOR.match(first)
    rest = islice(lines if declared else chain([first], lines), csv.skip, None)
    sample = list(islice(rest, 100))
    separator = csv.separator or (declared[1] if declared else detect_separator("".join(sample)))
    found = _csv_records(chain(sample, rest), separator, 1 + bool(declared) + csv.skip)
    return _named(table._replace(separator=separator), found, options)


def _json_lines(table: SourceTable, lines: Iterable[tuple[int, str]]) -> Iterator[SourceRow]:
    """Yield the lines that are not blank. Raises CSVError if the file is one indented array."""
    filled = ((number, line) for number, line in lines if line.strip())
    for count, (number, line) in enumerate(filled):
        if not count and line.lstrip().startswith("[") and not line.rstrip().endswith("]"):
            hint = "write one object on each line, for example with `jq -c '.[]'`"
            raise CSVError(number, f"this is a JSON array, not JSON Lines: {hint}")
        yield table, number, line


def _codec(file: io.BufferedReader, encoding: str | None, warn: Callable[[str], None]) -> str:
    """Return the codec of a file, as `from_csv` would choose it, and say if that is a guess."""
    codec = codec_of(file.peek(), encoding)
    if encoding is not None or codec != "utf-8":
        return codec
    if b"\0" in file.peek().partition(b"\n")[0]:  # later zero bytes are characters of Strings
        raise TextDecodingError(NOT_TEXT, 1)
    if not file.seekable():
        return codec
    with open(file.name, encoding="latin-1", newline="") as lines:  # splits at CR too
        codec = guess_encoding(line.encode("latin-1") for line in lines)
    if codec != "utf-8":
        warn(f"{file.name} is not UTF-8, and is read as {codec}; name another with --encoding")
    return codec


def _lines(file: io.BufferedReader, codec: str) -> Iterator[str]:
    """Yield the lines of a file with their ends. Raises TextDecodingError."""
    with io.TextIOWrapper(file, codec, "surrogateescape", newline="") as lines:
        for number, line in enumerate(lines, 1):
            if not line.isascii() and (bad := _ESCAPED_BYTE.search(line)):
                reason = f"byte 0x{ord(bad[0]) & 0xFF:02X} is not valid {codec.upper()}"
                hint = "repair it, or name the encoding with --encoding"
                raise TextDecodingError(f"{reason}; {hint}", number)
            yield line


def _csv_records(lines: Iterator[str], separator: str, line: int) -> Iterator[Record]:
    """Split lines into records. The last of a chunk is read again, since it may continue."""
    held: list[str] = []
    while more := list(islice(lines, max(1000, len(held)))):
        held += more
        found: list[Record] = []
        try:
            found.extend(records("".join(held), separator, line, trims=False))
        except CSVError:
            if not found[1:] and sum(map(len, held)) > limits.IMPORT_RECORD_CHARS:
                raise
        if found:
            yield from found[:-1]
            held, line = held[found[-1].line - line :], found[-1].line
    yield from records("".join(held), separator, line, trims=False)


def _copy_record(number: int, line: str) -> Record:
    """Read a line in the text format of PostgreSQL's `COPY`."""
    cells = line.rstrip("\r\n").split("\t")
    fields = [_COPY_ESCAPE.sub(lambda m: _CONTROLS.get(m[1], m[1].strip("N")), x) for x in cells]
    return Record(number, fields, [at for at, cell in enumerate(cells) if cell != "\\N"])


def _named(
    table: SourceTable, found: Iterator[Record], options: ImportOptions
) -> Iterator[SourceRow]:
    """Yield the cells of records by their columns. An empty one is NULL unless it is quoted."""
    header = Record(1, options.header.split(",")) if options.header else next(found, None)
    if header is None:
        raise CSVError(1, "the file is empty")
    titles = _cells(header)
    given = [
        unescape_formula(x.strip(WHITE_SPACE) if type(x) is Padded else x or "") for x in titles
    ]
    inner = [type(title) is Padded for title in titles[1:-1] or titles[1:] or titles]
    table = table._replace(is_padded=all(inner) and not options.header)
    names = _distinct([name or f"column {n}" for n, name in enumerate(given, 1)], table)
    may_be_copy, is_first = table.separator == "\t" and not options.form, True
    for record in found:
        line, fields, _ = record
        if may_be_copy and any(map(_COPY_ESCAPE.search, fields)):
            hint = "pass --format copy if PostgreSQL's COPY wrote the file, or else --format csv"
            raise CSVError(line, f"a backslash may begin an escape: {hint}")
        if (
            len(fields) != len(names)
            and "".join(given[len(fields) :] + fields[len(names) :]).strip()
        ):
            problem = f"{len(fields)} fields, but the header has {len(names)}"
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
    from somart.postgres.database_checks import require_driver

    require_driver()
    from somart.core.node.database_url import DatabaseUrl
    from somart.postgres.store.connections.connection import connect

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
