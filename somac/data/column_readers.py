"""Applies the options of an import to each column, and reports what happens to its values."""

from collections.abc import Callable, Sequence

from somart.core.errors import SomaError
from somart.core.model.time_zones import UnknownZone, zone_of
from somart.core.std.csv.column_formats import ColumnFormats
from somart.core.std.times.time_parser import InvalidFormat, checked_format

from .import_options import ImportOptions
from .import_sources import SourceTable
from .table_cells import UNIX_UNITS, CellReader


class LossyConversion(Exception):
    """A value would change, and the user has not accepted that for its column."""


def _require_date_format(pattern: str) -> None:
    try:
        has_year = "%y" in checked_format(pattern).lower()
    except InvalidFormat as error:
        raise SomaError(f"--date-format '{pattern}' {error}") from None
    if not has_year:
        raise SomaError(
            "--date-format needs a year, as in '%d/%m/%Y' or 'born=%d/%m/%Y',"
            " or is unix, unix_ms or unix_us"
        )


class ColumnReaders:
    """Makes the reader of each column. Raises SomaError for an invalid option."""

    def __init__(self, options: ImportOptions, warn: Callable[[str], None]) -> None:
        self._options, self._warn = options, warn
        try:
            self._zone = zone_of(options.timezone) if options.timezone else None
        except UnknownZone:
            raise SomaError("--timezone is a name such as UTC or Europe/Paris") from None
        self._formats = [given.rpartition("=")[::2] for given in options.date_formats]
        for _, pattern in self._formats:
            if pattern not in UNIX_UNITS:
                _require_date_format(pattern)

    def of(self, table: SourceTable, name: str) -> CellReader:
        """Return the reader of a column. It raises LossyConversion."""
        options, qualified = self._options, f"{table.name}.{name}"
        column = table.catalog.columns.get(name) if table.catalog else None

        def is_in(listed: Sequence[str]) -> bool:
            return not {name, qualified, "*"}.isdisjoint(listed)

        def lose(loss: str) -> None:
            if not is_in(options.accepted_losses):
                remedy = f"change the field's type, or pass --accept-loss '{qualified}'"
                raise LossyConversion(f"the column '{name}' would lose {loss}: {remedy}")
            self._warn(f"{qualified} loses {loss}")

        own_formats = [pattern for subject, pattern in self._formats if is_in([subject])]
        formats = table.formats if name in table.titles else None
        if formats is None and (decimal := options.csv.get("decimal")):
            formats = ColumnFormats(tuple, "", str(decimal))
        return CellReader(
            table.separator,
            formats,
            self._zone,
            position=table.titles.index(name) if name in table.titles else 0,
            column=column,
            trims=table.is_padded if options.trim is None else options.trim,
            is_download=table.is_download if options.trim is None else bool,
            has_json=is_in(options.json_columns),
            date_formats=own_formats or [x for subject, x in self._formats if not subject],
            lose=lose,
            warn=lambda remark: self._warn(f"{qualified}: {remark}"),
        )
