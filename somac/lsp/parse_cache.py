"""Keeps the parse result of each file, so that an edit parses only the file that has changed."""

import threading
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple

from ..frontend.diagnostics import Diagnostic
from ..frontend.parser import ParseResult, parse
from ..frontend.source import Source, Span
from ..frontend.syntax.tree_codec import decoded, encoded

CACHED_CHARACTERS = 2_000_000
"""The total length of the cached files. Their trees take about 50 MB."""


class _Entry(NamedTuple):
    text: str
    tree: Any  # encoded, or None if the file has errors
    diagnostics: tuple[Diagnostic, ...]

    def result_for(self, source: Source) -> ParseResult:
        """Return new nodes and diagnostics, whose spans are in `source`."""
        module = None if self.tree is None else decoded(self.tree, source)
        return ParseResult(module, tuple(_moved_to(source, error) for error in self.diagnostics))


class ParseCache:
    """The latest parse result of each path. The least recently used ones are evicted.

    Trees are stored as plain data, because later passes identify nodes and sources by identity and
    cache values on them. Two programs therefore never share a node.
    """

    def __init__(self, max_characters: int = CACHED_CHARACTERS) -> None:
        self._max_characters = max_characters
        self._characters = 0
        self._entries: dict[str, _Entry] = {}  # by path, least recently used first
        self._lock = threading.Lock()

    def parse(self, source: Source) -> ParseResult:
        """Return what `parse` would, without parsing if the file is unchanged."""
        entry = self._entries.get(source.path)
        # A tree that is too deep to be decoded or encoded is parsed each time.
        if entry is not None and entry.text == source.text:
            self._store(source.path, entry)
            with suppress(RecursionError):
                return entry.result_for(source)
        result = parse(source)
        with suppress(RecursionError):
            tree = encoded(result.module)
            self._store(source.path, _Entry(source.text, tree, result.diagnostics))
        return result

    def _store(self, path: str, entry: _Entry) -> None:
        with self._lock:
            if path in self._entries:
                self._evict(path)
            self._entries[path] = entry
            self._characters += len(entry.text)
            while self._characters > self._max_characters:
                self._evict(next(iter(self._entries)))

    def _evict(self, path: str) -> None:
        self._characters -= len(self._entries.pop(path).text)


def _moved_to(source: Source, diagnostic: Diagnostic) -> Diagnostic:
    span = diagnostic.span
    assert span is not None, "a syntax error has a location"
    return replace(diagnostic, span=Span(source, span.start, span.end))


cached_parse = ParseCache().parse
"""The parser for everything that the language server loads."""
