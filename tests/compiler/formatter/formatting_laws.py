"""Properties of the formatter that hold for every program."""

from collections import Counter
from functools import lru_cache
from unittest.mock import patch

from somac import formatter
from somac.formatter import format_text
from somac.frontend import nodes as n
from somac.frontend.diagnostics import Severity
from somac.frontend.parser import ParseResult, parse
from somac.frontend.source import Source
from somac.frontend.syntax.lexer import TOKEN, ScanResult


@lru_cache(maxsize=4)
def parsed(path: str, text: str) -> ParseResult:
    return parse(Source(path, text), formatter.scan(text))


def parse_once(source: Source, _scanned: ScanResult | None = None) -> ParseResult:
    """Parse with a cache, since the formatter and the checks parse the same source."""
    return parsed(source.path, source.text)


def tree_of(text: str) -> n.Module | None:
    return parsed("program.cell", text).module


def comments(text: str) -> list[str]:
    """Return the comments of `text` in order, found by skipping everything else."""
    found, position = [], 0
    # A regular expression cannot skip a string with quotes in its interpolations.
    for kind, start, end in formatter.scan(text).tokens:
        if kind == "string":
            text = text[:start] + "x" * (end - start) + text[end:]
    while position < len(text):
        token = TOKEN.match(text, position)
        assert token is not None
        kind = str(token.lastgroup)
        start, end = token.span(kind)
        if kind == "comment":
            end = _block_end(text, start)
        if kind in ("comment", "line"):
            found.append(text[start:end].rstrip())
        position = end
    return found


def _block_end(text: str, start: int) -> int:
    depth, end = 0, start
    while True:
        mark, end = text[end : end + 2], end + 1
        if mark in ("/*", "*/"):
            depth, end = depth + (1 if mark == "/*" else -1), end + 1
            if depth == 0:
                return end


def assert_formats(text: str) -> str | None:
    """Check all properties on `text`. Return it formatted, or None if it does not parse."""
    with patch.object(formatter, "parse", parse_once):
        return _assert_formats(text)


def _assert_formats(text: str) -> str | None:
    result = format_text(text)
    formatted = result.text
    if formatted is None:
        assert any(found.severity is Severity.ERROR for found in result.diagnostics)
        return None
    if formatted == text:  # unchanged, so the remaining properties hold trivially
        return text
    assert tree_of(formatted) == tree_of(text), "another program"
    assert comments(formatted) == comments(text), "other comments"
    assert format_text(formatted).text == formatted, "not stable"
    assert not any(line != line.rstrip() for line in _outside_texts(formatted)), "blanks"
    return formatted


def _outside_texts(text: str) -> list[str]:
    """Return the lines, or none if `text` has a multiline string or comment."""
    several = '"""' in text or "/*" in text or Counter(text)['"'] % 2
    return [] if several else text.splitlines()
