"""The markup type: HTML written by the program, as distinct from Strings that look like HTML.

Markup is a variant of a type that no program can declare. Slots, links and clusters therefore carry
it like any other variant, and no client input can become markup.
"""

import re

from ..base.lazy_pattern import lazy_pattern
from ..base.pacing import paced_matches, paced_sub
from .value_types import MARKUP_TYPE, Value, Variant

TYPE = MARKUP_TYPE
SHOWS_ROW = "_row=1"
"""Begins the value of `_seen` in a form that was filled from a row."""
_EDIT_INPUT = f"<input type='hidden' name='_seen' value='{SHOWS_ROW}"
_NAME = "markup"
_HTMX = '<script src="https://unpkg.com/htmx.org@2.0.4"></script>'
_NOT_IN_XML = lazy_pattern(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")
_START_TAG, _QUOTED = re.compile(r"<\w[^<>]*+>"), re.compile(r"\"[^\"]*+\"|'[^']*+'")
_TAG = lazy_pattern(r"""<\w(?>[^<>"']++|"[^"]*+"|'[^']*+')*+>""")
_FORM_START = lazy_pattern(r"<(?i:form)[\s>]")
_ATTRIBUTE_SPACES = str.maketrans({"\t": "&#9;", "\n": "&#10;", "\r": "&#13;"})


def markup_of(html: str) -> Variant:
    """Wrap `html` as markup without escaping it. The caller must ensure that it is safe."""
    return Variant(TYPE, _NAME, (html,))


def is_markup(value: Value) -> bool:
    return type(value) is Variant and value.type_name == TYPE


def plain(value: Value) -> Value:
    """Return the HTML String of markup, and any other value unchanged."""
    return value.items[0] if is_markup(value) else value


def escaped(plain: str) -> str:
    """Escape the characters that could end text or a quoted attribute (WHATWG HTML, 13.1)."""
    # Five searches are several times faster than one `translate`.
    plain = plain.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return plain.replace('"', "&quot;").replace("'", "&#39;")


def as_xml(document: str) -> str:
    """Replace the characters that an XML parser rejects, or reads as spaces in an attribute."""

    def with_references(tag: re.Match[str]) -> str:
        return _QUOTED.sub(lambda value: value[0].translate(_ATTRIBUTE_SPACES), tag[0])

    document = paced_sub(_START_TAG, with_references, document)
    return _NOT_IN_XML.sub("\N{REPLACEMENT CHARACTER}", document)


def sum_of(a: Value, b: Value) -> Value:
    """Concatenate two values as markup, escaping Strings. Return None for any other type."""
    parts = [_html_fragment(a), _html_fragment(b)]
    return None if None in parts else markup_of("".join(map(str, parts)))


def _html_fragment(value: Value) -> str | None:
    if is_markup(value):
        return str(plain(value))
    return escaped(value) if type(value) is str else None


def as_served(page: str) -> str:
    """Return a page with what its edit forms and its htmx attributes need."""
    return _with_htmx(without_restored_edits(page))


def without_restored_edits(page: str) -> str:
    """Give `autocomplete='off'` to each form that edits a row, unless it has that attribute.

    After Back, a browser would put old input beside the new digests, and so hide a conflict.
    """
    *heads, rest = page.split(_EDIT_INPUT)
    for number, head in enumerate(heads):
        starts = [match.start() for match in paced_matches(_FORM_START, head)]
        tag = _TAG.match(head, starts[-1]) if starts else None
        if tag and "autocomplete" not in _QUOTED.sub("", tag[0]).lower():
            end = tag.start() + len("<form")
            heads[number] = f"{head[:end]} autocomplete='off'{head[end:]}"
    return _EDIT_INPUT.join([*heads, rest]) if heads else page


def _with_htmx(page: str) -> str:
    """Add the htmx script to a whole page that uses htmx attributes but does not load it."""
    whole = any(tag in page for tag in ("<html", "<!DOCTYPE", "<!doctype"))
    if not whole or "hx-" not in page or "htmx.org" in page:
        return page
    # A user's text, between tags or in the value of an attribute, must not load a script.
    if not any("hx-" in _QUOTED.sub("", tag[0]) for tag in paced_matches(_TAG, page)):
        return page
    for mark in ("</head>", "<body"):
        if mark in page:
            return page.replace(mark, _HTMX + mark, 1)
    return _HTMX + page
