"""The builtins that write a value as a page shows it (design/web-pages.md).

The compiler passes what a value cannot tell at run time: its `declared` type or that of its items,
such as `Date`, `Decimal [places(2)]` or `Map<String, Date>`, and its `currency`.
"""

import math
from datetime import date, datetime
from decimal import Decimal
from functools import cache
from typing import NamedTuple

from ...base.pacing import walked
from ...errors import type_error
from ...model.notation import NEUTRAL_NOTATION, notation_of
from ...model.stored_types import TypeName, in_words, parse_type
from ...ops import text
from ...validation.codecs import current_codecs
from ...values import Value, Variant
from ...values.file_references import is_file_value
from ...values.markup import is_markup
from ...values.number_notation import NumberNotation
from ..containers.row_queries import join
from .page_locale import language_in, translation, zone_in

_BOUNDS = {"ge": "minimum", "gt": "minimum", "le": "maximum", "lt": "maximum"}
_SIZES = (("GB", 10**9), ("MB", 10**6), ("kB", 10**3))
_UNTYPED_RECORD = "_"
"""The `declared` type of a Map whose keys are written in the program."""


class Member(NamedTuple):
    """A field of a record, or an entry of a Map."""

    label: str
    declared: str
    currency: Value
    value: Value


def display(value: Value, locale: Value = None, words: Value = None, *_: Value) -> Value:
    """Return a value of an unknown type as a page shows it."""
    return typed_display("", None, value, locale, words)


def typed_display(
    declared: str, currency: Value, value: Value, locale: Value = None, words: Value = None
) -> Value:
    """Evaluate `display`. A `locale` that is no Map names a zone, which the result then omits."""
    if type(locale) is dict:
        return shown(declared, currency, value, locale, names_zone=True)
    return shown(declared, currency, value, {"zone": locale, "words": words}, names_zone=False)


def currency_in(row: Value, field: str) -> Value:
    """Return the code that `currency(field)` names. An enum has it as its wire name."""
    code = row.get(field) if type(row) is dict else None
    if type(code) is Variant:
        variants = current_codecs().types.parts(code.type_name)
        return next(variant.wire_name for variant in variants if variant.name == code.name)
    return code


def shown(declared: str, currency: Value, value: Value, locale: Value, names_zone: bool) -> Value:
    """Return a value in the words and the notation of a locale. Raises SomaError."""
    kind = type(value)
    if kind is Decimal:
        return _decimal(_padded(value, declared), currency, locale)
    if kind is list:
        items = (shown(declared, currency, x, locale, names_zone) for x in walked(value))
        has_records = any(type(x) is dict and not is_file_value(x) for x in value)
        return join([item for item in items if item is not None], "; " if has_records else ", ")
    if kind is bool:
        return _label("Yes" if value else "No", locale)
    if kind is Variant and not is_markup(value):
        return _label(current_codecs().types.label(value.type_name, value.name), locale)
    if kind is dict:
        return value["name"] if is_file_value(value) else _entries(declared, value, locale)
    if kind is bytes:
        return size_in_words(len(value), locale)
    if kind is str and declared == "DateTime" and (local := local_time(value, locale)):
        written = notation_of(language_in(locale)).time(local)
        return f"{written} {zone_name(local)}" if names_zone else written
    if kind is str and declared == "Date":
        return _date(value, locale)
    if kind is float and math.isfinite(value) and (language := language_in(locale)):
        return notation_of(language).number(text(value))
    return value


def _entries(declared: str, record: dict[str, Value], locale: Value) -> Value:
    entries = []
    for part in walked(members(declared, record, locale)):
        content = shown(part.declared, part.currency, part.value, locale, names_zone=True)
        if content is not None:
            entries.append(join([part.label, content], ": "))
    return join(entries, ", ")


def members(declared: str, record: dict[str, Value], locale: Value) -> list[Member]:
    """Return the declared fields of a record with their labels, or the entries of a Map."""
    types, kind = current_codecs().types, parse_type(declared)
    if kind.name in types.records:
        parts = []
        for field in types.records[kind.name].fields:
            path = f"{kind.name}.{field.name}"
            currency = types.currencies.get(path)
            if code := types.currency_fields.get(path):
                currency = currency_in(record, code)
            label = _label(types.label(kind.name, field.name), locale)
            parts.append(Member(label, _told(field.declared), currency, record.get(field.name)))
        return parts
    inner = _told(kind.item)
    return [Member(_key_label(kind, key, locale), inner, None, x) for key, x in record.items()]


