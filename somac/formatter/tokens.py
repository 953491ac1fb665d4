"""The formatter's token stream: a program's tokens, without commas, and their comments.

A comment belongs to its line. One at the end of a line `trails` the preceding token, one on its own
line is `above` the next token, and an inline block comment becomes part of a neighboring token.
Commas are optional in most lists, so they are dropped here and inserted again later.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.syntax.lexer import CLOSERS, COMMENT_EDGE, OPENERS, ScanResult, Token


class Comment(NamedTuple):
    """A comment on its own lines. `apart` is set if a blank line precedes it."""

    text: str
    apart: bool


@dataclass
class FormatTokens:
    """Parallel lists with one entry per token and a final entry for the end of the file."""

    text: str
    words: list[str] = field(default_factory=list)  # the token's text
    lead: list[str] = field(default_factory=list)  # inline block comments before it, or ""
    rear: list[str] = field(default_factory=list)  # inline block comments after it, or ""
    starts: list[int] = field(default_factory=list)  # its offset in the source
    ends: list[int] = field(default_factory=list)
    comma: list[bool] = field(default_factory=list)  # a comma follows
    fresh: list[bool] = field(default_factory=list)  # it starts a line in the source
    apart: list[bool] = field(default_factory=list)  # a blank line precedes it
    above: list[tuple[Comment, ...]] = field(default_factory=list)
    trails: list[str] = field(default_factory=list)  # its end-of-line comment, or ""
    partner: list[int] = field(default_factory=list)  # the matching bracket, or -1
    parent: list[int] = field(default_factory=list)  # the enclosing bracket, or -1

    @property
    def newline(self) -> str:
        """The file's line ending, taken from its first line."""
        end = self.text.find("\n")
        return "\r\n" if end > 0 and self.text[end - 1] == "\r" else "\n"


def split_tokens(module: n.Module, scanned: ScanResult) -> FormatTokens:
    """Return the formatter's tokens for the scanned source of `module`."""
    output = FormatTokens(scanned.text)
    _TokenSplitter(output).run(_with_options(module, scanned))
    _pair_brackets(output)
    return output


_OPTION = re.compile(
    r'"[^"]*"|'  # skips the colon in `role("orders:read")`
    r"[a-z_]\w*\s*:\s*(\"[^\"\\]*(?:\\.[^\"\\]*)*\"|\[[^\[\]\"]*\]|[\w.%-]+)",
    re.S,
)


def _with_options(module: n.Module, scanned: ScanResult) -> list[Token]:
    """Return the tokens, with one for the value of each cell option, which stays verbatim."""
    ends: dict[int, int] = {}
    for cell in walk(module, lambda node: isinstance(node, n.Module | n.Cell | n.Interior)):
        if isinstance(cell, n.Cell) and cell.options:
            first = scanned.clean.index("[", cell.name_span.end) + 1
            found = (m for m in _OPTION.finditer(scanned.clean, first, cell.span.end) if m[1])
            for _, option in zip(cell.options, found, strict=False):
                ends[option.start(1)] = option.end(1)
    if not ends:
        return scanned.tokens
    retained, end = [], 0
    for token in scanned.tokens:
        if token.start >= end:
            end = ends.get(token.start, token.end)
            retained.append(Token(token.kind, token.start, end))
    return retained


