"""The table of scalar types, which the compiler and the runtime both read.

`tests/runtime/values/test_scalars.py` runs the samples of every entry through every consumer.
"""

from binascii import a2b_base64
from collections.abc import Callable
from datetime import date, datetime
from decimal import Decimal
from typing import Literal, NamedTuple, get_args
from uuid import UUID

from .dates import parse_date, parse_datetime, parse_uuid
from .value_types import Value


class StringFormat(NamedTuple):
    """The format of a type whose values are Strings in a canonical form."""

    canonical: Callable[[str], str | None]
    """Returns the canonical form of a valid string, and None for any other."""
    json_schema: str
    example: str = ""


class Scalar(NamedTuple):
    """A built-in type without parts."""

    name: str
    representation: type
    """The class of its values at run time. It selects the codec and the sort order."""
    python_type: type
    """The class that Python handlers and generated clients use."""
    sql_type: str
    samples: tuple[Value, ...]
    """Valid values, in the order in which a search tries them."""
    from_json_string: Callable[[str], object] | None = None
    """Returns the `python_type` for a value that JSON carries as a string."""
    format: StringFormat | None = None
    is_number: bool = False
    """Whether it has arithmetic and bounds, and accepts an Int."""
    is_ordered: bool = True
    """Whether `<` applies. Every scalar can be a sort key."""


_FRACTIONS = ("1.0", "0.5", "0.0", "-1.0")
_DAYS = ("2040-01-31", "2040-02-01", "2020-02-29")
_UUIDS = (  # the first results of `uuid()` in a search
    "6b86b273-ff34-4fce-819d-000000000001",
    "d4735e3a-265e-416e-8ee0-000000000002",
    "4e074085-62be-4db8-8b60-000000000003",
)

INT = Scalar("Int", int, int, "numeric", (1, 2, 0, -1), is_number=True)
FLOAT = Scalar(
    "Float", float, float, "double precision", (*map(float, _FRACTIONS),), is_number=True
)
DECIMAL = Scalar(
    "Decimal", Decimal, Decimal, "numeric", (*map(Decimal, _FRACTIONS),), Decimal, is_number=True
)
STRING = Scalar("String", str, str, "text", ("x", "y"))

SCALARS = {
    scalar.name: scalar
    for scalar in (
        INT,
        FLOAT,
        DECIMAL,
        STRING,
        Scalar("Bool", bool, bool, "boolean", (True, False), is_ordered=False),
        Scalar("Bytes", bytes, bytes, "bytea", (b"x", b"y"), a2b_base64),
        # Text, because a reference to a row is joined with that row's `key` column.
        Scalar("UUID", str, UUID, "text", _UUIDS, UUID, StringFormat(parse_uuid, "uuid")),
        Scalar(
            "Date",
            str,
            date,
            "date",
            _DAYS,
            date.fromisoformat,
            StringFormat(parse_date, "date", "2028-02-29"),
        ),
        Scalar(
            "DateTime",
            str,
            datetime,
            "timestamp with time zone",
            tuple(f"{day}T12:00:00.000Z" for day in _DAYS),
            datetime.fromisoformat,
            StringFormat(parse_datetime, "date-time", "2028-02-29T09:30:00Z"),
        ),
    )
}
SPELLINGS = {**SCALARS, "BigInt": INT}
"""The scalars by each name that a program can write."""

FORMATS = {name: scalar.format for name, scalar in SCALARS.items() if scalar.format}
Primitive = Literal["Int", "Float", "Decimal", "String", "Bool", "Bytes"]
PRIMITIVES: tuple[Primitive, ...] = get_args(Primitive)
"""The scalars that have a representation of their own."""
NUMBERS = tuple(name for name, scalar in SCALARS.items() if scalar.is_number)
JSON_NATIVE = tuple(name for name, scalar in SPELLINGS.items() if not scalar.from_json_string)
"""The names of the scalars that JSON has too. Every release has reserved them."""
