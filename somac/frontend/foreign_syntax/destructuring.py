"""Suggestions for destructuring and chained assignment."""

from __future__ import annotations

from ..text_edits import Edit
from .keywords import BINDERS
from .line_patterns import first_in_line
from .tokens import ForeignTokens, Suggestion

_ONE = "a variable takes one value: `let x = …`, then `let y = …`"


def suggest_destructuring(t: ForeignTokens, i: int) -> Suggestion | None:
    """Split `x, y = 1, 2`, `let [a, b] = xs` or `const {a, b} = m` into single assignments."""
    if not first_in_line(t, i) or t.word(i) == "}":
        return None
    declares = t.word(i) in BINDERS or t.word(i) == "let"
    first = i + declares
    opener = t.word(first) if t.word(first) in ("(", "[", "{") else ""
    assign = t.partner.get(first, len(t)) + 1 if opener else first
    while not opener and t.is_name(assign) and t.word(assign + 1) == ",":
        assign += 2 + (t.word(assign + 2) == "*")
    assign += not opener
    if t.word(assign) != "=" or assign == first + 1:
        return None
    inner = t.words[first + 1 : assign - 1] if opener else t.words[first:assign]
    names = [word for word in inner if word not in (",", "..", "...", "*")]
    sources = names
    if opener == "{":  # `{k: v, n = 1} = m`
        items = t.items(first)
        sources = [t.source(a, b).partition(":")[0].replace("=", "??", 1) for a, b in items]
        names = [t.word(a + 2 * (t.word(a + 1) == ":")) for a, _ in items]
    if not names or not all(name.isidentifier() for name in names):
        return None
    stop = t.clause_stop(assign + 1, frozenset())
    begin = assign + 1
    if t.word(begin) == "(" and t.partner.get(begin) == stop - 1 and len(t.items(begin)) > 1:
        begin, stop = begin + 1, stop - 1  # `(2, 3)`
    parts = _parts(t, begin, stop)
    whole = t.source(begin, stop)
    lines = []
    if len(parts) == len(names) > 1 and not set(names) & set(t.words[begin:stop]):
        values = parts
    else:
        simple = stop == begin + 1 and whole not in names
        held = whole if simple else "both" if len(names) == 2 else "all_of_them"
        lines = [] if simple else [f"let {held} = {f'[{whole}]' if len(parts) > 1 else whole}"]
        fields = opener == "{"
        values = [f"{held}.{n}" if fields else f"{held}[{k}]" for k, n in enumerate(sources)]
        if inner[-2:-1] in (["..."], ["*"]) and not fields:  # `[first, ...rest]`
            values[-1] = f"drop({held}, {len(names) - 1})"
    for name, value in zip(names, values, strict=True):
        known = not declares and _bound(t, name, i)
        lines.append(f"{'' if known else 'let '}{name} = {value}")
    text = f"\n{t.indentation(i)}".join(lines)
    return t.suggestion(first, assign + 1, _ONE, t.replace(i, stop + (begin > assign + 1), text))


def suggest_chained_assignment(t: ForeignTokens, i: int) -> Suggestion | None:
    """Split `let x = y = 3`, or add the missing initializer to `let x`."""
    if t.word(i) != "let" or not t.is_name(i + 1):
        return None
    if t.word(i + 2) != "=" and t.lines[i + 2 : i + 3] != [t.lines[i]]:
        put = Edit(t.end(i + 1), t.end(i + 1), " = ()")
        return t.suggestion(i, i + 2, "a variable begins with a value: `let x = …`", put)
    if t.word(i + 2) == t.word(i + 4) == "=" and t.is_name(i + 3):
        inner = f"let {t.word(i + 3)} = "
        stop = t.clause_stop(i + 5, frozenset())
        text = f"{inner}{t.source(i + 5, stop)}\n{t.indentation(i)}let {t.word(i + 1)} = "
        return t.suggestion(i, i + 5, _ONE, t.replace(i, stop, text + t.word(i + 3)))
    return None


def _parts(t: ForeignTokens, first: int, stop: int) -> list[str]:
    """Split a token range at its top-level commas."""
    found = []
    while first < stop:
        last = t.clause_stop(first, frozenset([","]))
        found.append(t.source(first, last))
        first = last + 1
    return found


def _bound(t: ForeignTokens, name: str, before: int) -> bool:
    """Return whether a variable or parameter of this name is declared before a token."""
    return any(
        t.word(k) == name and (t.word(k - 1) == "let" or t.word(k + 1) == ":")
        for k in range(before)
    )


UNPACKING = (suggest_destructuring, suggest_chained_assignment)
