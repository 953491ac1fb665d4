"""Validates a field name that a program computes for declared records, such as a sort column."""

from collections.abc import Mapping

from ...errors import invalid_value
from ...values.argument_checks import is_function
from ...values.field_names import declared_field
from ...values.string_format import excerpt, text
from ...values.value_types import Value

Rows = tuple[str, str, Mapping[str, str]]
"""The builtin that takes the name, the record type of the rows, and each field's wire name."""


def field_name(name: Value, rows: Rows) -> Value:
    """Return the declared name of a field, or a lambda unchanged. Raises SomaError otherwise."""
    if is_function(name):
        return name
    builtin, record, wire_names = rows
    if name is None and builtin == "sort_by":
        return name  # an absent parameter asks for no order
    field = declared_field(builtin, text(name), wire_names)
    if field is None:
        fields = ", ".join(wire_names.values())
        raise invalid_value(f"{builtin}: {record} has no field {excerpt(name)}; it has {fields}")
    return field


def measure_name(measure: Value, rows: Rows) -> Value:
    """Return a measure of `agg`, such as `"dueDay:sum"`, with the declared name of its field."""
    column, colon, function = text(measure).rpartition(":")
    if not colon:
        return measure  # `agg` knows "count", and rejects the rest
    return f"{field_name(column, rows)}:{function}"
