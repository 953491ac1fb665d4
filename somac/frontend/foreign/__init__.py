"""What people write who come from Python, JavaScript or SQL, and what it is here (decision 034).

When a text is no program, its habits are looked for around the first error. One counts when its
repair takes the parser further; the repaired text is asked for the next. So each mistake has one
message, the advice is known to be accepted, and what is left are errors of their own.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from ..lexer import Problem
from .blocks import statement
from .calls import CALLING
from .changing import Text
from .declaring import declaration, imported
from .flow import FLOW, counting
from .items import ITEMS
from .lines import AFTER, LINES
from .queries import query
from .remembering import instance, single
from .sentences import sentence
from .signs import remark, sign
from .telling import CODE, Step, steps_of, tell
from .tokens import Habit, Tokens
from .unpacking import UNPACKING
from .values import VALUES

__all__ = ["CODE", "Mended", "Step", "Text", "habit_at", "mend", "steps_of", "tell"]

_ROUNDS = 60  # habits that are told apart in one file
_CHARACTERS = 60_000  # parsed anew for them, in all, …
_TEXTS = 8  # … and this many times the text
_BACK = 40  # tokens before an error that may have caused it
_WIDE = 300  # tokens in a line: nobody has written a longer one by hand
_LARGE = 60_000  # characters: a larger text is asked for single words alone, to answer at once
_HOPELESS = frozenset(["E002", "E003", "E014", "E020", "E021"])
_TOGETHER = 2  # habits that hide each other: neither repair alone leads further
_TRIED = 4
_RULES = (*FLOW, *UNPACKING, *CALLING, *LINES, counting, *VALUES, *AFTER, *ITEMS)
_LEXICAL = frozenset(["E001", "E002", "E003", "E004"])

Attempt = Callable[[str], list[Problem]]
"""Parses a text up to its first syntax error: the problems found, the first first."""


class Mended(NamedTuple):
    """The habits of a text, in its own positions, and the text without them."""

    habits: list[Problem]
    repaired: Text
    steps: list[Step]

    @property
    def text(self) -> str:
        return self.repaired.text

    @property
    def origin(self) -> list[int]:
        """For each position of the new text that of the old one."""
        return self.repaired.origin


def mend(text: str, attempt: Attempt) -> Mended:
    """Finds the habits that keep a text from being a program, and repairs them."""
    search = _Search(attempt, _CHARACTERS + _TEXTS * len(text))
    state = _State(Text.original(text), attempt(text))
    steps: list[Step] = []
    while state.problems and len(steps) < _ROUNDS:
        more = search.further(state, state.rank, _TOGETHER)
        if not more:
            break
        for habit in more:
            told = steps_of(habit, state.text, state.problems[0])
            state = state.after(habit, attempt, len(steps))
            steps += told
            if not state.problems:
                break
    return Mended(tell(text, state.text, steps), state.text, steps)


class _Search:
    """Looks for the habits that explain an error. What it may parse for them is limited."""

    def __init__(self, attempt: Attempt, characters: int) -> None:
        self.attempt = attempt
        self.left = characters

    def further(self, state: _State, rank: tuple[int, float], depth: int) -> list[Habit]:
        """The repairs, one if that is enough, after which the text gets beyond a rank."""
        if state.problems[0].code in _HOPELESS:
            return []
        tried = []
        for habit in _candidates(Tokens(state.text.text), state.problems[0]):
            if self.left < 0:
                return []
            self.left -= len(state.text.text)
            following = state.after(habit, self.attempt, 0)
            if following.rank > rank:
                return [habit]
            tried.append((habit, following))
        if depth > 1:
            for habit, following in tried[:_TRIED]:
                if more := self.further(following, rank, depth - 1):
                    return [habit, *more]
        return []


def habit_at(text: str, position: int) -> Problem | None:
    """The habit behind a name that means nothing, in a text that is a program."""
    tokens = _tokens(text)
    for habit in (
        *remark(text, position),
        *query(text, position),
        *imported(text, position),
        *instance(text, position),
        *single(text, position),
        *statement(text, position),
        *sentence(text, position),
        *_at(tokens, tokens.scan.token_at(position)),
    ):
        parts = habit.parts or ((habit.start, habit.start + 1 + position, ""),)
        if any(start <= position < end for start, end, _ in parts):
            before = Text.original(text)
            found = tell(text, before.changed(habit.edits, 0), steps_of(habit, before, None))
            return replace(found[0], edits=habit.edits)
    return None


@lru_cache(maxsize=2)
def _tokens(text: str) -> Tokens:
    return Tokens(text)


class _State(NamedTuple):
    """A text on its way from habits to a program, with what is still wrong in it."""

    text: Text
    problems: list[Problem]

    @property
    def rank(self) -> tuple[int, float]:
        """How far the text is from being a program: fewer unknown signs, a later first error."""
        if not self.problems:
            return 1, 0.0
        unknown = sum(p.code in _LEXICAL for p in self.problems)
        return -unknown, self.text.origin[min(self.problems[0].start, len(self.text.text))]

    def after(self, habit: Habit, attempt: Attempt, number: int) -> _State:
        made = self.text.changed(habit.edits, number)
        return _State(made, attempt(made.text))


def _candidates(t: Tokens, problem: Problem) -> Iterator[Habit]:
    """The habits around an error: in its line from the left, then in the lines above."""
    yield from remark(t.text, problem.start)
    if problem.code in _LEXICAL:
        index = t.scan.token_at(problem.start)
        first = t.line_start(max(index - 1, 0))
        for loop in (i for i in range(first, index) if t.word(i) == "for"):
            yield from statement(t.text, t.start(loop)) if len(t.text) <= _LARGE else ()
            yield from _at(t, loop)
        if len(t.text) <= _LARGE and t.line_stop(first) - first <= _WIDE:
            yield from _signs(t, problem)
        if found := sign(t.text, problem.start):
            yield found
        return
    index = min(t.scan.token_at(problem.start), len(t) - 1)
    first = t.line_start(index)
    if t.line_stop(index) - first > _WIDE:
        return
    if len(t.text) <= _LARGE:
        yield from query(t.text, problem.start)
        yield from declaration(t.text, problem.start)
        yield from sentence(t.text, problem.start)
        yield from statement(t.text, problem.start)
        if t.word(index) == ":" and index - 2 < first and t.word(index - 2) == "{":
            yield from sentence(t.text, t.start(index - 2))
        if index > 0 and first == index:
            yield from sentence(t.text, t.start(index - 1))
    for place in (*range(first, index + 2), *range(first - 1, max(first - _BACK, -1), -1)):
        if place < len(t):
            yield from _at(t, place)


def _signs(t: Tokens, problem: Problem) -> Iterator[Habit]:
    """What a line means that has signs of another language."""
    yield from query(t.text, problem.start)
    yield from declaration(t.text, problem.start)
    decorates = t.text[problem.start] == "@" and _adorns(t, problem.start)
    if decorates and (found := sign(t.text, problem.start)):
        yield found
    yield from statement(t.text, problem.start)
    yield from sentence(t.text, problem.start)


def _adorns(t: Tokens, position: int) -> bool:
    """Whether a line that begins with `@` stands before a declaration, not in a handler."""
    below = t.text[position:].partition("\n")[2].lstrip()
    return (
        re.match(
            r"@|on\b|def\b|(?:async|public|private|static|class|cell|fun\w*|fn|export)\b", below
        )
        is not None
    )


def _at(t: Tokens, index: int) -> Iterator[Habit]:
    for rule in _RULES:
        if (found := rule(t, index)) is not None:
            yield found
