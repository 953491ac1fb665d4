"""`markup("<p>{name}</p>")`: the compiler puts one of these functions around each hole.

Which one says the place of the hole (`somac/resolve/html_contexts.py`). What they give stands there
as text, whatever the value is, and ends neither the text nor the attribute that it is in.
"""

from __future__ import annotations

import re
from urllib.parse import quote

from ..values.markup import escaped, is_markup, markup_of
from ..values.response_marker import STATUS, has_marker
from ..values.string_format import text
from ..values.value_types import Value

BLOCKED = "about:invalid"
"""What stands for an address that would run code; a browser goes nowhere with it."""

_SCHEME = re.compile(r"([a-z][a-z0-9+.-]*):", re.IGNORECASE)
_SCHEMES = frozenset({"http", "https", "mailto", "tel", "sms"})
_PICTURE = re.compile(r"data:image/(?:avif|gif|jpeg|png|webp)[;,]", re.IGNORECASE)
_IGNORED = re.compile(r"^[\x00-\x20]+|[\t\n\r]+")  # browsers read addresses without these
_STYLE = re.compile(r"[\w .,%#+-]*")


def markup(html: str) -> Value:
    """The finished text as markup."""
    return markup_of(html)


def in_text(value: Value) -> str:
    """Between tags: markup as it is, the items of a List one after the other, `()` as nothing, and
    everything else as text."""
    kind = type(value)
    if kind is str:
        return escaped(value)
    if kind is list:
        return "".join([in_text(item) for item in value])
    if is_markup(value) or (kind is dict and _is_page(value)):
        return text(value if kind is not dict else value["_body"])
    return in_attribute(value)


def _is_page(value: dict[str, Value]) -> bool:
    """Whether a Map is what `html(…)` has made: the program says that its text is markup."""
    return has_marker(value, STATUS) and str(value.get("_content_type")).startswith("text/html")


def in_attribute(value: Value) -> str:
    """In quotes, and in a title or a textarea: there markup, too, is text."""
    return "" if value is None else escaped(text(value))


def in_address(value: Value) -> str:
    """A whole address: relative, or of a scheme that runs no code; else `about:invalid`."""
    address = "" if value is None else text(value)
    bare = _IGNORED.sub("", address)
    scheme = _SCHEME.match(bare)
    if scheme is None or scheme[1].lower() in _SCHEMES or _PICTURE.match(bare):
        return escaped(address)
    return BLOCKED


def in_path(value: Value) -> str:
    """One step of an address, or a part of one: a `/` in it begins no further step, and `..` leads
    to no other page. Browsers take `%2E` for a point, so the percent sign is escaped."""
    step = "" if value is None else text(value)
    if step in (".", ".."):
        return "%252E" * len(step)
    return quote(step, safe="@+", errors="replace")


def in_query(value: Value) -> str:
    """A name or a value in the query of an address, or its fragment."""
    return "" if value is None else quote(text(value), safe="", errors="replace")


def in_style(value: Value) -> str:
    """Words, numbers and colours in a `style`; anything else is left out."""
    style = "" if value is None else text(value)
    return style if _STYLE.fullmatch(style) else ""