class _TokenSplitter:
    def __init__(self, output: FormatTokens) -> None:
        self.output = output
        self.lead = ""  # inline block comments before the next token
        self.above: tuple[Comment, ...] = ()

    def run(self, tokens: list[Token]) -> None:
        output, text, end = self.output, self.output.text, 0
        size = len(tokens) + 1
        output.lead, output.rear, output.trails = [""] * size, [""] * size, [""] * size
        output.comma, output.above = [False] * size, [()] * size
        words, starts, ends = output.words, output.starts, output.ends
        fresh = apart = False
        for _, start, stop in tokens:
            if start != end and (gap := text[end:start]) != " ":
                lines = gap.count("\n")
                fresh, apart = fresh or lines > 0, apart or lines > 1
                if "/" in gap:
                    apart = self.comments(end, start)
            end, word = stop, text[start:stop]
            if word == "," and words:
                output.comma[len(words) - 1] = True
                continue
            if self.lead or self.above:
                self.attach_comments()
            words.append(word)
            starts.append(start)
            ends.append(stop)
            output.fresh.append(fresh)
            output.apart.append(apart)
            fresh = apart = False
        self.comments(end, len(text))
        self.attach_comments()
        words.append("")
        starts.append(len(text))
        ends.append(len(text))
        output.fresh.append(True)
        output.apart.append(False)
        retained = len(words)  # Commas have no entries.
        output.lead, output.rear = output.lead[:retained], output.rear[:retained]
        output.trails, output.above = output.trails[:retained], output.above[:retained]
        output.comma = output.comma[:retained]

    def attach_comments(self) -> None:
        """Attach the pending comments to the next token."""
        location = len(self.output.words)
        self.output.lead[location], self.output.above[location] = self.lead, self.above
        self.lead, self.above = "", ()

    def comments(self, start: int, stop: int) -> bool:
        """Assign the comments between two tokens, and return whether a blank line follows."""
        text, output = self.output.text, self.output
        location = len(output.words) - 1
        following = text[stop : stop + 1]
        runs = list(_comment_runs(text, start, stop))
        for index, run in enumerate(runs):
            last = index == len(runs) - 1
            if run.lines == 0 and output.words and not (output.trails[location] or self.above):
                opened = output.words[-1] in ("(", "[")
                closes = following in CLOSERS and output.words[-1] not in OPENERS
                if run.to_end:
                    output.trails[location] = f"{output.rear[location]} {run.text}".lstrip()
                    output.rear[location] = ""
                elif opened and last and following not in (",", ""):
                    self.lead += f"{run.text} "
                elif not last or run.lines_after or closes or following in (",", ""):
                    output.rear[location] += f" {run.text}"
                else:
                    self.lead += f"{run.text} "
            elif last and not run.to_end and not run.lines_after and following not in _NO_LEAD:
                self.lead += f"{run.text} "
                return run.lines > 1
            else:
                self.above += (Comment(run.text, run.lines > 1),)
        return bool(runs) and runs[-1].lines_after > 1


_NO_LEAD = frozenset([",", "", *CLOSERS])


class _CommentRun(NamedTuple):
    """The comments on one line, or one multi-line block comment."""

    text: str
    to_end: bool  # the last comment runs to the end of the line
    lines: int  # newlines before the run
    lines_after: int


def _comment_runs(text: str, start: int, stop: int) -> Iterator[_CommentRun]:
    position, run, lines, before = start, "", 0, 0
    to_end = False
    while True:
        begin = text.find("/", position, stop)
        blank = text[position : stop if begin < 0 else begin]
        lines = blank.count("\n")
        if run and (lines or begin < 0):
            yield _CommentRun(run, to_end, before, lines)
            run = ""
        if begin < 0:
            return
        position = _comment_end(text, begin)
        comment = text[begin:position].rstrip()
        before = before if run else lines
        run = f"{run} {comment}" if run else comment
        to_end = text.startswith("//", begin)


def _comment_end(text: str, start: int) -> int:
    """Return the end of the comment at `start`. Block comments nest."""
    if text.startswith("//", start):
        end = text.find("\n", start)
        return len(text) if end < 0 else end
    depth, position = 0, start
    while edge := COMMENT_EDGE.search(text, position):
        depth += 1 if edge.group() == "/*" else -1
        position = edge.end()
        if depth == 0:
            break
    return position


def _pair_brackets(output: FormatTokens) -> None:
    """Record each bracket's partner and each token's innermost enclosing bracket."""
    around = -1
    stack: list[int] = []
    partner, parent = [-1] * len(output.words), output.parent
    for index, word in enumerate(output.words):
        if word in CLOSERS:
            partner[around], partner[index] = index, around
            around = stack.pop()
        parent.append(around)
        if word in OPENERS:
            stack.append(around)
            around = index
    output.partner = partner
