"""Decides which braces of a string enclose interpolations."""

import re
from collections.abc import Iterator

from somart.core.base.lazy_pattern import lazy_pattern

Piece = str | tuple[int, int]
"""Literal text, or the positions of an interpolation's braces. An unclosed one ends at the end."""

_BRACE = lazy_pattern(r"[{}]")
_TOKEN = lazy_pattern(r'"(?>[^"\\]|\\.)*+"?|[(){}\[\]:;]', re.DOTALL)
_REGEX_SYNTAX = lazy_pattern(r"\{[0-9]+,[0-9]*\}|(?<=\\[pP])\{\^?[A-Z]\w*\}")
_EMPTY = lazy_pattern(r"\{\s*(?:\}|\Z)")
_FORMAT_SPEC = lazy_pattern(r"\{\s*[\w.]+:[<>^+0-9]*[.,<>^][0-9.,]*[a-z%]?\s*\}")


def pieces(value: str) -> Iterator[Piece]:
    """Split a string. `{{` is one brace, and so is the `}}` that closes it."""
    position = 0
    doubled: list[bool] = []  # for each literal brace that is still open
    while found := _BRACE.search(value, position):
        at, brace = found.start(), found[0]
        yield value[position:at]
        is_double = value.startswith(brace * 2, at)
        if brace == "}":
            is_double &= bool(doubled) and doubled.pop()
        elif is_double or (end := _interpolation_end(value, at)) is None:
            doubled.append(is_double)
        else:
            yield at, end
            position = end + 1
            continue
        yield brace
        position = at + 1 + is_double
    yield value[position:]


def is_regex_syntax(value: str, opening: int) -> bool:
    r"""Return whether the brace at `opening` is that of `{2,5}` or `\p{Lu}`."""
    return _REGEX_SYNTAX.match(value, opening) is not None


def _interpolation_end(value: str, opening: int) -> int | None:
    """Return the position of the closing brace, or None if this is JSON, CSS or a regex.

    No expression has a `:` or `;` outside brackets. Such text must start with a space or a quote,
    which tells it from a format specification.
    """
    if _EMPTY.match(value, opening) or is_regex_syntax(value, opening):
        return None
    first = value[opening + 1]
    may_be_text = (first.isspace() or first == '"') and not _FORMAT_SPEC.match(value, opening)
    depth = 0
    for token in _TOKEN.finditer(value, opening + 1):
        if depth <= 0 and token[0] == "}":
            return token.start()
        if depth <= 0 and token[0] in ":;" and may_be_text:
            return None
        depth += (token[0] in "({[") - (token[0] in ")}]")
    return len(value)
