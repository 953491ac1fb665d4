"""The builtin `display_cell`, which draws a value for a table or a record (design/web-pages.md)."""

from collections.abc import Iterable
from datetime import datetime
from decimal import Decimal

from ...base.pacing import walked
from ...model.notation import Notation, notation_of
from ...ops import text
from ...txn.outcomes.shown_files import FILE_PARAMETER, image_type, offer_file
from ...values import Value
from ...values.file_references import content_of, is_file_value, size_of
from ...values.markup import escaped, is_markup, markup_of, plain
from ..texts.url_encoding import url_encode
from .display import Member, local_time, members, shown, size_in_words, zone_name
from .page_locale import language_in

_DEEPEST = 4
"""Values that are nested more deeply are written as text."""


def display_cell(value: Value, locale: Value, *_: Value) -> Value:
    """Return a value of an unknown type as the content of a table's cell."""
    return typed_display_cell("", None, value, locale)


def typed_display_cell(
    declared: str, currency: Value, value: Value, locale: Value, depth: int = 0
) -> Value:
    """Evaluate `display_cell`."""
    kind = type(value)
    if kind is int or (kind is str and not declared):
        return value
    if kind is str and declared == "DateTime" and (local := local_time(value, locale)):
        return _time_element(local, notation_of(language_in(locale)))
    if kind is dict and is_file_value(value):
        return _file(value, locale)
    if kind is dict and depth < _DEEPEST:
        return _pairs(members(declared, value, locale), locale, depth + 1)
    if kind is list and depth < _DEEPEST and any(type(item) in (dict, list) for item in value):
        return _items(declared, currency, value, locale, depth + 1)
    content = shown(declared, currency, value, locale, names_zone=True)
    if kind in (Decimal, float) and type(content) is str:
        return markup_of(f"<bdi class='ui-number'>{escaped(content)}</bdi>")
    return content


def _time_element(local: datetime, notation: Notation) -> Value:
    """The script compares the offset with that of the browser, and hides the viewer's own zone."""
    instant, written = local.isoformat(timespec="seconds"), escaped(notation.time(local))
    return markup_of(f"<time datetime='{instant}'>{written}<abbr> {zone_name(local)}</abbr></time>")


def _file(file: Value, locale: Value) -> Value:
    """Return an image or a link. Without a page's view as the locale, there is no address."""
    is_on_page = type(locale) is dict and "path" in locale and type(locale.get("query")) is dict
    digest = offer_file(file) if is_on_page else None
    if digest is None:
        return file["name"]
    query = url_encode({**locale["query"], FILE_PARAMETER: digest})
    # A browser reads `//host` and `/\host` as the address of another site.
    path = "/" + text(locale["path"]).replace("\\", "%5C").lstrip("/")
    address, name = escaped(f"{path}?{query}"), escaped(file["name"] or "…")
    if image_type(file):
        image = f"<img src='{address}' alt='{name}' title='{name}' loading='lazy'>"
        return markup_of(f"<a class='ui-image' href='{address}'>{image}</a>")
    size = escaped(size_in_words(size_of(content_of(file)), locale))
    link = f"<a href='{address}' download='{name}'>{name}</a>"
    return markup_of(f"<span class='ui-file'>{link} <small>{size}</small></span>")


def _pairs(parts: list[Member], locale: Value, depth: int) -> Value:
    pairs = [
        f"<dt>{escaped(part.label)}</dt><dd>{_drawn(part, locale, depth)}</dd>"
        for part in walked(parts)
    ]
    return markup_of(f"<dl>{''.join(pairs)}</dl>") if pairs else None


def _items(declared: str, currency: Value, items: list[Value], locale: Value, depth: int) -> Value:
    """Return a table for records that have the same fields, and otherwise a list."""
    are_records = all(type(item) is dict and not is_file_value(item) for item in items)
    rows = [members(declared, item, locale) for item in walked(items)] if are_records else []
    headings = {tuple(part.label for part in row) for row in rows}
    if len(headings) == 1 and rows[0]:
        return _table(rows, locale, depth)
    parts = (Member("", declared, currency, item) for item in walked(items) if item is not None)
    listed = "".join(f"<li>{_drawn(part, locale, depth)}</li>" for part in parts)
    return markup_of(f"<ul class='ui-items'>{listed}</ul>")


def _table(rows: list[list[Member]], locale: Value, depth: int) -> Value:
    styles = [_alignment(column) for column in zip(*rows, strict=True)]
    head = "".join(
        f"<th scope='col'{style}>{escaped(part.label)}</th>"
        for style, part in zip(styles, rows[0], strict=True)
    )
    body = []
    for row in walked(rows):
        cells = zip(styles, row, strict=True)
        drawn = "".join(f"<td{style}>{_drawn(part, locale, depth)}</td>" for style, part in cells)
        body.append(f"<tr>{drawn}</tr>")
    table = f"<table><thead><tr>{head}</tr></thead><tbody>{''.join(body)}</tbody></table>"
    return markup_of(f"<div class='ui-nested'>{table}</div>")


def _alignment(column: Iterable[Member]) -> str:
    has_number = any(type(part.value) in (int, float, Decimal) for part in column)
    return " class='ui-number'" if has_number else ""


def _drawn(part: Member, locale: Value, depth: int) -> str:
    content = typed_display_cell(part.declared, part.currency, part.value, locale, depth)
    if is_markup(content):
        return str(plain(content))
    return "" if content is None else escaped(text(content))
