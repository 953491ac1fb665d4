"""The `Suggestion` type, and token-level queries on a text that does not parse."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from functools import cached_property
from typing import NamedTuple

from ..lexer import CLOSERS, OPENERS, scan
from ..text_edits import Edit


class SuggestionPart(NamedTuple):
    """One of several explanations within a suggestion, with its offsets."""

    start: int
    end: int
    reason: str


class Suggestion(NamedTuple):
    """A suggestion for foreign syntax: its offsets, an explanation and the edits that fix it."""

    start: int
    end: int
    reason: str
    edits: tuple[Edit, ...]
    keeps: bool = False  # keep the parser's message, and add `reason` as its hint
    parts: tuple[SuggestionPart, ...] = ()  # set if there are several explanations


_JOINTS = frozenset([".", "?"])


class ForeignTokens:
    """The Soma tokens of a text. Methods take token indexes, and ranges are half-open."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.scan = scan(text)
        self.tokens = self.scan.tokens
        self.words = [text[t.start : t.end] for t in self.tokens]

    def __len__(self) -> int:
        return len(self.tokens)

    def word(self, index: int) -> str:
        return self.words[index] if 0 <= index < len(self.words) else ""

    def kind(self, index: int) -> str:
        return self.tokens[index].kind if 0 <= index < len(self.tokens) else ""

    def start(self, index: int) -> int:
        return self.tokens[max(index, 0)].start if index < len(self.tokens) else len(self.text)

    def end(self, index: int) -> int:
        return self.tokens[max(index, 0)].end if index < len(self.tokens) else len(self.text)

    def source(self, first: int, stop: int) -> str:
        """Return the source text of a token range."""
        return self.text[self.start(first) : self.end(stop - 1)] if first < stop else ""

    def is_name(self, index: int) -> bool:
        return self.kind(index) == "name"

    def is_value(self, index: int) -> bool:
        """Return whether a token can start an expression."""
        return self.kind(index) not in ("", "op") or self.word(index) in ("(", "[", "-", "!")

    def glued(self, index: int) -> bool:
        """Return whether a token directly follows the previous one, without whitespace."""
        return index > 0 and self.end(index - 1) == self.start(index)

    @cached_property
    def lines(self) -> list[int]:
        """The 0-based line of each token."""
        found, line, position = [], 0, 0
        for token in self.tokens:
            line += self.text.count("\n", position, token.start)
            position = token.start
            found.append(line)
        return found

    @cached_property
    def partner(self) -> dict[int, int]:
        """The index of each bracket's matching bracket."""
        found: dict[int, int] = {}
        stack: list[int] = []
        for index, word in enumerate(self.words):
            if word in OPENERS:
                stack.append(index)
            elif word in CLOSERS and stack and self.words[stack[-1]] == CLOSERS[word]:
                opener = stack.pop()
                found[opener], found[index] = index, opener
        return found

    def line_start(self, index: int) -> int:
        """Return the index of the first token on a token's line."""
        return bisect_left(self.lines, self.lines[index]) if index > 0 else index

    def line_stop(self, index: int) -> int:
        """Return the index after the last token on a token's line."""
        if index >= len(self.tokens):
            return index
        return bisect_right(self.lines, self.lines[index])

    def indentation(self, index: int) -> str:
        """Return the leading whitespace of a token's line."""
        start = self.text.rfind("\n", 0, self.start(index)) + 1
        line = self.text[start : self.start(index)]
        return line[: len(line) - len(line.lstrip())]

    def value_start(self, last: int) -> int:
        """Return the start of the operand that ends at `last`, such as `a.b(c)` or `(a + b)`."""
        index = last
        while True:
            if self.word(index) in CLOSERS:
                index = self.partner.get(index, index)
                if self.is_name(index - 1) and self.glued(index):
                    index -= 1
            if self.word(index - 1) not in _JOINTS:
                return max(index, 0)
            index -= 2

    def value_stop(self, first: int) -> int:
        """Return the index after the operand that starts at `first`."""
        index = first + (self.word(first) in ("-", "!"))
        if self.word(index) in OPENERS:
            index = self.partner.get(index, index)
        index += 1
        while True:
            if self.word(index) in ("(", "[") and self.glued(index):
                index = self.partner.get(index, index) + 1
            elif self.word(index) in _JOINTS and self.is_name(index + 1):
                index += 2
            else:
                return min(index, len(self.tokens))

    def clause_stop(self, first: int, stops: frozenset[str]) -> int:
        """Return the index of the line's next top-level `stops` token, closing bracket or end."""
        index, last = first, self.line_stop(first)
        while index < last and self.word(index) not in stops and self.word(index) not in CLOSERS:
            index = self.partner.get(index, index) + 1 if self.word(index) in OPENERS else index + 1
        return min(index, len(self.tokens))

    def items(self, opener: int) -> list[tuple[int, int]]:
        """Return the token ranges of the comma-separated items inside a bracket."""
        stop = self.partner.get(opener, opener + 1)
        found, first, index = [], opener + 1, opener + 1
        while index < stop:
            if self.word(index) == ",":
                found.append((first, index))
                first = index + 1
            index = self.partner.get(index, index) + 1 if self.word(index) in OPENERS else index + 1
        return [*found, (first, stop)] if first < stop else found

    def is_slot(self, name: str) -> bool:
        """Return whether a `memory` block declares `name`."""
        for index, word in enumerate(self.words):
            if word == "memory" and self.word(index + 1) == "{":
                stop = self.partner.get(index + 1, len(self.tokens))
                inside = range(index + 2, stop)
                if any(self.words[i] == name and self.word(i + 1) == ":" for i in inside):
                    return True
        return False

    def replace(self, first: int, stop: int, text: str) -> Edit:
        return Edit(self.start(first), self.end(stop - 1), text)

    def insert(self, index: int, text: str) -> Edit:
        return Edit(self.start(index), self.start(index), text)

    def drop(self, first: int, stop: int) -> Edit:
        """Return an edit that deletes a token range and the spaces after it."""
        end = self.end(stop - 1)
        while end < len(self.text) and self.text[end] in " \t":
            end += 1
        return Edit(self.start(first), end)

    def suggestion(self, first: int, stop: int, reason: str, *edits: Edit) -> Suggestion:
        return Suggestion(self.start(first), self.end(stop - 1), reason, edits)
