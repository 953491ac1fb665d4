"""Markup as a value: HTML that the program has written, apart from texts that only look like it.

It is a variant of a type that no program can declare. So slots, links and clusters carry it like
any other, and nothing that a client sends can become one.
"""

from __future__ import annotations

from .value_types import Value, Variant

TYPE = "text/html"
_NAME = "markup"
_HTMX = '<script src="https://unpkg.com/htmx.org@2.0.4"></script>'
_ESCAPES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "'": "&#39;"})


def markup_of(html: str) -> Variant:
    """The value whose text is this HTML. Whoever calls it answers for each character."""
    return Variant(TYPE, _NAME, (html,))


def is_markup(value: Value) -> bool:
    """Whether a value is markup."""
    return type(value) is Variant and value.type_name == TYPE


def plain(value: Value) -> Value:
    """Markup as the String of its HTML, and any other value as it is."""
    return value.items[0] if is_markup(value) else value


def escaped(plain: str) -> str:
    """The text with references for what ends a text or a quoted attribute (WHATWG HTML, 13.1)."""
    return plain.translate(_ESCAPES)


def sum_of(a: Value, b: Value) -> Value:
    """`a + b` where one of them is markup and the other markup or a String; else None."""
    pieces = [_html_fragment(a), _html_fragment(b)]
    return None if None in pieces else markup_of("".join(map(str, pieces)))


def _html_fragment(value: Value) -> str | None:
    if is_markup(value):
        return str(plain(value))
    return escaped(value) if type(value) is str else None


def with_htmx(page: str) -> str:
    """Pages that use htmx attributes and do not load it get its script (builtins §12.1)."""
    whole = any(tag in page for tag in ("<html", "<!DOCTYPE", "<!doctype"))
    if not whole or "hx-" not in page or "htmx.org" in page:
        return page
    for mark in ("</head>", "<body"):
        if mark in page:
            return page.replace(mark, _HTMX + mark, 1)
    return _HTMX + page
