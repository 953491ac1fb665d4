"""The builtins `format_number`, `normalize` and `collation_key`."""

import math
import unicodedata
from decimal import Decimal

from ...base.pacing import parts_before
from ...errors import invalid_value, type_error
from ...values.decimals import rounded
from ...values.string_format import excerpt
from ...values.text_folding import UNCOMBINED, sortable_words
from ...values.value_types import Value

_FORMS = ("NFC", "NFD", "NFKC", "NFKD")
_DEFAULTS = {"thousands": "", "decimal": ".", "rounding": "half_up"}


def format_number(number: Value, places: Value, options: Value = None, *_: Value) -> str:
    """Format a number with a fixed number of decimal places.

    A Float is rounded as it prints, so 2.675 gives 2.68 although its double is slightly smaller.
    """
    kind = type(number)
    if kind not in (int, float, Decimal) or (kind is float and not math.isfinite(number)):
        raise invalid_value(f"format_number expects a finite number, got {excerpt(number)}")
    chosen = _options(options)
    exact = Decimal(repr(number) if kind is float else number)
    digits = f"{rounded('format_number', exact, places, chosen['rounding']):,f}"
    return digits.translate({ord(","): chosen["thousands"], ord("."): chosen["decimal"]})


def _options(given: Value) -> dict[str, str]:
    """Read a Map of options, or a thousands separator."""
    chosen = dict(_DEFAULTS)
    for key, value in (given if type(given) is dict else {"thousands": given}).items():
        if key not in chosen:
            known = ", ".join(chosen)
            raise type_error(f"format_number: unknown option {excerpt(key)}; use {known}")
        if value is not None and type(value) is not str:
            raise invalid_value(f"format_number: {key} is a String, got {excerpt(value)}")
        chosen[key] = chosen[key] if value is None else value
    if chosen["thousands"] == chosen["decimal"]:
        raise invalid_value(
            'format_number: the separators must differ, as in { thousands: ".", decimal: "," }'
        )
    return chosen


def normalize(value: Value, form: Value = None, *_: Value) -> str:
    """Return a String in a Unicode normalization form, by default NFC."""
    if type(value) is not str:
        raise invalid_value(f"normalize expects a String, got {excerpt(value)}")
    if form is not None and form not in _FORMS:
        known = ", ".join(_FORMS)
        raise invalid_value(f"normalize: the form is one of {known}, got {excerpt(form)}")
    parts = parts_before(UNCOMBINED, value)
    return "".join([unicodedata.normalize(form or "NFC", part) for part in parts])


def collation_key(text: Value, *_: Value) -> str:
    """Return a String that sorts where people expect a name."""
    if type(text) is not str:
        raise invalid_value(f"collation_key expects a String, got {excerpt(text)}")
    return sortable_words(text)
