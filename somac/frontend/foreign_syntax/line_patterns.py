"""Line-level suggestions for foreign function headers, variable declarations and blocks."""

from __future__ import annotations

from ..text_edits import Edit
from .keywords import ADORNMENTS, BINDERS, CELLS, FUNCTIONS, PRINTERS, TYPES
from .tokens import ForeignTokens, Suggestion

_HEADS = frozenset(
    ["if", "else", "for", "while", "elif", "match", "on", "cell", "try", *FUNCTIONS, *CELLS]
)
_SECTIONS = frozenset(["memory", "state", "scale", "face", "rules", "every", "after", "variants"])


def first_in_line(t: ForeignTokens, i: int) -> bool:
    return t.line_start(i) == i or t.word(i - 1) in ("{", "}")


def suggest_block(t: ForeignTokens, i: int) -> Suggestion | None:
    """Add braces to an indented block after `if a:` or `if a`, or to `if (a) return b`."""
    stop = t.line_stop(i)
    section = t.word(i) in _SECTIONS and (t.word(stop - 1) == ":" or t.word(i + 2) == "{")
    if not (section or t.word(i) in _HEADS) or not first_in_line(t, i):
        return None
    if "{" in t.words[i:stop]:
        mark = t.words.index("{", i) - 1
        if t.word(mark) not in (":", "->", "="):
            return None
        reason = "nothing stands between a head and the brace of its block"
        return t.suggestion(mark, mark + 1, reason, t.drop(mark, mark + 1))
    edits = braces(t, i, stop)
    reason = "a block stands in braces, not behind a colon or in an indentation"
    if edits and t.word(i) == "elif":
        edits = (t.replace(i, i + 1, "else if"), *edits)
    return t.suggestion(i, i + 1, reason, *edits) if edits else None


def braces(t: ForeignTokens, i: int, stop: int) -> tuple[Edit, ...]:
    """Return edits that put braces around a line's indented block or the text after its colon."""
    colon = next((k for k in range(i, stop) if t.word(k) == ":" and _ends_head(t, i, k)), None)
    if colon is not None and colon < stop - 1:
        others = [k for k in range(colon, stop - 1) if t.words[k : k + 2] == ["else", ":"]]
        middle = [t.replace(k, k + 2, "} else {") for k in others]
        behind = Edit(t.end(stop - 1), t.end(stop - 1), " }")
        return (t.replace(colon, colon + 1, " {"), *middle, behind)
    if colon is None and t.word(i + 1) == "(" and t.word(i) in ("if", "while"):
        close = t.partner.get(i + 1, stop)
        if close < stop - 1 and t.word(close + 1) not in ("then", "do"):
            end = t.end(stop - 1)
            others = [k for k in range(close, stop) if t.word(k) == "else"]
            middle = [t.replace(k, k + 1, "} else {") for k in others]
            return (t.insert(close + 1, "{ "), *middle, Edit(end, end, " }"))
    outer, last = len(t.indentation(i)), stop
    while last < len(t) and len(t.indentation(last)) > outer:
        last = t.line_stop(last)
    if last == stop:
        return ()
    end = t.end(last - 1)
    head = (
        t.replace(colon, colon + 1, " {") if colon else Edit(t.end(stop - 1), t.end(stop - 1), " {")
    )
    if t.word(last) in ("end", "done", "fi") and t.line_start(last) == last:
        return (head, t.replace(last, last + 1, "}"))
    return (head, Edit(end, end, f"\n{t.indentation(i)}}}"))


def _ends_head(t: ForeignTokens, i: int, colon: int) -> bool:
    """Return whether a colon ends the line's header, rather than being inside brackets."""
    return not any(i <= t.partner.get(k, -1) < colon < k for k in range(colon, t.line_stop(colon)))


