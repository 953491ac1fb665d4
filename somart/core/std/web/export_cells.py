"""The builtin `export_cell`, which gives a table's cell as data (design/web-pages.md)."""

import re
from datetime import datetime
from decimal import Decimal
lazy from html import unescape

from ...ops import text
from ...values import Value
from ...values.markup import is_markup
from .display import typed_display
from .page_locale import zone_in

_TAG = re.compile(r"<[^<>]*>")
"""Markup has escaped each `<` and `>` of its text and of its interpolated attributes."""
_BREAK = re.compile(r"(?i)(?:</?(?:br|p|div|li|ul|ol|tr|td|th|dt|dd)\b[^<>]*>)+")


def export_cell(value: Value, locale: Value, *_: Value) -> Value:
    """Return a value of an unknown type as a cell of a spreadsheet."""
    return typed_export_cell("", None, value, locale)


def typed_export_cell(declared: str, _currency: Value, value: Value, locale: Value) -> Value:
    """Evaluate `export_cell`. An amount has no sign of its currency, so that it is a number."""
    kind = type(value)
    if kind is str:
        return _local_time(value, locale) if declared == "DateTime" else value
    if value is None or kind in (int, float):
        return value
    shown = typed_display(declared, None, value, {} if kind is Decimal else locale)
    if not is_markup(shown):
        return shown
    return unescape(_TAG.sub("", _BREAK.sub(" ", text(shown)))).strip()


def _local_time(instant: str, locale: Value) -> str:
    try:
        local = datetime.fromisoformat(instant).astimezone(zone_in(locale))
    except ValueError, OverflowError:  # the zone has moved it out of the years 1 to 9999
        return instant
    return local.replace(tzinfo=None).isoformat(" ", "seconds")
