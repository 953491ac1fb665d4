"""Context-aware escaping for the interpolations in `markup("<p>{name}</p>")`.

The compiler wraps each interpolation in the function for its HTML context
(`somac/resolve/web/html_contexts.py`). Whatever the value, the result cannot break out of the
text or attribute that contains it.
"""

import re
from collections.abc import Callable
from urllib.parse import quote

from ...base.lazy_pattern import lazy_pattern
from ...base.pacing import in_parts, walked
from ...errors import type_error
from ...ops import text
from ...values.markup import escaped, is_markup, markup_of
from ...values.response_marker import STATUS, has_marker
from ...values.value_types import Value
from .url_encoding import url_encode

BLOCKED = "about:invalid"
"""The replacement for a URL that would run code. Browsers do not navigate to it."""

_SCHEME = lazy_pattern(r"([a-z][a-z0-9+.-]*):", re.IGNORECASE)
_SCHEMES = frozenset({"http", "https", "mailto", "tel", "sms"})
_PICTURE = lazy_pattern(r"data:image/(?:avif|gif|jpeg|png|webp)[;,]", re.IGNORECASE)
_LEADING_IGNORED = "".join(map(chr, range(0x21)))
_ENDS_IN_HOST = lazy_pattern(r"(?:https?:/*|(?:[^/?#]*:)?//+)[^/?#]*[^/?#.@-]", re.IGNORECASE)
_EMPTY_HOST = lazy_pattern(r"(?:https?:)?///", re.IGNORECASE)  # browsers take the next segment
_DOMAIN = lazy_pattern(r"[\w-]*\.[\w-]+\.\w")
_OFF = frozenset({"", "false", "0", "off", "no"})
"""The Strings that turn a Boolean attribute off. A dynamic value from a form or URL is one."""
_RESERVED = "%/?#&=:@+,;[]"
_STYLE = lazy_pattern(r"[\w .,%#+-]*")


def markup(html: str) -> Value:
    """Wrap the assembled HTML as a markup value."""
    return markup_of(html)


def trusted_html(html: Value, *_: Value) -> Value:
    """Return a String as markup, without escaping it."""
    return markup_of(text(html))


def in_text(value: Value) -> str:
    """Render a value between tags.

    Markup is inserted unchanged, the items of a List are concatenated, `()` is empty, and anything
    else is escaped.
    """
    kind = type(value)
    if kind is str:
        return escaped(value)
    if is_markup(value):
        return text(value.items[0])
    if kind is list:
        return "".join(map(in_text, walked(value)))
    if kind is dict and _is_page(value):
        return text(value["_body"])
    return in_attribute(value)


def _is_page(value: dict[str, Value]) -> bool:
    """Return whether a Map came from `html(…)`, which declares its body to be HTML."""
    return has_marker(value, STATUS) and str(value.get("_content_type")).startswith("text/html")


def in_attribute(value: Value) -> str:
    """Escape a value, even markup, for a quoted attribute, a title or a textarea."""
    return "" if value is None else escaped(text(value))


def optional_attribute(opening: str, escape: Callable[[Value], str], value: Value) -> str:
    """Return an attribute that starts with `opening`, such as ` title="`, or nothing for `()`."""
    return "" if value is None else f"{opening}{escape(value)}{opening[-1]}"


def boolean_attribute(opening: str, value: Value, is_custom: bool = False) -> str:
    """Return an attribute such as `checked` if it is on. Only a custom element reads its value."""
    if is_custom and type(value) is not bool:
        return optional_attribute(opening, in_attribute, value)
    if type(value) is str:  # `hidden="until-found"` differs from a plain `hidden`
        return "" if value.lower() in _OFF else f"{opening}{escaped(value)}{opening[-1]}"
    return f"{opening}{opening[-1]}" if value else ""


