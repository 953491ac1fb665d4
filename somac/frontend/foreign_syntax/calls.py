"""Suggestions for foreign call syntax."""

from __future__ import annotations

from ..builtins import BUILTINS
from ..lexer import SECTION_WORDS
from .keywords import CALLS
from .tokens import ForeignTokens, Suggestion


def suggest_call_parentheses(t: ForeignTokens, i: int) -> Suggestion | None:
    """Add the missing parentheses to a call such as `len xs` or `typeof x`."""
    word = t.word(i)
    name = CALLS.get(word, word if word in BUILTINS else "")
    if (
        not name
        or word in SECTION_WORDS
        or not t.is_value(i + 1)
        or t.word(i + 1) in ("(", "[", "-")
        or t.glued(i + 1)
    ):
        return None
    if (
        t.word(i + 2) == "="
        or t.lines[i] != t.lines[i + 1]
        or t.word(i - 1) in (".", "|>", "let", "on")
    ):
        return None
    stop = t.value_stop(i + 1)
    reason = f"arguments stand in parentheses: `{name}(…)`"
    return t.suggestion(i, i + 1, reason, t.replace(i, stop, f"{name}({t.source(i + 1, stop)})"))


def suggest_range(t: ForeignTokens, i: int) -> Suggestion | None:
    """Add the missing lower bound to `range(3)`."""
    if t.word(i) != "range" or t.word(i + 1) != "(" or len(t.items(i + 1)) != 1:
        return None
    reason = "numbers in a row are `range(from, to)`, without the last"
    return t.suggestion(i, i + 1, reason, t.insert(i + 2, "0, "))


CALLING = (suggest_range, suggest_call_parentheses)
