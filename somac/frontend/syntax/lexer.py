"""The lexer: splits source text into tokens, reports lexical errors and blanks out comments.

The grammar works on characters and does not itself need tokens. The lexer finds the errors that are
reported before any syntax error, limits nesting before any recursive pass runs, and provides
comment-free text to the parser and tokens to error recovery and diagnostics.
"""

import re
import unicodedata
from bisect import bisect_left
from dataclasses import dataclass, field
from typing import NamedTuple

from somart.core.base.lazy_dataclass import Frozen

from ..base import limits
from .nested_strings import masked_string

RESERVED = frozenset(
    [
        *("let", "return", "if", "else", "for", "in", "while", "break", "continue"),
        *("require", "match", "try", "true", "false"),
    ]
)
"""Strict keywords. As identifiers they can only be field names."""

SECTION_WORDS = frozenset(
    [
        *("use", "cell", "interior", "promise", "await", "on", "where", "every", "after"),
        *("assert", "variants", "catch"),
    ]
)

HARD_KEYWORDS = RESERVED | SECTION_WORDS
CONTEXTUAL_KEYWORDS = frozenset(
    [
        "state",
        "type",
        "effect",
        "guard",
        "initial",
        "test",
        "signal",
        "emit",
        "memory",
        "face",
        "property",
        "scale",
    ]
)

OPENERS = {"(": ")", "[": "]", "{": "}"}
CLOSERS = {")": "(", "]": "[", "}": "{"}

# Unicode whitespace, excluding the separator control characters.
BLANKS = r"[\t\n\x0b\x0c\r \x85\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000]+"
AMOUNT = r"[0-9]+(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?"

# A match includes the whitespace before the token. Each group is named after its token kind, except
# that `prefix` and `bracket` are operators, which are counted against limits.
TOKEN = re.compile(
    rf"""
    (?>{BLANKS})?+(?:
    (?P<name>[A-Za-z_][A-Za-z0-9_]*)
  | (?P<bracket>[(){{}}\[\]])
  | (?P<line>//[^\n]*)
  | (?P<comment>/\*)
  | (?P<op>\|>|\|\||&&|\?\?|==|!=|<=|>=|\+=|-=|\*=|/=|->|=>|\.\.\.?|[+*/%<>?=.,:])
  | (?P<string>\"\"\"(?:[^"]|"(?!""))*\"\"\"|"(?!"")[^"\\]*(?:\\.[^"\\]*)*")
  | (?P<badnumber>[0-9]+(?:\.[0-9]+)?[eE][+-](?![0-9]))
  | (?P<duration>{AMOUNT}(?:ms|s|min|h|d|years?)(?![A-Za-z0-9_]))
  | (?P<percent>{AMOUNT}%)
  | (?P<number>{AMOUNT})
  | (?P<prefix>[-!])
  | (?P<quote>")
  | (?P<end>\Z)
    )
    """,
    re.VERBOSE | re.DOTALL,
)
_PLAIN = frozenset(["name", "op", "number", "duration", "percent"])
_BLANKS = re.compile(BLANKS)
COMMENT_EDGE = re.compile(r"/\*|\*/")


class Token(NamedTuple):
    """A token. `kind` is name (including keywords), number, duration, percent, string or op."""

    kind: str
    start: int
    end: int


_make = tuple.__new__  # creates a Token in a third of its constructor's time


class SyntaxProblem(Frozen):
    """An error at a range of offsets, which becomes a `Diagnostic` once it is tied to a source."""

    code: str
    message: str
    start: int
    end: int
    hint: str | None = None
    fix: str | None = None
    suggestion: str | None = None  # the keyword that may be meant


@dataclass
class ScanResult:
    """The lexer's output. `clean` is `text` with comments and errors blanked in place."""

    text: str
    clean: str
    tokens: list[Token]
    problems: list[SyntaxProblem]
    fatal: bool = False  # the text cannot be parsed
    _starts: list[int] | None = field(default=None, repr=False)

    def token_at(self, offset: int) -> int:
        """Return the index of the first token at or after `offset`."""
        if self._starts is None:
            self._starts = [t.start for t in self.tokens]
        return bisect_left(self._starts, offset)

    def word(self, index: int) -> str:
        """Return the text of a token, or "" past the last one."""
        if index >= len(self.tokens):
            return ""
        token = self.tokens[index]
        return self.text[token.start : token.end]


