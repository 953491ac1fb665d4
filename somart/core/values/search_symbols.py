"""The symbols of a `text_search`, which no index has, and which a row's text must contain.

    "C++ 100% done! 🎉"   →   patterns for "c++", "100%" and "🎉"

Beside a word, punctuation means nothing. Nothing here is stored, so these rules can change.
"""

import re
from collections.abc import Iterator
from enum import Enum, auto
from itertools import groupby
from unicodedata import ucd_3_2_0 as unicode

from ..base.lazy_pattern import lazy_pattern
from .text_folding import folded_with_symbols, folded_words, is_unspaced

_SIGNS = "#%@\u2030\u066a"
"""Punctuation by their category, but part of what people look for."""
_NEWER_PICTURE = lazy_pattern("[\u20a0-\u2bff\U0001f000-\U0001faff]")
_LEADING_DOT = lazy_pattern(r"(?:^| )(\.[^\W\d_]+)")
"""The dot of `.NET` and `.env`, which ends no sentence."""


class _Kind(Enum):
    WORD = auto()
    SIGN = auto()
    """It belongs to the word that it touches, as in `C++` and `$5`."""
    PICTURE = auto()
    """It may be anywhere in a row, as an emoji may."""
    OTHER = auto()


def _kind(character: str) -> _Kind:
    if words := folded_words(character):
        # In a script without spaces, their absence binds nothing to a word.
        return _Kind.OTHER if is_unspaced(words[0]) else _Kind.WORD
    category = unicode.category(character)
    if category in ("Sm", "Sc") or character in _SIGNS:
        return _Kind.SIGN
    is_picture = category == "So" or (category == "Cn" and _NEWER_PICTURE.match(character))
    return _Kind.PICTURE if is_picture else _Kind.OTHER


def symbol_patterns(query: str, has_words: bool) -> list[re.Pattern[str]]:
    """Return what the result of `folded_with_symbols` must contain for a row that matches."""
    text = folded_with_symbols(query)
    runs = [(kind, "".join(run)) for kind, run in groupby(text, _kind)]
    if has_words or any(kind is _Kind.PICTURE for kind, _ in runs):
        patterns = [*_symbols(runs), *map(re.escape, _LEADING_DOT.findall(text))]
    else:  # there is nothing else to look for in `?` or `->`
        patterns = [*map(re.escape, text.split())]
    return [*map(re.compile, patterns)]


def _symbols(runs: list[tuple[_Kind, str]]) -> Iterator[str]:
    words = ["", *(text if kind is _Kind.WORD else "" for kind, text in runs), ""]
    for before, (kind, text), after in zip(words, runs, words[2:], strict=False):
        if kind is _Kind.PICTURE:
            yield re.escape(text)
        elif kind is _Kind.SIGN:
            yield _sign_between(before, text, after)


def _sign_between(before: str, sign: str, after: str) -> str:
    """Return the pattern for a sign with the words that it touches, which may be empty."""
    # `100%` also finds `100 %`, and `a+b` finds `a + b`. But `C#` does not find `Plan C #1`.
    is_spaceable = (before and after) or before[-1:].isdigit() or after[:1].isdigit()
    gap = " ?" if is_spaceable else ""
    start = rf"(?<![^\W_]){re.escape(before)}{gap}" if before else ""
    end = gap + re.escape(after) if after else ""
    return start + re.escape(sign) + end
