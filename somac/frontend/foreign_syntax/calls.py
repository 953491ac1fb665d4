"""Suggestions for foreign call syntax and lambdas with several parameters."""

from __future__ import annotations

from ..builtins import BUILTINS
from ..lexer import SECTION_WORDS
from .keywords import CALLS
from .tokens import ForeignTokens, Suggestion


def suggest_multi_param_lambda(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `let f = (x, y) => x + y` as a separate handler."""
    if t.word(i) != "let" or t.word(i + 2) != "=" or t.word(i + 3) != "(":
        return None
    close = t.partner.get(i + 3, -9)
    names = [word for word in t.words[i + 4 : close] if word != ","]
    outer = next((k for k in range(i, -1, -1) if t.word(k) == "on" and t.line_start(k) == k), None)
    if t.word(close + 1) != "=>" or len(names) == 1 or outer is None:
        return None
    stop = t.clause_stop(close + 2, frozenset())
    body = t.source(close + 2, stop)
    body = body if body.startswith("{") else f"{{ {body} }}"
    listed = ", ".join(f"{name}: Any" for name in names)
    made = f"on {t.word(i + 1)}({listed}) {body}\n{t.indentation(outer)}"
    reason = "a function of several parameters is a handler of its own"
    return t.suggestion(i + 3, close + 1, reason, t.insert(outer, made), t.drop(i, stop))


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


CALLING = (
    suggest_multi_param_lambda,
    suggest_range,
    suggest_call_parentheses,
)
