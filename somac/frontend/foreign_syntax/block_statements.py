"""Dispatches foreign block statements to their suggestion rules, by keyword."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from .block_delimiters import BlockScanner
from .conditions import (
    suggest_conditional,
    suggest_elvis,
    suggest_guard,
    suggest_if_let,
    suggest_postfix_condition,
)
from .explanations import Untranslatable
from .expression_parser import ForeignParseError
from .loops import (
    suggest_for_each,
    suggest_for_loop,
    suggest_infinite_loop,
    suggest_numeric_for,
    suggest_with_open,
)
from .switch_statements import suggest_match
from .tokens import Suggestion
from .try_catch import suggest_try

_LINES_BACK = 60

_METHODS = frozenset(
    ["forEach", "each", "each_with_index", "times", "upto", "ForEach", "for_each", "eachWithIndex"]
)
Rule = Callable[[BlockScanner, int], Suggestion | None]
_RULES: dict[str, tuple[Rule, ...]] = {
    "try": (suggest_try,),
    "begin": (suggest_try,),
    **dict.fromkeys(("switch", "match", "when", "cond", "case", "select"), (suggest_match,)),
    **dict.fromkeys(("for", "foreach"), (suggest_numeric_for, suggest_for_loop)),
    **dict.fromkeys(_METHODS, (suggest_for_each,)),
    **dict.fromkeys(("loop", "forever"), (suggest_infinite_loop,)),
    "if": (suggest_if_let, suggest_postfix_condition, suggest_conditional),
    "guard": (suggest_if_let, suggest_guard),
    "with": (suggest_with_open,),
    "unless": (suggest_postfix_condition, suggest_conditional),
    **dict.fromkeys(("while", "until"), (suggest_conditional,)),
    **dict.fromkeys(("return", "throw", "continue", "break"), (suggest_elvis,)),
}


def suggest_block_statement(text: str, position: int) -> Iterator[Suggestion]:
    """Yield suggestions for the foreign block statements around an offset, innermost first."""
    lines = BlockScanner(text)
    last = len(lines.tokens) - 1
    place = min(lines.at(position), last)
    place += lines.word(place) == "."  # a method call is reported at its dot
    tried = 0
    for head in range(min(place, last), -1, -1):
        token = lines.tokens[head]
        if token.kind != "name" or (lines.word(head - 1) in (".", "|>")) != (
            token.word in _METHODS
        ):
            continue
        for make in _RULES.get(token.word, ()):
            try:
                made = make(lines, head)
            except (
                ForeignParseError,
                Untranslatable,
                RecursionError,
                LookupError,
                ValueError,
                StopIteration,
            ):
                continue
            reach = lines.tokens[lines.line_stop(head) - 1].end
            if made is not None:
                reach = max(reach, *(e.end for e in made.edits))
                if lines.start(lines.at(reach)) >= position:
                    yield made
        tried += token.first
        if tried > _LINES_BACK or (token.word in ("on", "cell") and token.first):
            return
