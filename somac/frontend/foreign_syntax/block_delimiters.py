"""Finds blocks in foreign syntax, delimited by braces, indentation or `do … end`."""

from __future__ import annotations

import re
from bisect import bisect_left
from typing import NamedTuple

from ..text_edits import Edit
from .expression_parser import ForeignParseError
from .keywords import BEFORE
from .lexer import tokenize_foreign
from .tokens import Suggestion

ENDS = frozenset(["end", "done", "fi", "esac"])
OPENS_ENDED = frozenset(["do", "begin", "def", "case", "cond", "fn"])
AGAIN = frozenset(
    [
        "else",
        "elif",
        "elsif",
        "rescue",
        "except",
        "catch",
        "finally",
        "ensure",
        "when",
        "case",
        "default",
    ]
)


class ForeignBlock(NamedTuple):
    """The boundaries of a statement's block."""

    opens: int  # offset of `{`, `:` or `do`, or of the end of the header
    start: int  # offsets of the contents
    end: int
    closes: int  # offset after `}` or `end`
    place: int  # index of the next token


class BlockScanner:
    """A tokenized foreign text, with queries for lines and blocks."""

    def __init__(self, text: str) -> None:
        self.text, self.tokens = text, tokenize_foreign(text)

    def word(self, place: int) -> str:
        return self.tokens[place].word if 0 <= place < len(self.tokens) else ""

    def start(self, place: int) -> int:
        return self.tokens[place].start if place < len(self.tokens) else len(self.text)

    def first(self, place: int) -> bool:
        return place >= len(self.tokens) or self.tokens[place].first

    def at(self, position: int) -> int:
        """Return the index of the token at or after an offset."""
        return bisect_left(self.tokens, position, key=lambda token: token.end - 1)

    def margin(self, place: int) -> str:
        """Return the indentation of a token's line."""
        start = self.text.rfind("\n", 0, self.start(place)) + 1
        found = re.match(r"[ \t]*", self.text[start:])
        return found[0] if found else ""

    def partner(self, place: int) -> int:
        """Return the index of the bracket that closes the one at `place`."""
        depth = 0
        for k in range(place, len(self.tokens)):
            depth += (self.word(k) in ("(", "[", "{")) - (self.word(k) in (")", "]", "}"))
            if depth == 0:
                return k
        raise ForeignParseError("(")

    def line_stop(self, place: int) -> int:
        place += 1
        while not self.first(place):
            place += 1
        return place

    def line_start(self, place: int) -> int:
        while place and not self.first(place):
            place -= 1
        return place

    def opener(self, place: int) -> int:
        """Return the index of the `{` that encloses a token, or -1 at the top level."""
        depth = 0
        for k in range(place - 1, -1, -1):
            depth += (self.word(k) == "}") - (self.word(k) == "{")
            if depth < 0:
                return k
        return -1

    def around(self, place: int) -> str:
        """Return the keyword of the block that encloses a token, such as `memory` or `on`."""
        begin = opener = self.opener(place)
        if opener < 0:
            return ""
        while begin and not self.first(begin) and self.word(begin - 1) not in ("{", "}"):
            begin -= 1
        while self.word(begin) in BEFORE and begin < opener:
            begin += 1
        word = self.word(begin)
        return "record" if word == "cell" and self.word(begin + 1) == "type" else word

    def row(self, place: int) -> tuple[int, str]:
        """Return the index after a one-line declaration, and the declaration's text."""
        stop = place + 1
        while not self.first(stop) and self.word(stop) not in ("}", ";"):
            stop = self.partner(stop) + 1 if self.word(stop) in ("(", "[", "{") else stop + 1
        stop += self.word(stop) == ";"
        return stop, self.text[self.start(place) : self.tokens[stop - 1].end]

    def block(self, place: int, head: int) -> ForeignBlock:
        """Return the block that starts at token `place`, for the statement at token `head`."""
        word = self.word(place)
        if word == "{":
            close = self.partner(place)
            return ForeignBlock(
                self.start(place),
                self.start(place) + 1,
                self.start(close),
                self.start(close) + 1,
                close + 1,
            )
        opens = (
            self.start(place) if word in (":", "do", "then", "->") else self.tokens[place - 1].end
        )
        inner = place + (word in (":", "do", "then", "->"))
        if not self.first(inner):  # a one-line block
            stop = inner
            while not self.first(stop) and self.word(stop) not in (*ENDS, *AGAIN):
                stop = self.partner(stop) + 1 if self.word(stop) in ("(", "[", "{") else stop + 1
        else:
            depth, stop = len(self.margin(head)), inner
            while stop < len(self.tokens) and len(self.margin(stop)) > depth:
                stop = self.line_stop(stop)
            if stop == inner:
                raise ForeignParseError(word)
        end = self.tokens[stop - 1].end
        ended = self.word(stop) in ENDS
        closes = self.tokens[stop].end if ended else end
        return ForeignBlock(opens, self.start(inner), end, closes, stop + ended)

    def inside(self, block: ForeignBlock) -> str:
        return self.text[block.start : block.end].strip().rstrip(";").rstrip()

    def last(self, place: int) -> bool:
        """Return whether a block ends at a token, making the preceding expression its value."""
        return self.word(place) in ("}", "", "end") or (
            self.first(place) and self.word(place) in ("def", "on", "fn")
        )


def make_suggestion(lines: BlockScanner, head: int, reason: str, *edits: Edit) -> Suggestion:
    token = lines.tokens[head]
    return Suggestion(token.start, token.end, reason, edits)


def reindent(text: str, margin: str) -> str:
    """Indent all lines but the first with `margin` instead of their common indentation."""
    rows = text.split("\n")
    known = [len(r) - len(r.lstrip()) for r in rows[1:] if r.strip()]
    least = min(known, default=0)
    return "\n".join(
        [rows[0].strip(), *(margin + r[least:] if r.strip() else "" for r in rows[1:])]
    )


def brace_edits(lines: BlockScanner, block: ForeignBlock, head: int) -> list[Edit]:
    """Return the edits that replace a colon and indentation, or `do … end`, with braces."""
    text = lines.text
    if text[block.opens] == "{":
        return []
    word = re.match(r":|do\b|then\b|", text[block.opens :])
    opens = len(text[: block.opens].rstrip())
    opening = Edit(opens, block.opens + len(word[0] if word else ""), " {")
    if block.closes > block.end:
        return [opening, Edit(block.closes - len(lines.word(block.place - 1)), block.closes, "}")]
    inline = "\n" not in text[block.opens : block.start]
    if inline:
        opening = Edit(opening.start, block.start, " { ")
    return [opening, Edit(block.end, block.end, " }" if inline else f"\n{lines.margin(head)}}}")]