class _Scanner:
    def __init__(self, text: str) -> None:
        self.text = text
        self.tokens: list[Token] = []
        self.problems: list[SyntaxProblem] = []
        self.gaps: list[tuple[int, int, str]] = []  # ranges, and the text that fills them
        self.open: list[str] = []
        self.braces = 0
        self.prefixes = 0  # consecutive prefix operators up to the last token
        self.fatal = False

    def run(self) -> ScanResult:
        text, match, append = self.text, TOKEN.match, self.tokens.append
        position, size = 0, len(text)
        while position < size and not self.fatal:
            found = match(text, position)
            if found is None:
                position = self.unexpected(position)
                continue
            kind = found.lastgroup or ""
            start, position = found.span(kind)
            if kind in _PLAIN:
                append(_make(Token, (kind, start, position)))
            else:
                position = self.special(kind, start, position)
        return ScanResult(text, self.cleaned(), self.tokens, self.problems, self.fatal)

    def special(self, kind: str, start: int, end: int) -> int:
        if kind == "bracket":
            self.tokens.append(Token("op", start, end))
            self.bracket(start, end)
        elif kind == "string":
            return self.string(start, end)
        elif kind == "prefix":
            self.prefix(start, end)
        elif kind == "line":
            self.gaps.append((start, end, " "))
        elif kind == "comment":
            return self.comment(start)
        elif kind == "quote":
            self.problem("E002", "unterminated string", start, start + 1, 'close it with `"`')
            self.fatal = True
        elif kind == "badnumber":
            self.problem("E004", "invalid number", start, end, "an exponent needs digits: 1e-3")
            self.gaps.append((start, end, "0"))  # a valid number avoids follow-on errors
        return end

    def string(self, start: int, end: int) -> int:
        literal = self.text[start:end]
        if "{" in literal and not literal.startswith('"""'):
            masked = masked_string(self.text, start) or literal
            if len(masked) > len(literal):
                end = start + len(masked)
                self.gaps.append((start, end, masked))
        self.tokens.append(_make(Token, ("string", start, end)))
        return end

    def bracket(self, start: int, end: int) -> None:
        text = self.text[start]
        if text in OPENERS:
            self.open.append(text)
            self.braces += text == "{"
            if len(self.open) > limits.BRACKET_DEPTH:
                self.limit(f"more than {limits.BRACKET_DEPTH} open brackets", start, end)
            elif self.braces > limits.BLOCK_DEPTH:
                self.limit(f"more than {limits.BLOCK_DEPTH} open braces", start, end)
        elif self.open and self.open[-1] == CLOSERS[text]:
            self.open.pop()
            self.braces -= text == "}"

    def prefix(self, start: int, end: int) -> None:
        before = self.tokens[-1] if self.tokens else Token("op", 0, 0)
        self.prefixes = (
            self.prefixes + 1 if self.text[before.start : before.end] in ("-", "!") else 1
        )
        self.tokens.append(Token("op", start, end))
        if self.prefixes > limits.PREFIX_OPERATORS:
            self.limit(f"more than {limits.PREFIX_OPERATORS} prefix operators", start, end)

    def limit(self, what: str, start: int, end: int) -> None:
        self.problem("E020", f"nested too deeply: {what}", start, end)
        self.fatal = True

    def comment(self, start: int) -> int:
        depth, position = 0, start
        while edge := COMMENT_EDGE.search(self.text, position):
            depth += 1 if edge.group() == "/*" else -1
            position = edge.end()
            if depth == 0:
                self.gaps.append((start, position, " "))
                return position
            if depth > limits.COMMENT_DEPTH:
                deep = edge.start()
                self.limit(f"more than {limits.COMMENT_DEPTH} open comments", deep, deep + 2)
                return len(self.text)
        self.problem("E003", "unterminated block comment", start, start + 2, "close it with `*/`")
        self.fatal = True
        return len(self.text)

    def unexpected(self, position: int) -> int:
        if blanks := _BLANKS.match(self.text, position):
            position = blanks.end()
        character = self.text[position]
        control = unicodedata.category(character) == "Cc"  # unsafe to print to a terminal
        shown = f"\\u{{{ord(character):x}}}" if control else character
        message = f"unexpected character '{shown}'"
        self.problem("E001", message, position, position + 1, _hint(self.text, position))
        self.gaps.append((position, position + 1, " "))
        self.fatal = self.fatal or len(self.problems) >= limits.DIAGNOSTICS
        return position + 1

    def problem(
        self, code: str, message: str, start: int, end: int, hint: str | None = None
    ) -> None:
        self.problems.append(SyntaxProblem(code, message, start, end, hint))

    def cleaned(self) -> str:
        parts, position = [], 0
        for start, end, filler in self.gaps:
            parts.append(self.text[position:start])
            parts.append(filler * ((end - start) // len(filler)))
            position = end
        parts.append(self.text[position:])
        return "".join(parts)


_HINTS = {
    "\ufeff": "the file begins with a byte-order mark: save it as UTF-8 without one",
    "~": "Soma has no `~` operator: use bnot(a)",
}


def _hint(text: str, position: int) -> str | None:
    character = text[position]
    if character in _HINTS:
        return _HINTS[character]
    if character.isalpha():
        return "names consist of ASCII letters, digits and `_`"
    return None


def scan(text: str) -> ScanResult:
    """Tokenize `text` and collect its lexical errors."""
    return _Scanner(text).run()


def describe_token(scanned: ScanResult, index: int) -> str:
    """Describe the token at `index` for the "found …" part of a diagnostic."""
    if index >= len(scanned.tokens):
        return "end of file"
    token, text = scanned.tokens[index], scanned.word(index)
    if token.kind == "name":
        return text.capitalize() if text in CONTEXTUAL_KEYWORDS else f"'{text}'"
    if token.kind in ("number", "duration", "percent"):
        return f"number '{text}'"
    if token.kind == "string":
        quotes = 3 if text.startswith('"""') else 1
        inner = text[quotes:-quotes]
        return f'string "{inner if len(inner) <= 40 else inner[:40] + "…"}"'
    return f"'{text}'"
