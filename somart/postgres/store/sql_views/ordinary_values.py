"""The plain SQL by which the views read ordinary values.

Only PL/pgSQL can recurse into a value or catch an error, and that costs many times more than the
parsing. These expressions recognise what needs neither, and call the functions for the rest.
"""

from psycopg.sql import Literal

from ....core.model.stored_types import StoredTypes, TypeName
from ....core.storage.value_codec import encode
from ....core.values import Variant, byte_strings, decimals
from ....core.values.scalars import Scalar
from .view_keys import SCHEMA

_LONGEST_VALUE = 100_000
"""In bytes. A longer value may have a number that `numeric` cannot hold."""

_IS_PLAIN_JSON = r"""octet_length(source) = length(value) and strpos(source, '"__') = 0
    and value not like E'%\\134\\134u%' and source not in ('nan', 'inf', '-inf')
    and value not like '%NaN%' and value not like '%Infinity%'"""
"""Whether `source` has no wrapper left (see `_unwrapped`), and nothing that `jsonb` may reject.

The first pattern finds an escaped code point.
"""

_WRAPPED_SCALARS = {
    "Decimal": Variant(decimals.TYPE, decimals.NAME, ("?",)),
    "Bytes": Variant(byte_strings.TYPE, byte_strings.NAME, ("?",)),
}

_MONTH_AND_DAY = (
    "(0[1-9]|1[0-2])-(0[1-9]|1[0-9]|2[0-8])|(0[13-9]|1[0-2])-(29|30)|(0[13578]|1[02])-31"
)
_DAY = f"[12][0-9]{{3}}-({_MONTH_AND_DAY})"
_VALID = {
    "Decimal": "-?[0-9]+([.][0-9]+)?",
    "Date": _DAY,
    "DateTime": _DAY + "T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]([.][0-9]+)?Z",
}
"""Strings whose cast cannot fail, unless they exceed `_LONGEST_CAST`."""
_LONGEST_CAST = 64


def parsed_value(row: TypeName, types: StoredTypes) -> str:
    """Return a subquery whose `item` is the value of a row of `soma.rows`, as `_json` gives it."""
    parses = row.name != "String"
    is_plain_string = "source !~ '^[[:space:]]*[[{]'" if parses else "true"
    # `offset` keeps the planner from evaluating an expression once for each of its uses.
    return f"""(select coalesce(case
            when kind = 'string' then case when {is_plain_string} then to_jsonb(source) end
            when {_IS_PLAIN_JSON} then source::jsonb
        end, {SCHEMA}._json(kind, value, {parses}))
        from (select {_source(_wrappers(row, types))} offset 0) decoded(source)
    offset 0) parsed(item)"""


def _source(wrappers: list[Variant]) -> str:
    """Return SQL for the unwrapped text of a value, which is null if decoding it may fail."""
    text = "convert_from(value, 'UTF8')"
    return rf"""case
        when (select getdatabaseencoding() <> 'UTF8') or length(value) > {_LONGEST_VALUE} then null
        when kind in ('json', 'variant', 'int', 'bool', 'float') then {_unwrapped(text, wrappers)}
        when kind = 'string' and position('\x00'::bytea in value) = 0 then {text}
    end"""


def _wrappers(row: TypeName, types: StoredTypes) -> list[Variant]:
    """Return a variant for each type in a row that is stored as a wrapped string, here "?"."""
    wrappers = []
    for name in sorted({part.name for part in types.reachable(row)}):
        if name in types.sums:
            wrappers.append(Variant(types.sums[name].stored, "?"))
        elif name in _WRAPPED_SCALARS:
            wrappers.append(_WRAPPED_SCALARS[name])
    return wrappers


def _unwrapped(source: str, wrappers: list[Variant]) -> str:
    """Return SQL that blanks out the JSON around the string in each of the wrappers.

    `{"__fields__":["1.50"],"__kind__":"tuple",…}` becomes `"1.50"` between spaces. A Map can start
    like a wrapper, but cannot end like one. Each start therefore loses a byte and each end gains
    one, so that the result has the stored length only if every start had its end.
    """
    widths = {}
    for wrapper in wrappers:
        start, end = encode(wrapper)[1].split('"?"')
        widths[start] = len(start.encode()) - 1
        widths[end] = len(end.encode()) + 1
    for text, width in widths.items():
        source = f"replace({source}, {Literal(text).as_string()}, repeat(' ', {width}))"
    return source


def cast_string(string: str, scalar: Scalar, otherwise: str) -> str:
    """Return the cast of a string to a Decimal or a time, or `otherwise` if it may fail."""
    return f"""case when ({string} !~ '^{_VALID[scalar.name]}$'
        or octet_length({string}) > {_LONGEST_CAST})
        then {otherwise} else {string}::{scalar.sql_type} end"""
