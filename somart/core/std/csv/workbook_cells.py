"""The cells of a workbook, as the fields of records (design/bulk.md).

Ordinary text is a `str`, and is read like a field of CSV. Any other cell is a `StoredCell`, whose
notation is never inferred.
"""

from datetime import datetime

from ...validation.declared_types import DecimalType, FloatType, Type, is_string
from ...validation.form_file_messages import LOST_DIGITS
from ...validation.mismatch import TypeMismatch
from ...values.string_format import excerpt
from ...values.value_types import Value
from .column_formats import Doubt

DIGITS = 15
"""The significant digits that spreadsheets keep."""
ALL_DIGITS_FORMAT = r"General;\-General"
"""Marks a Float that needs more digits. It looks like the default format."""
WRITTEN_AT = datetime(2000, 1, 1)
"""When Soma's workbooks say they were saved, so that the same rows give the same bytes."""
UTC_FORMAT = 'yyyy-mm-dd hh:mm:ss "UTC"'
"""Marks a time as an instant, since a cell has no zone."""


class StoredCell(str):
    """A cell with a type. As a string, it is what a String field gets."""

    __slots__ = ()

    def value(self) -> Value:
        """Return its value where no type is declared. Raises TypeMismatch."""
        return str(self)

    def read(self, kind: Type) -> Value:
        """Return its value for a field that is no date or time. Raises TypeMismatch."""
        if type(kind.base) is Type:
            return kind.accept(self.value())
        return kind.accept(str(self)) if is_string(kind) else kind.read(str(self))


class LiteralText(StoredCell):
    """Text with spaces or apostrophes that are data, or an empty String."""

    __slots__ = ()


class DateCell(StoredCell):
    """A date or a time in ISO 8601."""

    __slots__ = ()


class BoolCell(StoredCell):
    __slots__ = ()

    def value(self) -> Value:
        return self == "true"


class NumberCell(StoredCell):
    __slots__ = ()

    def value(self) -> Value:
        return int(self) if self.lstrip("-").isdigit() else float(self)


class PaddedNumber(NumberCell):
    """A whole number with the leading zeros of its format, such as a postcode."""

    __slots__ = ("digits",)
    digits: str
    """The stored number."""

    def value(self) -> Value:
        return str(self)

    def read(self, kind: Type) -> Value:
        if is_string(kind) or type(kind.base) is Type:
            return super().read(kind)
        return kind.read(self.digits)


class RoundedNumber(NumberCell):
    """A number whose last whole digits are lost, so that it is no key."""

    __slots__ = ()

    def read(self, kind: Type) -> Value:
        if isinstance(kind.base, FloatType | DecimalType) or type(kind.base) is Type:
            return super().read(kind)
        raise TypeMismatch(Doubt(LOST_DIGITS, excerpt(str(self)), ()))


class FaultyCell(StoredCell):
    """A cell without a value, which is an error only if it is read. Its text says why."""

    __slots__ = ()

    def value(self) -> Value:
        raise TypeMismatch(Doubt(str(self), "", ()))

    def read(self, kind: Type) -> Value:
        return self.value()
