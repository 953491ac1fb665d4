"""Suggestions for removing an item and using its value, as in `let job = queue.pop(0)`."""

from __future__ import annotations

from contextlib import suppress

from ..text_edits import Edit
from .explanations import Untranslatable
from .expression_parser import ForeignParseError, ForeignParser
from .expression_translator import ForeignTranslator
from .lexer import tokenize_foreign
from .library_equivalents import CHANGES, LISTS, MAP_CHANGES, SLOTS, normalize_name
from .tokens import Suggestion

_TAKES = frozenset(
    [
        "pop",
        "shift",
        "popleft",
        "popfirst",
        "removefirst",
        "removelast",
        "removeat",
        "dequeue",
        "poll",
    ]
)
"""Methods that return the item that they remove."""
_REASON = "a value is read first, then what holds it is written without it"


def suggest_pop(text: str, index: int, stop: int) -> Suggestion | None:
    """Split a line that assigns or returns a popped item into a read and a removal."""
    tokens = tokenize_foreign(text)
    place = index
    while place < stop and tokens[place].word not in ("=", ":=", "return"):
        if tokens[place].kind != "name":
            return None
        place += 1
    dot = place + 2
    if (
        dot + 1 >= stop
        or tokens[dot].word != "."
        or normalize_name(tokens[dot + 1].word) not in _TAKES
    ):
        return None
    reader, writer = ForeignParser(text, place + 1), ForeignTranslator(text)
    with suppress(ForeignParseError, Untranslatable, LookupError, ValueError):
        node = reader.expression()
        target, name = node.parts[0], normalize_name(node.word)
        kind = writer.kind(target)
        if node.kind != "method" or target.kind != "name" or writer.listed(target):
            return None
        if kind not in ("slot", "map") and [writer.source(a) for a in node.parts[1:]] == ["0"]:
            node, name = node._replace(parts=(target,)), "shift"  # Python: `jobs.pop(0)`
        if kind in ("slot", "map"):
            value = " ?? ".join(
                [
                    f"{target.word}.get({writer.free(node.parts[1])})",
                    *map(writer.free, node.parts[2:]),
                ]
            )
            node = node._replace(parts=node.parts[:2])
        elif found := writer.by_table((LISTS,), name, node.parts):
            value = found[0]
        else:
            return None
        changes = {"slot": SLOTS, "map": MAP_CHANGES}.get(kind, CHANGES)
        changed = writer.by_table((changes,), name, node.parts)
        if changed is None:
            return None
        start = tokens[index].start
        margin = text[text.rfind("\n", 0, start) + 1 : start]
        if margin.strip():
            return None
        if place == index:
            rows = [f"let taken = {value}", changed[0], "return taken"]
        else:  # an assignment to an existing variable gets no `let`
            binds = "let " if place > index + 1 or tokens[place].word == ":=" else ""
            rows = [f"{binds}{tokens[place - 1].word} = {value}", changed[0]]
        edit = Edit(start, reader.last, f"\n{margin}".join(rows))
        return Suggestion(start, reader.last, _REASON, (edit,))
    return None