def _key_label(kind: TypeName, key: str, locale: Value) -> str:
    types = current_codecs().types
    if kind.name == _UNTYPED_RECORD:
        return _label(in_words(key) if key.isidentifier() else key, locale)
    if types.is_enum(kind.key.name):
        variant = types.sums[kind.key.name].by_string.get(key)
        return _label(types.label(kind.key.name, variant.name), locale) if variant else key
    return text(shown(kind.key.name, None, key, locale, names_zone=True))


@cache
def _told(kind: TypeName) -> str:
    """Return a type as the compiler passes it: that of a List's items, without a `?`."""
    while kind.name == "List":
        kind = kind.item
    return kind._replace(optional=False).text if kind.name in ("Decimal", "Map") else kind.name


def size_in_words(size: int, locale: Value) -> str:
    """Return a number of bytes in the unit that suits it, such as `1.2 MB`."""
    unit, factor = next(((name, x) for name, x in _SIZES if size >= x), ("B", 1))
    digits = f"{size / factor:.1f}".removesuffix(".0")
    return f"{notation_of(language_in(locale)).number(digits)}\N{NO-BREAK SPACE}{unit}"


def _label(label: str, locale: Value) -> str:
    return translation(label, locale) or label


@cache
def _places(declared: str) -> str | None:
    return dict(parse_type(declared).constraints).get("places")


def _padded(number: Decimal, declared: str) -> Decimal:
    if (places := _places(declared)) is None:
        return number
    padded = Decimal(f"{number:.{places}f}")
    return padded if padded == number else number  # a row may predate the constraint


def _decimal(number: Decimal, currency: Value, locale: Value) -> Value:
    notation = notation_of(language_in(locale))
    if currency is None and type(locale) is dict:
        currency = locale.get("currency")
    if currency:
        return notation.amount(f"{number:f}", text(currency).upper())
    return number if notation is NEUTRAL_NOTATION else notation.number(f"{number:f}")


def _date(day: str, locale: Value) -> str:
    try:
        return notation_of(language_in(locale)).date(date.fromisoformat(day))
    except ValueError:  # a row may predate the type
        return day


def local_time(instant: str, locale: Value) -> datetime | None:
    zone = zone_in(locale)
    try:
        return datetime.fromisoformat(instant).astimezone(zone)
    except ValueError, OverflowError:  # the zone has moved it out of the years 1 to 9999
        return None


def zone_name(local: datetime) -> str:
    """Return an abbreviation such as `CET`, or `UTC+04` for a zone that has none."""
    name = local.tzname() or ""
    return f"UTC{name}" if name.startswith(("+", "-")) else name


def localize_field(field: Value, locale: Value, *_: Value) -> Value:
    """Return the `FormField` of a number, whose texts and error are in the notation of a locale."""
    if type(field) is not dict or type(field.get("texts")) is not list:
        raise type_error("localize_field(field, locale) takes a FormField")
    if field.get("kind") != "number":
        return field
    typed_in = NumberNotation.of_sample(field.get("notation") or "")
    numbers = numbers_of(locale, field.get("currency"))
    texts = [_rewritten(text(word), typed_in, numbers) for word in field["texts"]]
    error = field.get("error")
    if error and (bound := field.get(_BOUNDS.get(field.get("code") or "", ""))):
        error = error.replace(bound, numbers.written(bound))
    return field | {
        "text": texts[-1] if texts else "",
        "texts": texts,
        "error": error,
        "notation": numbers.sample,
        "currency_sign": numbers.currency_sign or field.get("currency_sign"),
    }


def numbers_of(locale: Value, currency: str | None) -> NumberNotation:
    """Return the notation in which a locale's control for a number or an amount is filled in."""
    notation = notation_of(language_in(locale))
    sign = notation.currency_sign(currency) if currency else ""
    return notation.numbers._replace(currency_sign=sign)


def _rewritten(word: str, typed_in: NumberNotation, wanted: NumberNotation) -> str:
    is_same = (typed_in.decimal, typed_in.group) == (wanted.decimal, wanted.group)
    digits = None if is_same else typed_in.read(word)
    return word if digits is None else wanted.written(digits)
