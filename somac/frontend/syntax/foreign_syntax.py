"""Hints for syntax and library calls from other languages (design/tooling.md).

A hint explains an error that the parser or a check has already found. The table,
`foreign_syntax.toml`, is loaded on first use, so valid programs do not pay for it.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cache, lru_cache
from pathlib import Path
from typing import NamedTuple
lazy import tomllib

from ..diagnostics import Diagnostic
from ..source import Span
from .lexer import COMMENT_EDGE, RESERVED

_CONTEXT = 300  # characters searched on each side of an error, which bounds regex backtracking
_LISTED_LINES = 5
_GRAMMAR_ERRORS = frozenset(["E001", "E010", "E011", "E012", "E013", "E015"])
_STRING_OR_COMMENT = r'''(?sx)
    (""")(.*?)(""") | (?<!\\)(")((?>\\.|[^"\\])*+)(")
  | (?<!\\)(')((?>\\.|[^'\\\n])*+)(') | (`)([^`]*+)(`)
  | (//|\#(?!\[))([^\n]*)() | /\*
'''
_UNITS = {
    "ms": "ms|millis(econds?)?",
    "s": "s|secs?|seconds?",
    "min": "m|mins?|minutes?",
    "h": "h|hrs?|hours?",
    "d": "d|days?",
    "year": "year",
    "years": "y|yrs?|years",
    "": "",
}


class Hint(NamedTuple):
    """An entry of `foreign_syntax.toml`, which describes the fields."""

    name: str
    message: str
    example: str
    pattern: str = ""
    at_error: bool = False
    code: str = ""
    cascades: bool = False
    names: str = ""

    def added_to(self, diagnostic: Diagnostic) -> Diagnostic:
        """Return the diagnostic with this hint and its example."""
        fix = f"for example, `{self.example}`"
        return replace(diagnostic, hint=self.message, fix=fix, foreign=True, suggestion=None)


class HintMatch(NamedTuple):
    """A hint and the construct that it describes."""

    hint: Hint
    span: Span

    def added_to(self, diagnostic: Diagnostic) -> Diagnostic:
        """Return the diagnostic with the hint, and with Soma's spelling if this is a number."""
        hinted, spelling = self.hint.added_to(diagnostic), respelled_number(self.span.text)
        return replace(hinted, fix=f"write `{spelling}`") if spelling else hinted


def respelled_number(written: str) -> str | None:
    """Return the literal for a number of another language: `1_000`, `0xFF`, `30sec` or `2w`."""
    literal = written.replace("_", "")
    if re.fullmatch(r"0(x[0-9a-fA-F]{1,16}|b[01]{1,64}|o[0-7]{1,22})", literal):
        return str(int(literal, 0))
    if weeks := re.fullmatch(r"([0-9]{1,9}) ?(w|weeks?)", literal):
        return f"{int(weeks[1]) * 7}d"
    for unit, spellings in _UNITS.items():
        if number := re.fullmatch(rf"([0-9]+(\.[0-9]+)?) ?({spellings})", literal):
            return number[1] + unit
    return None


@cache
def hints() -> dict[str, Hint]:
    """Return all hints by name, in order of priority."""
    table = tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8"))
    return {name: Hint(name, **fields) for name, fields in table.items()}


def library_hint(*names: str) -> Hint | None:
    """Return the hint for the first of these function, method or module names that has one."""
    keys = (name.lower().replace("_", "") for name in names)
    return next((h for key in keys for h in hints().values() if key in h.names.split()), None)


@lru_cache(maxsize=2)
def code_only(text: str) -> str:
    """Return `text` with the contents of strings and comments masked, at unchanged offsets."""
    parts, position, pattern = [], 0, re.compile(_STRING_OR_COMMENT)
    while found := pattern.search(text, position):
        parts.append(text[position : found.start()])
        if found[0] == "/*":
            position = _comment_end(text, found.start())
            parts.append(re.sub(".", " ", text[found.start() : position]))
        else:
            opener, contents, closer = (group for group in found.groups() if group is not None)
            parts += (opener, ("_" if closer else " ") * len(contents), closer)
            position = found.end()
    return re.sub(r"[\t\r]", " ", "".join(parts) + text[position:])


def _comment_end(text: str, start: int) -> int:
    depth = 0
    for edge in COMMENT_EDGE.finditer(text, start):
        depth += 1 if edge[0] == "/*" else -1
        if depth == 0:
            return edge.end()
    return len(text)


def syntax_hint(error: Span, code: str, *, whole_line: bool = False) -> HintMatch | None:
    """Return the foreign construct that contains an error, or with `whole_line` is on its line."""
    text, offset = code_only(error.source.text), error.start
    line_start = text.rfind("\n", 0, offset) + 1
    # The `] =` of `let [a, b] = …` assigns to no element.
    valid = "element-assignment" if re.match(r"\s*let\s*[(\[]", text[line_start:offset]) else ""
    for hint in hints().values():
        if not hint.pattern or hint.code not in ("", code) or hint.name == valid:
            continue
        anywhere = whole_line and not (hint.at_error or hint.code)
        pattern = re.compile(hint.pattern, re.MULTILINE)
        for found in pattern.finditer(text, max(offset - _CONTEXT, 0), offset + _CONTEXT):
            start, end = found.end() - len(found[0].lstrip()), found.end()
            is_complete = end < offset + _CONTEXT  # `$` also matches where the search stops
            on_line = is_complete and start >= line_start and "\n" not in text[offset:start]
            if start <= offset < end or (anywhere and on_line):
                return HintMatch(hint, Span(error.source, start, end))
    return None


def explain_syntax_errors(errors: Sequence[Diagnostic]) -> list[Diagnostic]:
    """Add hints to a file's syntax errors, and report each kind of foreign construct once."""
    by_hint: dict[str, list[Diagnostic]] = {}
    explained_lines: set[int] = set()
    cascade: set[int] = set()
    others = []
    for error in errors:
        found = _cause(error)
        if found is None:
            others.append(error)
        elif found.span.line not in explained_lines:
            explained_lines |= {found.span.line, _line(error)}
            by_hint.setdefault(found.hint.name, []).append(_explained(error, found))
            if found.hint.cascades:
                cascade.update(_lines_to_next_declaration(found.span))
    if not by_hint:
        return others
    others = [e for e in others if _line(e) not in explained_lines and _line(e) not in cascade]
    return sorted([*map(_merged, by_hint.values()), *others], key=_line)


def _cause(error: Diagnostic) -> HintMatch | None:
    span = error.span
    if span is None or error.code not in _GRAMMAR_ERRORS:
        return None
    if found := syntax_hint(span, error.code, whole_line=True):
        # The parser's own hint for a keyword is more specific than an ambiguous pattern.
        at_keyword = span.source.text[found.span.start : found.span.end] in RESERVED
        return None if at_keyword and error.hint else found
    # The parser notices an incomplete statement, such as `n++`, only at the next token.
    previous = len(code_only(span.source.text)[: span.start].rstrip()) - 1
    if previous < 0 or span.source.position(previous)[0] == span.line:
        return None
    found = syntax_hint(Span(span.source, previous, previous), "")
    return None if found is None or found.hint.at_error else found


def _lines_to_next_declaration(span: Span) -> range:
    text = code_only(span.source.text)
    following = re.compile(r"\n *(?:on|cell) ").search(text, span.end)
    last_line, _ = span.source.position(following.start() if following else len(text))
    return range(span.line, last_line + 1)


def _explained(error: Diagnostic, found: HintMatch) -> Diagnostic:
    """Keep the parser's message if it is about a symbol of the construct; otherwise replace it."""
    assert error.span is not None
    hinted, offset = found.added_to(error), error.span.start
    if found.span.start <= offset < found.span.end and not error.span.source.text[offset].isalpha():
        return hinted
    return replace(hinted, code="E040", message=found.hint.message, span=found.span, hint=None)


def _merged(errors: Iterable[Diagnostic]) -> Diagnostic:
    first, *rest = sorted(errors, key=_line)
    if not rest:
        return first
    lines = ", ".join(str(_line(error)) for error in rest[:_LISTED_LINES])
    more = ", …" if len(rest) > _LISTED_LINES else ""
    return replace(first, notes=(f"also on line{'s' if len(rest) > 1 else ''} {lines}{more}",))


def _line(error: Diagnostic) -> int:
    return 0 if error.span is None else error.span.line
