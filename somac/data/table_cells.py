"""Values as the cells of CSV, SQL and JSON: how an export writes them and an import reads them."""

import json
import math
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, time, timedelta, tzinfo
from decimal import Decimal
from fractions import Fraction
from typing import Any
from uuid import UUID

from somart.core.model.stored_types import RECORD_MARK
from somart.core.std.csv.column_formats import AMBIGUOUS, ColumnFormats
from somart.core.std.csv.csv_typed_rows import cell_rewrite, cell_value
from somart.core.std.csv.csv_writer import unescape_formula
from somart.core.std.csv.workbook_cells import DateCell, FaultyCell, NumberCell, StoredCell
from somart.core.std.texts.strings import WHITE_SPACE
from somart.core.std.times.time_parser import read_time_with_format
from somart.core.storage.value_codec import encode
from somart.core.validation import declared_types as t
from somart.core.validation.mismatch import TypeMismatch, mismatch
from somart.core.values import Value, text
from somart.core.values.byte_strings import base64_of
from somart.core.values.dates import datetime_text
from somart.core.values.json_codec import keeping_digits, parse_real, to_json

from .cell_losses import losses
from .sql.catalog import JSON, Column

EXACT = "_exact"
"""The column with a value's storage encoding, where the others cannot express it, as for NaN."""
UNIX_UNITS = {"unix": 10**6, "%s": 10**6, "unix_ms": 10**3, "unix_us": 1}
"""The date formats that are numbers since 1970, with the microseconds of their unit."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_UNIX_TIME = re.compile(r"-?[0-9]{1,18}(?:\.[0-9]{1,18})?")
_ARRAY_ITEM = re.compile(r'(?:"((?>[^"\\]|\\.)*+)"|([^",{}]++))(?:,|\Z)', re.DOTALL)
_ISO_TIME = re.compile(
    r"\d{4}-\d\d-\d\d(?:[T ](?!24)\d\d:\d\d(?::\d\d(?:\.\d++)?)?"
    r"(?:Z| ?[+-]\d\d(?::?[0-5]\d){0,2})?)?"
)
_BARE_UUID = re.compile("[0-9a-fA-F]{32}")
_NOT_FINITE = ("NaN", "Infinity", "-Infinity")
_SHORT_INT = 19
_HEX = re.compile(r"\\x(?>[0-9a-f]{2})*+")


def sql_cell(value: Value) -> Any:
    """Return a value as SQLite holds and compares it."""
    if isinstance(value, int):
        return int(value) if abs(value) < 2**63 else text(value)
    if isinstance(value, float | Decimal) and not math.isnan(value):
        return float(value)
    return value if isinstance(value, bytes) else text_cell(value)


def text_cell(value: Value) -> str | None:
    """Return a value as text, or None for `()`."""
    if value is None or isinstance(value, bytes):
        return None if value is None else base64_of(value)
    string = to_json(value) if isinstance(value, list | dict) else text(value)
    return string if string.isascii() else string.encode("utf-8", "replace").decode()


def workbook_cell(value: Value) -> str | None:
    """Return a value as a workbook gives it back, in which a number has no trailing zeros."""
    cell = text_cell(value)
    return cell.rstrip("0").rstrip(".") if type(value) is Decimal and cell and "." in cell else cell


def identity(value: Value) -> str:
    """Return a string that is the same for the same values of the same types."""
    return json.dumps(json.loads(encode([value])[1]), sort_keys=True)


def load_json(source: str, make_map: Callable[[list[Any]], Value] | None = None) -> Value:
    """Parse JSON, keeping the order of keys and the digits of numbers. Raises TypeMismatch."""
    try:
        return json.loads(source, parse_float=parse_real, object_pairs_hook=make_map)
    except (ValueError, RecursionError) as error:
        raise mismatch(f"JSON ({getattr(error, 'msg', error)})", source) from None


class Padded(str):
    """A cell of CSV with spaces around it and no quotes, so the spaces may or may not be data."""

    __slots__ = ()


def _ignore(_remark: str) -> None:
    pass


@dataclass(frozen=True)
class CellReader:
    """Reads the cells of one column. Only a sheet has a `separator`, and only a table a `column`.

    `formats` knows the column by its `position`. `lose` is told what a conversion drops, and `warn`
    how an ambiguous cell is read. Without a `zone`, a time needs an offset.
    """

    separator: str = ""
    formats: ColumnFormats | None = None
    zone: tzinfo | None = None
    position: int = 0
    is_export: bool = False
    column: Column | None = None
    trims: bool = False
    is_download: Callable[[], bool] = bool
    """Says whether a leading apostrophe is a mark of `to_csv`, and not data."""
    has_json: bool = False
    date_formats: Sequence[str] = ()
    lose: Callable[[str], None] = _ignore
    warn: Callable[[str], None] = _ignore

    def converter(self, kind: t.Type) -> Callable[[Any], Value]:
        """Return `read` for one type, with shortcuts for the commonest cells."""
        read, exact, is_free = self.read, kind.base.exact, kind.exact is not None
        # One pass over the file serves all the columns that are known by then.
        cell_rewrite(kind, self.formats, self.position)
        if self.formats is not None and _is_time(kind.base):
            self.formats.date_column(self.position)

        def string(cell: Any) -> Value:
            if type(cell) is not str or cell.startswith(("'", '="')):
                return read(kind, cell)
            return cell if is_free else kind.accept(cell)

        def integer(cell: Any) -> Value:
            if type(cell) is str and len(cell) < _SHORT_INT and cell.isascii() and cell.isdigit():
                cell = int(cell)
            return cell if is_free and type(cell) is int else read(kind, cell)

        if exact in (str, int) and not self.has_json:
            return string if exact is str else integer
        return lambda cell: read(kind, cell)

    def plain(self, cell: Any) -> Any:
        """Return a cell of an export without the apostrophe that marks it as text."""
        return unescape_formula(cell) if self.separator and type(cell) is str else cell

    def read(self, kind: t.Type, cell: Any) -> Value:
        """Return the value of a cell, which is None if it is NULL. Raises TypeMismatch."""
        base = kind.base
        is_text = type(base) in (t.StringType, t.Type)
        if isinstance(cell, StoredCell):
            return self._stored(kind, cell, is_text)
        if type(cell) is Padded:
            cell = self._unpadded(cell, is_text)
        if type(cell) is str:
            if self.has_json or (self._is_declared_json and type(base) is not t.StringType):
                return self._json(kind, cell)
            if is_text:
                return self._text(kind, cell)
            return self._checked(cell, self._parse(kind, cell))
        if cell is None and self.separator and not kind.optional:
            return cell_value(kind, "")
        if type(cell) in (int, float) and _is_time(base):
            if not self._unix_unit:
                hint = "for a Unix time, pass --date-format unix, unix_ms or unix_us"
                raise mismatch(f"a {base.name} ({hint})", cell)
            return self._time(kind, repr(cell))
        if type(cell) is int and isinstance(base, t.BoolType | t.StringType):
            return kind.read(str(cell))
        if type(cell) is float and self.column and isinstance(base, t.DecimalType):
            return kind.read(repr(cell))  # SQLite has no decimals, so these are all its digits
        found = kind.accept(cell)
        return _as_written(found, cell) if self.is_export else self._checked(cell, found)

    def _stored(self, kind: t.Type, cell: StoredCell, is_text: bool) -> Value:
        is_number = isinstance(cell, NumberCell) and not _is_time(kind.base)
        if is_number or type(cell) is FaultyCell or (is_text and not self.has_json):
            return cell.read(kind)
        reader = replace(self, date_formats=()) if type(cell) is DateCell else self
        return reader.read(kind, str(cell))

    @property
    def _is_declared_json(self) -> bool:
        return self.column is not None and self.column.type == JSON and not self.column.is_array

    @property
    def _unix_unit(self) -> str:
        named = (name for name in self.date_formats if name in UNIX_UNITS)
        return next(named, self.column.unix_unit if self.column else "")

    def _checked(self, cell: Any, value: Value) -> Value:
        for loss in losses(cell, value):
            self.lose(loss)
        return value

    def _unpadded(self, cell: Padded, is_text: bool) -> str | None:
        if is_text and not self.trims:
            self.warn("the spaces around its text are kept (see --trim)")
            return str(cell)
        if is_text:
            self.warn("the spaces around its text are removed")
        return cell.strip(WHITE_SPACE) or None

    def _text(self, kind: t.Type, cell: str) -> Value:
        plain = self.plain(cell)
        unmarks = plain != cell and (self.trims or self.is_export or self.is_download())
        if plain != cell:
            fate = "removed (see --no-trim)" if unmarks else "kept (see --trim)"
            self.warn(f"a leading apostrophe is {fate}")
        if (
            type(kind.base) is t.Type
            and cell[:1] + cell[-1:] in ("{}", "[]")
            and not self.is_export
        ):
            with suppress(TypeMismatch):
                if self.separator:
                    value = self._json(kind, cell)
                    self.warn("only objects and arrays are read as JSON (see --json-column)")
                    return value
            self.warn("text in brackets is kept as a String (see --json-column)")
        return kind.accept(plain if unmarks else cell)

    def _json(self, kind: t.Type, cell: str) -> Value:
        with keeping_digits():
            parsed = load_json(cell, self._json_object)
            if parsed is None and self.column and self.column.nullable:
                self.lose("the difference between JSON's null and SQL's NULL")
            if type(parsed) is str:
                return self._checked(parsed, kind.accept(parsed))
            return CellReader(is_export=self.is_export, lose=self.lose).read(kind, parsed)

    def _json_object(self, members: list[tuple[str, Value]]) -> Value:
        if len(result := dict(members)) < len(members):
            self.lose("the repeated keys of a JSON object")
        return result

    def _parse(self, kind: t.Type, cell: str) -> Value:
        base = kind.base
        if _is_time(base) and cell:
            return self._time(kind, cell)
        if isinstance(base, t.ListType) and cell[:1] + cell[-1:] == "{}":
            items = replace(self, separator="", formats=None)
            return kind.convert([items.read(base.item, x) for x in _array_items(cell)], t.WITHIN)
        if isinstance(base, t.ListType | t.MapType | t.RecordType) and cell:
            return self._json(kind, cell)
        if isinstance(base, t.BytesType):
            is_hex = _HEX.fullmatch(cell)
            if self.column and self.column.type == "Bytes" and not self.column.is_array:
                raise mismatch("a BLOB", cell)
            return kind.accept(bytes.fromhex(cell[2:]) if is_hex else self.plain(cell))
        if base.name == "UUID" and _BARE_UUID.fullmatch(cell):
            cell = str(UUID(cell))
        if isinstance(base, t.FloatType) and cell in _NOT_FINITE and not self.separator:
            return kind.accept(float(cell))
        if self.column and (cell in ("", "null") or cell[0] == "'"):  # special only in CSV
            with suppress(TypeMismatch):
                return kind.read(cell)
            if kind.optional and cell[:1] != "'":
                self.lose(f"the difference between '{cell}' and NULL")
        rewrite = cell_rewrite(kind, self.formats, self.position)
        try:
            return cell_value(kind, cell, rewrite)
        except TypeMismatch as error:
            raise _with_option(error, "--decimal . or --decimal ,") from None

    def _time(self, kind: t.Type, cell: str) -> Value:
        plain = self.plain(cell)
        if (moment := self._moment(plain) or self._inferred_moment(plain)) is None:
            with suppress(TypeMismatch):
                return kind.read(cell) if self.column else cell_value(kind, plain)
            units = " unix, unix_ms or unix_us" if _UNIX_TIME.fullmatch(cell) else ""
            formats = " or ".join(self.date_formats) or f"ISO 8601 (or pass --date-format{units})"
            raise mismatch(f"a {kind.base.name} as {formats}", cell)
        if kind.base.name == "Date":
            if moment.time() != time() or moment.utcoffset():
                self.lose("the time of day")
            return moment.date().isoformat()
        try:
            return datetime_text(moment if moment.tzinfo else self._in_zone(moment, cell))
        except OverflowError:
            raise mismatch("a time in the years 1 to 9999", cell) from None

    def _moment(self, cell: str) -> datetime | None:
        for pattern in self.date_formats:
            with suppress(ValueError):
                if pattern not in UNIX_UNITS:
                    return read_time_with_format(cell, pattern)
        try:
            if self._unix_unit and _UNIX_TIME.fullmatch(cell):
                return self._unix_time(cell)
            if not _ISO_TIME.fullmatch(cell):
                return None
            return datetime.fromisoformat(cell.replace(" +", "+").replace(" -", "-"))
        except ValueError, OverflowError:
            return None

    def _inferred_moment(self, cell: str) -> datetime | None:
        if self.formats is None or self.date_formats or not self.separator:
            return None
        try:
            return self.formats.date_column(self.position).moment(cell)
        except TypeMismatch as error:
            raise _with_option(error, "--date-format") from None

    def _unix_time(self, cell: str) -> datetime:
        if self._unix_unit not in self.date_formats:
            self.warn(f"numbers are read as with --date-format {self._unix_unit}")
        microseconds = Fraction(cell) * UNIX_UNITS[self._unix_unit]
        if microseconds.denominator != 1:
            self.lose("fractions of a microsecond")
        return _EPOCH + timedelta(microseconds=math.floor(microseconds))

    def _in_zone(self, local: datetime, cell: str) -> datetime:
        if self.zone is None:
            raise mismatch("a time with an offset (or pass --timezone)", cell)
        moment = local.replace(tzinfo=self.zone)
        if moment.astimezone(UTC).astimezone(self.zone).replace(tzinfo=None) != local:
            self.lose(f"a time that the clocks of {self.zone} skip")
        elif moment.utcoffset() != moment.replace(fold=1).utcoffset():
            self.warn(f"a time that occurs twice in {self.zone} is read as the first")
        return moment


def _with_option(error: TypeMismatch, option: str) -> TypeMismatch:
    """Add the option that settles an ambiguous cell to its error."""
    problem = error.problems[0]
    if problem.reason is AMBIGUOUS:
        return TypeMismatch(problem._replace(wanted=f"{problem.wanted} Or pass {option}"))
    return error


def _is_time(base: t.Type) -> bool:
    return type(base) is t.FormattedType and base.name in ("Date", "DateTime")


def _as_written(value: Value, written: Value) -> Value:
    """Undo the completion of records: restore their order and marks, and drop added `()` fields."""
    if type(value) is list and type(written) is list:
        return list(map(_as_written, value, written))
    if type(value) is not dict or type(written) is not dict:
        return value
    kept = (name for name in written if name in value or name == RECORD_MARK)
    found = {name: _as_written(value.get(name, written[name]), written[name]) for name in kept}
    return found | {name: x for name, x in value.items() if name not in found and x is not None}


def _array_items(cell: str) -> list[str | None]:
    """Split one of PostgreSQL's arrays, such as `{a,"b c",NULL}`."""
    items, position = list[str | None](), 1
    while position < len(cell) - 1:
        if (found := _ARRAY_ITEM.match(cell, position, len(cell) - 1)) is None:
            raise mismatch("a JSON array, or an SQL array with one dimension", cell)
        bare, position = found[2], found.end()
        items.append(None if bare == "NULL" else bare or re.sub(r"\\(.)", r"\1", found[1]))
    return items