def suggest_handler(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `def add(a, b):`, `function add(a, b) {` or `int add(int a) {` as a handler."""
    name = i if _is_method(t, i) else i + 1
    close = t.partner.get(name + 1)
    if not t.is_name(name) or t.word(name + 1) != "(" or close is None:
        return None
    typed = t.word(i) in TYPES and t.word(close + 1) == "{"  # `int add(int a) {`
    strange = t.word(close + 1) in ("=>", "=") or t.word(close + 3) in ("{", "=>")
    known = t.word(i) == "on" and strange and t.word(close + 1) != "->"
    if not (t.word(i) in FUNCTIONS or typed or known or name == i):
        return None
    first = i
    while first > 0 and t.word(first - 1) in ADORNMENTS:
        first -= 1
    listed = ", ".join(filter(None, (_param(t, a, b) for a, b in t.items(name + 1))))
    head = t.replace(first, close + 1, f"on {t.word(name)}({listed})")
    stop = t.line_stop(close)
    body = () if "{" in t.words[close:stop] else braces(t, close, stop)
    arrow = close + 3 if t.word(close + 1) == ":" else close + 1
    if t.word(arrow) in ("=>", "="):  # `fun f() = a * b`
        last = t.clause_stop(arrow + 1, frozenset())
        body = (t.replace(arrow, arrow + 1, " {"), Edit(t.end(last - 1), t.end(last - 1), " }"))
    result = _result(t, close, stop)
    reason = "what a cell can do is a handler: `on name(parameter: Type) { … }`"
    return t.suggestion(first, i + 1, reason, head, *result, *body)


def _is_method(t: ForeignTokens, i: int) -> bool:
    """Return whether a method such as `run(a) { … }` starts here, directly in a cell or class."""
    close, first = t.partner.get(i + 1, -9), i
    while t.word(first - 1) in ADORNMENTS:
        first -= 1
    begins = t.line_start(first) == first or t.word(first - 1) in ("{", "}")
    if t.word(i) in _HEADS or t.word(i + 1) != "(" or not begins:
        return False
    around = max((o for o, c in t.partner.items() if o < i < c), default=-9)
    return t.word(close + 1) == "{" and t.word(around - 2) in CELLS | {"cell"}


def _result(t: ForeignTokens, close: int, stop: int) -> tuple[Edit, ...]:
    """Return the edits that translate a result type such as `): number {` or `-> int:`."""
    place = close + 1
    if t.word(place) in (":", "->") and t.is_name(place + 1) and place + 1 < stop:
        return (t.replace(place, place + 2, f" -> {_type(t.word(place + 1))}"),)
    if t.is_name(place) and t.word(place + 1) == "{":  # `func add(a int) int {`
        return (t.replace(place, place + 1, f"-> {_type(t.word(place))}"),)
    return ()


def _type(word: str) -> str:
    return TYPES.get(word, word)


def _param(t: ForeignTokens, first: int, stop: int) -> str:
    """Translate a parameter. A missing type is guessed from the default, or else is `Any`."""
    words = t.words[first:stop]
    if not words or words[0] in ("self", "this"):
        return ""
    assign = words.index("=") if "=" in words else len(words)
    default = f" = {t.source(first + assign + 1, stop)}" if assign < len(words) else ""
    if ":" in words:
        kind = "".join(words[words.index(":") + 1 : words.index(":") + 2]) or "Any"
        return f"{words[0]}: {_type(kind)}{default}"
    if assign == 2:
        types = (
            (words[0], words[1]) if words[0] in TYPES or words[0][:1].isupper() else words[1::-1]
        )
        return f"{types[1]}: {_type(types[0])}{default}"
    kind = "Any"
    if default:
        token = t.tokens[first + assign + 1]
        kind = {"string": "String", "number": "Int"}.get(token.kind, "Any")
    return f"{words[0]}: {kind}{default}"


def suggest_let(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `const x = 1`, `let x: Int = 1`, `int x = 1`, `x: int = 1` or `x := 1`."""
    word, reason = t.word(i), "a variable is `let x = …`, without a type"
    if (word in BINDERS or word in TYPES) and t.is_name(i + 1) and t.word(i + 2) in ("=", ":"):
        edits = [t.replace(i, i + 1, "let")]
        if t.word(i + 2) == ":":
            edits.append(t.replace(i + 2, _assignment(t, i), " ="))
        return t.suggestion(i, i + 1, reason, *edits)
    if word in BINDERS and t.is_name(i + 1) and t.is_name(i + 2) and t.word(i + 3) == "=":
        name = t.word(i + 2 if t.word(i + 1) in TYPES else i + 1)  # `final int n`, `var n int`
        return t.suggestion(i, i + 1, reason, t.replace(i, i + 4, f"let {name} ="))
    if word == "let" and t.word(i + 1) in ("mut", "const", "var"):
        return t.suggestion(i + 1, i + 2, reason, t.drop(i + 1, i + 2))
    if word == "let" and t.word(i + 2) == ":" and t.word(_assignment(t, i) - 1) == "=":
        return t.suggestion(i + 2, i + 3, reason, t.replace(i + 2, _assignment(t, i), " ="))
    if word == ":" and t.is_name(i - 1) and first_in_line(t, i - 1):
        if t.word(i + 1) == "=" and t.glued(i + 1):
            name = t.word(i - 1)
            return t.suggestion(i, i + 2, reason, t.replace(i - 1, i + 2, f"let {name} ="))
        if t.word(_assignment(t, i) - 1) == "=":
            name = t.word(i - 1)
            return t.suggestion(
                i, i + 1, reason, t.replace(i - 1, _assignment(t, i), f"let {name} =")
            )
    return None


def _assignment(t: ForeignTokens, i: int) -> int:
    """Return the index after the line's first `=`, or after the line if it has none."""
    stop = t.line_stop(i)
    return next((k + 1 for k in range(i, stop) if t.word(k) == "="), stop)


def suggest_print(t: ForeignTokens, i: int) -> Suggestion | None:
    """Rewrite `print x`, `console.log(x)` or `echo x` as `print(x)`."""
    word, stop = t.word(i), t.line_stop(i)
    reason = "values are printed by `print(…)`"
    if (
        word in ("console", "System", "fmt", "logger", "logging", "Console")
        and t.word(i + 1) == "."
    ):
        opener = next((k for k in range(i, stop) if t.word(k) == "("), None)
        if opener is not None:
            return t.suggestion(i, opener, reason, t.replace(i, opener, "print"))
    if (
        word in PRINTERS
        and not t.is_slot(word)
        and t.is_value(i + 1)
        and t.word(i + 1) != "("
        and i + 1 < stop
    ):
        last = t.clause_stop(i + 1, frozenset(["}"]))
        text = f"print({t.source(i + 1, last)})"
        return t.suggestion(i, i + 1, reason, t.replace(i, last, text))
    return None


def suggest_arm_arrow(t: ForeignTokens, i: int) -> Suggestion | None:
    """Replace the `=>` of a match arm such as `1 => "one"` with `->`."""
    if t.word(i) != "=>" or (t.is_name(i - 1) and t.word(i - 1) != "_"):
        return None
    reason = "an arrow between states, or of a `match`, is written `->`"
    return t.suggestion(i, i + 1, reason, t.replace(i, i + 1, "->"))


def suggest_deletion(t: ForeignTokens, i: int) -> Suggestion | None:
    """Replace Python's `pass` with `()`."""
    if t.word(i) != "pass" or not first_in_line(t, i):
        return None
    return t.suggestion(
        i, i + 1, "a block may be empty; the value of nothing is `()`", t.replace(i, i + 1, "()")
    )


LINES = (
    suggest_handler,
    suggest_let,
    suggest_print,
    suggest_block,
    suggest_deletion,
)
AFTER = (suggest_arm_arrow,)
