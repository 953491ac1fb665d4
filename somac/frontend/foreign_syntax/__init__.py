"""Recognizes syntax from Python, JavaScript or SQL and suggests the Soma form (decision 034).

When parsing fails, candidate suggestions are collected around the first error. One is accepted if
applying it lets the parser get further, and the search continues in the repaired text. Each mistake
thus gets one diagnostic, the parser has accepted every suggestion, and any remaining errors are
independent.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from ..lexer import SyntaxProblem
from .block_statements import suggest_block_statement
from .calls import CALLING
from .control_flow import FLOW, suggest_c_style_for
from .declarations import suggest_declaration, suggest_import
from .destructuring import UNPACKING
from .edit_tracking import TrackedText
from .expression_patterns import VALUES
from .globals_and_fields import suggest_cell_instance, suggest_scalar_slot
from .invalid_characters import suggest_comment, suggest_symbol
from .line_patterns import AFTER, LINES
from .messages import CODE, RepairStep, report_repairs, steps_of
from .sql import suggest_sql
from .statements import suggest_expressions
from .tokens import ForeignTokens, Suggestion
from .top_level_items import ITEMS

__all__ = [
    "CODE",
    "RepairStep",
    "RepairedSource",
    "TrackedText",
    "foreign_syntax_at",
    "repair_source",
    "report_repairs",
    "steps_of",
]

_ROUNDS = 60  # the maximum number of repairs per file
_CHARACTERS = 60_000  # the search's reparsing budget, in characters
_TEXTS = 8  # added to the budget, in multiples of the text's length
_BACK = 40  # how many tokens before an error are searched for its cause
_WIDE = 300  # tokens per line; longer lines are not handwritten and are skipped
_LARGE = 60_000  # characters; larger texts get only the token-level rules, to stay fast
_HOPELESS = frozenset(["E002", "E003", "E014", "E020", "E021", "E024", "E027"])
_TOGETHER = 2  # search depth, for mistakes where neither repair helps alone
_TRIED = 4
_RULES = (*FLOW, *UNPACKING, *CALLING, *LINES, suggest_c_style_for, *VALUES, *AFTER, *ITEMS)
_LEXICAL = frozenset(["E001", "E002", "E003", "E004"])

Attempt = Callable[[str], list[SyntaxProblem]]
"""A function that parses a text up to its first syntax error and returns the problems in order."""


class RepairedSource(NamedTuple):
    """The suggestions for a text, at its original offsets, and the text with them applied."""

    suggestions: list[SyntaxProblem]
    repaired: TrackedText
    steps: list[RepairStep]

    @property
    def text(self) -> str:
        return self.repaired.text

    @property
    def origin(self) -> list[int]:
        """The original offset for each offset in the repaired text."""
        return self.repaired.origin


def repair_source(text: str, attempt: Attempt) -> RepairedSource:
    """Find and repair the foreign syntax that prevents `text` from parsing."""
    search = _RepairSearch(attempt, _CHARACTERS + _TEXTS * len(text))
    state = _RepairState(TrackedText.original(text), attempt(text))
    steps: list[RepairStep] = []
    while state.problems and len(steps) < _ROUNDS:
        more = search.find_repairs(state, state.rank, _TOGETHER)
        if not more:
            break
        for suggestion in more:
            told = steps_of(suggestion, state.text, state.problems[0])
            state = state.after(suggestion, attempt, len(steps))
            steps += told
            if not state.problems:
                break
    return RepairedSource(report_repairs(text, state.text, steps), state.text, steps)


class _RepairSearch:
    """Searches for repairs that explain an error, within a budget of characters to reparse."""

    def __init__(self, attempt: Attempt, characters: int) -> None:
        self.attempt = attempt
        self.left = characters

    def find_repairs(
        self, state: _RepairState, rank: tuple[int, float], depth: int
    ) -> list[Suggestion]:
        """Return up to `depth` repairs that raise the text above `rank`, preferring just one."""
        if state.problems[0].code in _HOPELESS:
            return []
        tried = []
        for suggestion in _candidates(ForeignTokens(state.text.text), state.problems[0]):
            if self.left < 0:
                return []
            self.left -= len(state.text.text)
            following = state.after(suggestion, self.attempt, 0)
            if following.rank > rank:
                return [suggestion]
            tried.append((suggestion, following))
        if depth > 1:
            for suggestion, following in tried[:_TRIED]:
                if more := self.find_repairs(following, rank, depth - 1):
                    return [suggestion, *more]
        return []


def foreign_syntax_at(text: str, position: int) -> SyntaxProblem | None:
    """Return the foreign syntax that explains an unresolved name in a text that parses."""
    tokens = _tokens(text)
    for suggestion in (
        *suggest_comment(text, position),
        *suggest_sql(text, position),
        *suggest_import(text, position),
        *suggest_cell_instance(text, position),
        *suggest_scalar_slot(text, position),
        *suggest_block_statement(text, position),
        *suggest_expressions(text, position),
        *_at(tokens, tokens.scan.token_at(position)),
    ):
        parts = suggestion.parts or ((suggestion.start, suggestion.start + 1 + position, ""),)
        if any(start <= position < end for start, end, _ in parts):
            before = TrackedText.original(text)
            found = report_repairs(
                text, before.changed(suggestion.edits, 0), steps_of(suggestion, before, None)
            )
            return replace(found[0], edits=suggestion.edits)
    return None


@lru_cache(maxsize=2)
def _tokens(text: str) -> ForeignTokens:
    return ForeignTokens(text)


class _RepairState(NamedTuple):
    """A partly repaired text and its remaining problems."""

    text: TrackedText
    problems: list[SyntaxProblem]

    @property
    def rank(self) -> tuple[int, float]:
        """The progress so far. Fewer lexical errors rank higher, then a later first error."""
        if not self.problems:
            return 1, 0.0
        unknown = sum(p.code in _LEXICAL for p in self.problems)
        return -unknown, self.text.origin[min(self.problems[0].start, len(self.text.text))]

    def after(self, suggestion: Suggestion, attempt: Attempt, number: int) -> _RepairState:
        made = self.text.changed(suggestion.edits, number)
        return _RepairState(made, attempt(made.text))


def _candidates(t: ForeignTokens, problem: SyntaxProblem) -> Iterator[Suggestion]:
    """Yield suggestions near an error: on its line from left to right, then on earlier lines."""
    yield from suggest_comment(t.text, problem.start)
    if problem.code in _LEXICAL:
        index = t.scan.token_at(problem.start)
        first = t.line_start(max(index - 1, 0))
        for loop in (i for i in range(first, index) if t.word(i) == "for"):
            yield from (
                suggest_block_statement(t.text, t.start(loop)) if len(t.text) <= _LARGE else ()
            )
            yield from _at(t, loop)
        if len(t.text) <= _LARGE and t.line_stop(first) - first <= _WIDE:
            yield from _symbol_suggestions(t, problem)
        if found := suggest_symbol(t.text, problem.start):
            yield found
        return
    index = min(t.scan.token_at(problem.start), len(t) - 1)
    first = t.line_start(index)
    if t.line_stop(index) - first > _WIDE:
        return
    if len(t.text) <= _LARGE:
        yield from suggest_sql(t.text, problem.start)
        yield from suggest_declaration(t.text, problem.start)
        yield from suggest_expressions(t.text, problem.start)
        yield from suggest_block_statement(t.text, problem.start)
        if t.word(index) == ":" and index - 2 < first and t.word(index - 2) == "{":
            yield from suggest_expressions(t.text, t.start(index - 2))
        if index > 0 and first == index:
            yield from suggest_expressions(t.text, t.start(index - 1))
    for place in (*range(first, index + 2), *range(first - 1, max(first - _BACK, -1), -1)):
        if place < len(t):
            yield from _at(t, place)


def _symbol_suggestions(t: ForeignTokens, problem: SyntaxProblem) -> Iterator[Suggestion]:
    """Yield suggestions for a line that contains characters that Soma does not use."""
    yield from suggest_sql(t.text, problem.start)
    yield from suggest_declaration(t.text, problem.start)
    decorates = t.text[problem.start] == "@" and _is_decorator(t, problem.start)
    if decorates and (found := suggest_symbol(t.text, problem.start)):
        yield found
    yield from suggest_block_statement(t.text, problem.start)
    yield from suggest_expressions(t.text, problem.start)


def _is_decorator(t: ForeignTokens, position: int) -> bool:
    """Return whether a line that starts with `@` precedes a declaration."""
    below = t.text[position:].partition("\n")[2].lstrip()
    return (
        re.match(
            r"@|on\b|def\b|(?:async|public|private|static|class|cell|fun\w*|fn|export)\b", below
        )
        is not None
    )


def _at(t: ForeignTokens, index: int) -> Iterator[Suggestion]:
    for rule in _RULES:
        if (found := rule(t, index)) is not None:
            yield found
