"""Token-level suggestions for expressions. Each rule matches at the token with index `i`."""

from __future__ import annotations

import re

from ..lexer import CLOSERS, OPENERS
from ..text_edits import Edit
from .keywords import WORDS
from .tokens import ForeignTokens, Suggestion

_DIVIDED = re.compile(r" ?// ?([\w.]+(?:\([^()\n]*\))?|\([^()\n]*\))(.*)")
_UNITS = {
    **dict.fromkeys(("s", "sec", "second"), "s"),
    **dict.fromkeys(("m", "min", "minute"), "min"),
    **dict.fromkeys(("h", "hr", "hour"), "h"),
    **dict.fromkeys(("d", "day"), "d"),
    **dict.fromkeys(("ms", "millisecond"), "ms"),
}
_ASSIGNING = frozenset(["=", "+=", "-=", "*=", "/="])


def suggest_indexing(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `stock[id] = n` and `del m[k]` as calls."""
    if t.word(i) != "[" or not t.glued(i) or i not in t.partner:
        return None
    if not (t.is_name(i - 1) or t.word(i - 1) in CLOSERS):
        return None
    close = t.partner[i]
    left = t.value_start(i - 1)
    whole, key = t.source(left, i), t.source(i + 1, close)
    if not key or "," in t.words[i + 1 : close]:
        return None
    slot = t.is_slot(whole)
    if t.word(close + 1) in _ASSIGNING:
        stop = t.clause_stop(close + 2, frozenset())
        value = t.source(close + 2, stop)
        if sign := t.word(close + 1)[:-1]:
            value = f"{whole}.get({key}) {sign} {value}"
        text = (
            f"{whole}.set({key}, {value})" if slot else f"{whole} = {whole} |> with({key}, {value})"
        )
        reason = "a slot is written with `set`" if slot else "a map with another value is a new map"
        return t.suggestion(left, close + 1, reason, t.replace(left, stop, text))
    if t.word(left - 1) != "del" or ":" in t.words[i + 1 : close]:
        return None
    text = f"{whole}.delete({key})" if slot else f"{whole} = {whole} |> without({key})"
    reason = "what is in a slot goes with `delete`"
    return t.suggestion(left - 1, left, reason, t.replace(left - 1, close + 1, text))


def suggest_return(t: ForeignTokens, i: int) -> Suggestion | None:
    """Fix a `return` with no value or with several."""
    if t.word(i) != "return":
        return None
    comma = t.clause_stop(i + 1, frozenset([","]))
    if t.word(comma) == "," and comma + 1 < t.line_stop(i):
        stop = t.clause_stop(comma, frozenset([";"]))
        made = t.replace(i + 1, stop, f"[{t.source(i + 1, stop)}]")
        return t.suggestion(comma, comma + 1, "several values are one List: `[a, b]`", made)
    ends = t.word(i + 1) == "}" or (i + 1 < len(t) and t.lines[i + 1] != t.lines[i])
    if not ends:
        return None
    reason = "`return` needs a value: `return ()`"
    return t.suggestion(i, i + 1, reason, t.replace(i, i + 1, "return ()"))._replace(keeps=True)


def suggest_else_if(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `elif`, `elsif` or `elseif` as `else if`."""
    if t.word(i) not in ("elif", "elsif", "elseif") or t.word(i - 1) != "}":
        return None
    return t.suggestion(i, i + 1, WORDS["elif"].reason, t.replace(i, i + 1, "else if"))


def suggest_duration(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite a duration such as `5 minutes`, `2 days` or `30 s` as one token."""
    unit = _UNITS.get(t.word(i)) or _UNITS.get(t.word(i).removesuffix("s"))
    if unit is None or t.kind(i - 1) != "number" or t.lines[i] != t.lines[i - 1]:
        return None
    reason = "a duration is one word: `500ms`, `5s`, `10min`, `2h`, `3d`"
    return t.suggestion(i - 1, i + 1, reason, t.replace(i - 1, i + 1, t.word(i - 1) + unit))


def suggest_leading_zero(t: ForeignTokens, i: int) -> Suggestion | None:
    """Add the missing zero to `.5`."""
    if t.word(i) != "." or t.kind(i + 1) != "number" or t.kind(i - 1) != "op":
        return None
    return t.suggestion(i, i + 2, "a number begins with a digit: `0.5`", t.insert(i, "0"))


def suggest_integer_division(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `n // 2` as `idiv` where the resulting comment hides the rest of the line."""
    found = _DIVIDED.match(t.text, t.end(i))
    if found is None or (t.kind(i) == "op" and t.word(i) not in CLOSERS):
        return None
    first = t.line_start(i)
    lost = sum((w in OPENERS) - (w in CLOSERS) for w in t.words[first : i + 1]) > 0
    if not (found[2].rstrip().endswith(("{", ":")) or (lost and CLOSERS.keys() & set(found[2]))):
        return None
    begin = t.value_start(i)
    made = f"idiv({t.source(begin, i + 1)}, {found[1]})"
    reason = "`//` begins a comment: whole quotients are `idiv(a, b)`"
    return Suggestion(t.end(i), found.end(1), reason, (Edit(t.start(begin), found.end(1), made),))


VALUES = (
    suggest_else_if,
    suggest_duration,
    suggest_leading_zero,
    suggest_integer_division,
    suggest_indexing,
    suggest_return,
)
