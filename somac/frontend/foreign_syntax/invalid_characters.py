"""Suggestions for characters that start no Soma token but have a meaning in other languages."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import suppress

from ..text_edits import Edit
from .explanations import Untranslatable
from .expression_parser import ForeignParseError, ForeignParser
from .expression_translator import ForeignTranslator
from .tokens import Suggestion, SuggestionPart

_QUOTED = re.compile(r"'([^'\n]*)'")
_CLOSURE = re.compile(r"\|\s*(\w+)\s*\|")
_COMMENTS = "comments begin with `//`"
_REMARK = re.compile(r'(?:(?:[^"\n/]|"[^"\n]*")*?[ \t])?(--) +[^\W\d].*')
_HOLE = re.compile(r"\$\{([^{}]*)\}")
_TEMPLATE = re.compile(r"`([^`]*)`")


def suggest_symbol(text: str, position: int) -> Suggestion | None:
    """Return a suggestion for the invalid character at `position`, or None."""
    make = _SIGNS.get(text[position : position + 1])
    return make(text, position) if make else None


def suggest_comment(text: str, position: int) -> Iterator[Suggestion]:
    """Yield a suggestion if `position` is in a `-- comment`, which lexes as two minus signs."""
    start = text.rfind("\n", 0, position) + 1
    found = _REMARK.match(text, start)
    if found is not None and found.start(1) <= position:
        edit = Edit(*found.span(1), "//")
        part = SuggestionPart(edit.start, found.end(), _COMMENTS)
        yield Suggestion(edit.start, edit.end, _COMMENTS, (edit,), parts=(part,))


def _one(reason: str, instead: str) -> Callable[[str, int], Suggestion]:
    def made(text: str, position: int) -> Suggestion:
        end = position + 1
        while text[end : end + 1] == text[position]:
            end += 1
        return Suggestion(position, end, reason, (Edit(position, end, instead),))

    return made


def _quote(text: str, position: int) -> Suggestion | None:
    found = _QUOTED.match(text, position)
    if found is None:
        return None
    inner = found[1].replace("\\'", "'").replace('"', '\\"')
    reason = 'strings are written with double quotes: "…"'
    return Suggestion(position, found.end(), reason, (Edit(position, found.end(), f'"{inner}"'),))


def _template(text: str, position: int) -> Suggestion | None:
    found = _TEMPLATE.match(text, position)
    if found is None:
        return None
    reason = 'strings have double quotes and holes without a sign before them: "{name}"'
    holes = _HOLE.findall(found[1])
    if any(sign in hole for hole in holes for sign in "\"'?:"):  # not allowed in interpolations
        parts = enumerate(_HOLE.split(found[1]))
        made = [_interpolated_expression(p) if k % 2 else _quoted(p) for k, p in parts if p]
        inner = " + ".join(made)
    else:
        inner = _quoted(found[1].replace("${", "{"))
    return Suggestion(position, found.end(), reason, (Edit(position, found.end(), inner),))


def _quoted(text: str) -> str:
    return '"' + text.replace('"', '\\"').replace("\n", "\\n") + '"'


def _interpolated_expression(hole: str) -> str:
    """Translate the contents of a `${…}` to a `to_string` call."""
    hole = _QUOTED.sub(lambda found: _quoted(found[1]), hole.strip())
    with suppress(ForeignParseError, Untranslatable, LookupError):
        hole = ForeignTranslator(hole).free(ForeignParser(hole, 0).expression())
    return f"to_string({hole})"


def _decorator(text: str, position: int) -> Suggestion:
    line = text[text.rfind("\n", 0, position) + 1 : position]
    if line.strip() or re.match(
        r"@\w+\s*(?:\[|[+-]?=|\.(?!\w+\())", text[position:]
    ):  # Ruby: `@total`
        edit = Edit(position, position + 1)
        return Suggestion(position, position + 1, "names have no sign before them", (edit,))
    end = text.find("\n", position)
    end = len(text) if end < 0 else end
    reason = "there are no decorators: what holds for a handler stands in brackets behind its head"
    return Suggestion(position, position + 1, reason, (Edit(position, end),))


def _comment(text: str, position: int) -> Suggestion:
    return Suggestion(position, position + 1, _COMMENTS, (Edit(position, position + 1, "//"),))


def _bar(text: str, position: int) -> Suggestion | None:
    """Rewrite `a | b` with `||`, or the closure `|x| x + 1` with `=>`."""
    if found := _CLOSURE.match(text, position):
        edit = Edit(position, found.end(), f"{found[1]} =>")
        return Suggestion(position, found.end(), "a function without a name is `x => …`", (edit,))
    return _one("logical or is written `||`", "||")(text, position)


def _dollar(text: str, position: int) -> Suggestion:
    """Remove the sigil from `$total`, and rewrite `$item->price` with a dot."""
    edits = [Edit(position, position + 1)]
    if found := re.match(r"\$\w+(->)(?=\w)", text[position:]):
        edits.append(Edit(position + found.start(1), position + found.end(1), "."))
    return Suggestion(position, position + 1, "names have no sign before them", tuple(edits))


_SIGNS: dict[str, Callable[[str, int], Suggestion | None]] = {
    ";": _one("statements need no separator: leave it out", ""),
    "\\": _one("a line goes on in the next one without a sign", ""),
    "'": _quote,
    "`": _template,
    "@": _decorator,
    "#": _comment,
    "&": _one("logical and is written `&&`", "&&"),
    "|": _bar,
    "–": _one("minus is the sign `-` of the keyboard", "-"),
    "−": _one("minus is the sign `-` of the keyboard", "-"),
    "“": _one('strings are written with straight double quotes: "…"', '"'),
    "”": _one('strings are written with straight double quotes: "…"', '"'),
    "→": _one("an arrow is written `->`", "->"),
    "⇒": _one("a lambda's arrow is written `=>`", "=>"),
    "≤": _one("at most is written `<=`", "<="),
    "≥": _one("at least is written `>=`", ">="),
    "≠": _one("unequal is written `!=`", "!="),
    "（": _one("brackets are those of the keyboard", "("),
    "）": _one("brackets are those of the keyboard", ")"),
    "$": _dollar,
}
