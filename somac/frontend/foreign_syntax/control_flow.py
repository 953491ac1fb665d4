"""Suggestions for foreign loops, assertions and `global` declarations."""

from __future__ import annotations

import re

from ..text_edits import Edit
from .line_patterns import first_in_line
from .tokens import ForeignTokens, Suggestion

_COUNTING = re.compile(
    r"for\s*\(\s*(?:let|var|int)?\s*(\w+\s*=[^;]+);([^;]+);\s*(\w+)\s*(\+\+|--|[-+*/]=[^){]+)\)\s*"
)
_AGAIN = "a loop is `while c { … }` or `for x in xs { … }`, and `break` leaves it"


def suggest_global(t: ForeignTokens, i: int) -> Suggestion | None:
    """Remove `global x` or `nonlocal x`."""
    if t.word(i) not in ("global", "nonlocal") or not first_in_line(t, i) or not t.is_name(i + 1):
        return None
    reason = "variables belong to their handler, and what all handlers share is a slot of `memory`"
    return t.suggestion(i, i + 1, reason, t.drop(i, t.line_stop(i)))


def suggest_c_style_for(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite a loop that `range` cannot express, `for (let i = 3; i > 0; i--)`, as `while`."""
    found = _COUNTING.match(t.text, t.start(i)) if t.word(i) == "for" else None
    opener = next((k for k in range(i, t.line_stop(i)) if t.word(k) == "{"), -9)
    close = t.partner.get(opener)
    if found is None or close is None or found.end() != t.start(opener):
        return None
    start, condition, name, step = found.groups()
    sign = {"++": "+= 1", "--": "-= 1"}.get(step, step)
    head = Edit(
        t.start(i), found.end(), f"let {start}\n{t.indentation(i)}while {condition.strip()} "
    )
    return t.suggestion(i, i + 1, _AGAIN, head, t.insert(close, f"{name} {sign} "))


def suggest_do_while(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `do { … } while (c)` as `while true` with a `break`."""
    close = t.partner.get(i + 1, -9)
    if t.word(i) not in ("do", "repeat") or t.word(close + 1) not in ("while", "until"):
        return None
    stop = t.clause_stop(close + 2, frozenset())
    condition = _bare(t, close + 2, stop)
    leaves = condition if t.word(close + 1) == "until" else f"!({condition})"
    end = t.replace(close, stop, f"if {leaves} {{ break }} }}")
    return t.suggestion(i, i + 1, _AGAIN, t.replace(i, i + 1, "while true"), end)


def suggest_require(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `assert a > 1, "why"` in a handler as `require`."""
    if t.word(i) != "assert" or not first_in_line(t, i):
        return None
    comma = t.clause_stop(i + 1, frozenset([","]))
    stop = t.clause_stop(comma, frozenset()) if t.word(comma) == "," else comma
    why = t.source(comma + 1, stop) if t.word(comma) == "," else '"failed"'
    text = f"require {t.source(i + 1, comma)} else {why}"
    reason = 'a handler demands something with `require condition else "why"`'
    return t.suggestion(i, i + 1, reason, t.replace(i, stop, text))


def _bare(t: ForeignTokens, first: int, stop: int) -> str:
    """Return the text of a condition without its enclosing parentheses."""
    around = t.word(first) == "(" and t.partner.get(first) == stop - 1
    return t.source(first + around, stop - around)


FLOW = (
    suggest_global,
    suggest_do_while,
    suggest_require,
)