def in_address(value: Value) -> str:
    """Escape a whole URL. Unless it is relative or has a safe scheme, return `about:invalid`."""
    address = "" if value is None else text(value)
    bare = _without_ignored(address)
    scheme = _SCHEME.match(bare)
    if scheme is None or scheme[1].lower() in _SCHEMES or _PICTURE.match(bare):
        return escaped(address)
    return BLOCKED


def joined_url(start: str, *pieces: str | int) -> str:
    """Join a URL whose literal `start` does not fix its host, so that no value changes the host.

    Escaped values and literal texts alternate in `pieces`. A value at the very start is a base.
    """
    url = start
    for value, literal in zip(map(str, pieces[::2]), map(str, pieces[1::2]), strict=True):
        # In `https://cdn{n}.shop.example`, the template itself ends the host.
        is_subdomain = "//" in start and _DOMAIN.match(literal)
        if not is_subdomain and _extends_host(url, value):
            return BLOCKED
        url += value + literal
    base = start.strip() or str(pieces[0])
    if _as_parsed(url).startswith("//") and not _as_parsed(base).startswith("//"):
        return "/" + _without_ignored(url).lstrip("/\\")  # an empty segment in `/{a}/{b}`
    return BLOCKED if _EMPTY_HOST.match(_as_parsed(url)) else url


def _extends_host(url: str, value: str) -> bool:
    is_port = url.endswith(":") and value.isdecimal()
    if is_port or not value or value[0] in "/?#":
        return False
    return _ENDS_IN_HOST.fullmatch(_as_parsed(url)) is not None


def _without_ignored(url: str) -> str:
    """Remove the characters that browsers ignore in a URL."""
    return url.lstrip(_LEADING_IGNORED).replace("\t", "").replace("\n", "").replace("\r", "")


def _as_parsed(url: str) -> str:
    """Return a URL as browsers read it."""
    return _without_ignored(url).replace("\\", "/")


def after_base(value: Value) -> str:
    """Encode what follows a base, as in `{base}{path}`. If it begins with `/`, it is a path."""
    if type(value) is str and value.startswith("/"):
        return "/".join(map(in_path, walked(value.split("/"))))
    return in_path(value)


def in_path(value: Value) -> str:
    """Percent-encode all or part of a path segment, so that `/` and `..` cannot change the path.

    Browsers treat `%2E` as a dot, so for `.` and `..` the percent sign is escaped too.
    """
    if type(value) is dict:
        raise type_error("markup: a Map cannot be part of a URL's path; put it after `?` or `&`")
    step = "" if value is None else text(value)
    if step in (".", ".."):
        return "%252E" * len(step)
    return _quoted(step, "@+")


def _quoted(string: str, safe: str) -> str:
    return in_parts(lambda part: quote(part, safe, errors="replace"), string)


def in_query(value: Value) -> str:
    """Percent-encode a name or value in a URL's query, or its fragment."""
    return "" if value is None else _quoted(text(value), "")


def in_parameters(value: Value) -> str:
    """Encode what begins a parameter of a query or a fragment. A Map gives whole parameters."""
    return escaped(url_encode(value)) if type(value) is dict else in_query(value)


def encoded_value(value: Value) -> str:
    """Keep the escapes in a parameter's value that the program has encoded."""
    return "" if value is None else _quoted(text(value), "%")


def encoded_parameters(value: Value) -> str:
    """Keep the escapes and the delimiters in parameters that the program has encoded."""
    return "" if value is None else escaped(_quoted(text(value), _RESERVED))


def encoded_path(value: Value) -> str:
    """Escape like `encoded_parameters`, but keep `.` and `..` from changing the path."""
    path, *rest = re.split(r"(?=[?#])", encoded_parameters(value), maxsplit=1)
    steps = (in_path(step) if step in (".", "..") else step for step in walked(path.split("/")))
    return "/".join(steps) + "".join(rest)


def in_style(value: Value) -> str:
    """Return a `style` value if it has only words, numbers and colors, else an empty string."""
    style = "" if value is None else text(value)
    return style if _STYLE.fullmatch(style) else ""
