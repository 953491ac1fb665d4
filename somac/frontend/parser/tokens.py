"""Classifies the lexer's tokens, and matches the grammar's terminals against them."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable
from typing import Any

from ..lexer import HARD_KEYWORDS, ScanResult
from . import peg_notation
from .parse_tree import ParseTree

# The kind of a keyword or operator is its own text. Any other token has one of these kinds.
LOWER, UPPER, STRING, INTEGER, FLOAT = "LOWER", "UPPER", "STRING", "INTEGER", "FLOAT"
DURATION, PERCENT, END = "DURATION", "PERCENT", "END"

_SIGNS = (
    *("|>", "||", "&&", "??", "==", "!=", "<=", ">=", "+=", "-=", "*=", "/=", "->", "=>", ".."),
    *("...", *"-+*/%<>!?=.,:(){}[]"),
)
_NAMES: dict[str, tuple[str, ...]] = {
    "name": (LOWER, UPPER),
    "any_name": (LOWER, UPPER),
    "field_name": (LOWER, UPPER),
    "variable": (LOWER,),
    "plain_lower": (LOWER,),
    "lambda_param": (LOWER,),
    "lower": (LOWER,),
    "upper": (UPPER,),
}
_VALUES: dict[str, tuple[str, ...]] = {
    "string": (STRING,),
    "number": (INTEGER, FLOAT),
    "integer": (INTEGER,),
    "duration": (DURATION,),
}
_WORDS = re.compile(r"(?:\(\?:)?([a-z_|]+)\)?\\b")
_WORD_AND_MORE = re.compile(r"([a-z_]+)(?:\\b)?\(\?=.*")
_SIGN = re.compile(r"""[^A-Za-z0-9"':]+""")
_NO_NAMES = re.compile(r"\(\?!\(\?:([a-z|]+)\)\\b\|.*")
_ON_NEW_LINE = r"(?<=\n\s*)"
_BEFORE_ARROW = r"(?=\s*=>)"


class UnalignedToken(Exception):
    """A terminal of the grammar ended in the middle of a lexer token."""


class TokenKinds(dict[str, str]):
    """A cache of token kinds, keyed by token text."""

    def __missing__(self, word: str) -> str:
        self[word] = kind = _kind(word)
        return kind


class TokenStream:
    """A comment-free text and its tokens. `kinds` ends with the sentinel `END`."""

    __slots__ = ("ends", "kinds", "memo", "starts", "text")

    def __init__(self, scanned: ScanResult, known: dict[str, str]) -> None:
        text = scanned.text
        self.text = scanned.clean
        self.starts = [start for _, start, _ in scanned.tokens]
        self.ends = [end for _, _, end in scanned.tokens]
        words = [text[start:end] for _, start, end in scanned.tokens]
        self.kinds = [*map(TokenKinds(known).__getitem__, words), END]
        self.memo: dict[tuple[str, int], tuple[int, list[ParseTree]]] = {}


def _kind(word: str) -> str:
    first = word[0]
    if first == '"':
        return STRING
    if not first.isdigit():
        return UPPER if first.isupper() else LOWER
    if word.isdigit():
        return INTEGER
    if word[-1] == "%":
        return PERCENT
    return FLOAT if word[-1].isdigit() else DURATION


class Terminal:
    """A terminal of the grammar.

    It always matches a token whose kind is in `sure`. For a kind in `open` (None means any kind),
    its regular expression decides.
    """

    def __init__(self, name: str, definition: Any) -> None:
        self.name = name
        self.sure: frozenset[str] = frozenset()
        self.open: frozenset[str] | None = frozenset()
        self.on_new_line = self.before_arrow = False
        self.words: Iterable[str] = ()  # the keywords that it matches
        self.never: frozenset[str] = frozenset()  # reserved words, which it never matches
        if isinstance(definition, peg_notation.Literal):
            self.sure = frozenset([definition.literal])
            return
        self.pattern, self.flags = definition.pattern, definition.flags
        pattern = self.pattern.removeprefix(_ON_NEW_LINE).removesuffix(_BEFORE_ARROW)
        self.on_new_line = self.pattern.startswith(_ON_NEW_LINE)
        self.before_arrow = self.pattern.endswith(_BEFORE_ARROW)
        if words := _NO_NAMES.fullmatch(pattern):
            self.never = frozenset(words[1].split("|"))
        if words := _WORDS.fullmatch(pattern):
            self.words = words[1].split("|")
            self.sure = frozenset(self.words)
        elif more := _WORD_AND_MORE.fullmatch(pattern):
            self.words = [more[1]]
            self.open = frozenset(self.words)
        elif name in _VALUES:
            self.sure = frozenset(_VALUES[name])
        elif name == "amount":
            self.sure, self.open = frozenset([DURATION]), frozenset([PERCENT])
        elif _SIGN.fullmatch(pattern):
            matches = peg_notation.compile_pattern(pattern, 0).fullmatch
            self.sure = frozenset([sign for sign in _SIGNS if matches(sign)])
        elif name not in _NAMES:
            self.open = None

    @property
    def is_plain(self) -> bool:
        """Whether the token kind alone decides a match."""
        return self.open == frozenset() and not self.before_arrow and not self.on_new_line

    @property
    def first(self) -> frozenset[str] | None:
        """The token kinds that this terminal can start with, or None for any."""
        return None if self.open is None else self.sure | self.open

    def end(self, text: TokenStream, index: int) -> int:
        """Match at `index`. Return the index of the next token, or -1 on failure."""
        kind = text.kinds[index]
        if self.before_arrow and text.kinds[index + 1 : index + 2] != ["=>"]:
            return -1
        if self.on_new_line and not self._is_first(text, index):
            return -1
        if kind in self.sure:
            return index + 1
        if (self.open is not None and kind not in self.open) or kind == END or kind in self.never:
            return -1  # skip the pattern, which may need the slow-loading `regex` module
        found = peg_notation.compile_pattern(self.pattern, self.flags).match(
            text.text, text.starts[index]
        )
        if found is None:
            return -1
        behind = bisect_left(text.starts, found.end())
        if behind > index and text.ends[behind - 1] > found.end():
            raise UnalignedToken
        return behind

    def _is_first(self, text: TokenStream, index: int) -> bool:
        """Return whether a token is the first on its line."""
        before = text.ends[index - 1] if index else 0
        return index < len(text.starts) and "\n" in text.text[before : text.starts[index]]


def terminals_of(rules: peg_notation.Rules) -> dict[str, Terminal]:
    """Return the grammar's terminals: the rules that refer to no other rule except `_`."""
    tokens = {}
    for name, rule in rules.items():
        definition = rule
        if isinstance(rule, peg_notation.Sequence) and rule.members[1].name == "_":
            definition = rule.members[0]
        if isinstance(definition, peg_notation.Regex | peg_notation.Literal):
            tokens[name] = Terminal(name, definition)
    words = {word for token in tokens.values() for word in token.words}
    for name, kinds in _NAMES.items():
        if name in tokens:
            free = words - HARD_KEYWORDS if LOWER in kinds else frozenset()
            tokens[name].sure = frozenset([*kinds, *free])
            tokens[name].open = HARD_KEYWORDS if LOWER in kinds else frozenset()
    return tokens


def known_words(tokens: dict[str, Terminal]) -> dict[str, str]:
    """Return the keywords and operators, each of which is its own token kind."""
    words = {word for token in tokens.values() for word in token.words}
    return {word: word for word in (*words, *HARD_KEYWORDS, *_SIGNS)}
