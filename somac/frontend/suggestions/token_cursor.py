"""What the parts of the reader share: the place in the tokens, and the nodes that they make."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import NamedTuple

from .lexer import ForeignToken, tokenize_foreign

CHOICE = 1  # how tightly `c ? a : b` holds together
CLOSES = {"(": ")", "[": "]", "{": "}"}
_GOES_ON = frozenset([".", "?.", "&.", "|>", "||", "&&", "??", "?:", "?", "or", "and"])
"""Begin a line and continue the one above; in brackets everything does."""


class ForeignParseError(Exception):
    """What stands there is no expression that several languages have."""


class ForeignNode(NamedTuple):
    """A part of an expression. `word` is its name or sign, `names` are those that it binds."""

    kind: str
    start: int
    end: int
    word: str = ""
    parts: tuple[ForeignNode, ...] = ()
    names: tuple[str, ...] = ()


class TokenCursor(ABC):
    """A place in the tokens of a text: `place` is the next one."""

    def __init__(self, text: str, place: int, *, closures: bool = True) -> None:
        self.text, self.tokens, self.place = text, tokenize_foreign(text), place
        self.depth = 0  # of round and square brackets, in which line ends mean nothing
        self.closures = closures  # whether a brace may begin a function

    @property
    def token(self) -> ForeignToken:
        if self.place < len(self.tokens):
            return self.tokens[self.place]
        return ForeignToken("end", "", len(self.text), len(self.text), True)

    @property
    def word(self) -> str:
        return self.token.word

    def ahead(self, count: int = 1) -> ForeignToken:
        place = self.place + count
        return (
            self.tokens[place] if place < len(self.tokens) else ForeignToken("end", "", 0, 0, True)
        )

    @property
    def last(self) -> int:
        """Where the token before the next one ends."""
        return self.tokens[self.place - 1].end if self.place else 0

    def take(self, *words: str) -> ForeignToken:
        token = self.token
        if (words and token.word not in words) or token.kind == "end":
            raise ForeignParseError(token.word)
        self.place += 1
        return token

    def has(self, *words: str) -> bool:
        """Takes the next token if it is one of these."""
        if self.word in words and self.token.kind != "end":
            self.place += 1
            return True
        return False

    def goes_on(self) -> bool:
        """Whether the next token may continue the expression."""
        return not self.token.first or self.depth > 0 or self.word in _GOES_ON

    @abstractmethod
    def expression(self, level: int = 0) -> ForeignNode:
        """An expression whose operators hold together at least so tightly."""

    @abstractmethod
    def names(self, *, typed: bool = False) -> tuple[str, ...]:
        """What a loop or a function binds."""
