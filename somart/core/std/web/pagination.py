"""The builtins with which a table's Next and Previous continue from a row (design/web-pages.md)."""

from ...errors import type_error
from ...queries.row_positions import RowPosition, encoded_position
from ...values import Value, text
from ..containers.lists import drop


def row_position(number: Value, key: Value, values: Value, query: Value, *_: Value) -> str:
    """Return the position of a row that has `number` rows before it."""
    if (type(number), type(key), type(values), type(query)) != (int, list, list, dict):
        raise type_error("row_position expects (number, key, values, query)")
    return encoded_position(number, key, values, query)


def drop_by_position(
    rows: Value, count: Value, position: Value, fields: Value, query: Value, *_: Value
) -> Value:
    """Evaluate `drop_by_position` for a List, which has no index to continue in."""
    parsed_position(position, fields, query)  # validates the arguments
    return drop(rows, count)


def parsed_position(position: Value, fields: Value, query: Value) -> RowPosition | None:
    """Return the last arguments of `drop_by_position`, or None without a usable position."""
    if type(fields) is not list or type(query) is not dict:
        raise type_error("drop_by_position expects (rows, count, position, fields, query)")
    return RowPosition.parse(position, [*map(text, fields)], query)
