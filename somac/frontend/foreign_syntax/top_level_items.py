"""Suggestions for functions and statements at the top level, outside any cell."""

from __future__ import annotations

from ..text_edits import Edit
from .keywords import ADORNMENTS, CELLS, FUNCTIONS, RECORDS
from .line_patterns import suggest_handler
from .tokens import ForeignTokens, Suggestion

_ITEMS = frozenset(["cell", "protocol", "enum", "@", *CELLS, *RECORDS])


def suggest_enclosing_cell(t: ForeignTokens, i: int) -> Suggestion | None:
    """Wrap a top-level `def f(x): …` or `print(1)` in a cell."""
    name = i
    while t.word(name) in ADORNMENTS:
        name += 1
    if t.line_start(i) != i or t.indentation(i) or t.word(name) in _ITEMS | {"use", "}"}:
        return None
    if t.is_name(i + 1) and t.word(i + 2) == "{":
        return None  # a misspelled `cell A {`
    if any(opener < i < close for opener, close in t.partner.items() if opener < close):
        return None
    stop = i
    while stop < len(t) and not (t.word(stop) in _ITEMS and not t.indentation(stop)):
        line = range(stop, t.line_stop(stop))
        stop = t.line_stop(max(line[-1], *(t.partner.get(k, k) for k in line)))
    end = t.end(stop - 1)
    if t.word(name) in FUNCTIONS | {"on"}:
        made = suggest_handler(t, name)
        edits = made.edits if made else ()
        reason = "handlers belong to a cell: `cell Main { on name(parameter: Type) { … } }`"
        head = t.insert(i, "cell Main {\n")
        found = t.suggestion(i, i + 1, reason, head, *edits, Edit(end, end, "\n}"))
        return found._replace(keeps=True)
    reason = "statements stand in a handler of a cell: `cell Main { on run() { … } }`"
    head = t.insert(i, "cell Main { on run() {\n")
    return t.suggestion(i, i + 1, reason, head, Edit(end, end, "\n} }"))._replace(keeps=True)


ITEMS = (suggest_enclosing_cell,)
