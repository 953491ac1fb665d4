"""The documents that are open in the editor, and their analyses."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from ..autofix import explain
from ..check import check
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.load import load_text
from ..frontend.program import Program
from ..manifest import load_manifest
from .indexer import build_symbol_index
from .symbol_index import SymbolIndex


@dataclass(frozen=True)
class DocumentAnalysis:
    """The diagnostics of a document version and, if it parses, its program and symbol index."""

    text: str
    diagnostics: tuple[Diagnostic, ...]
    program: Program | None = None
    symbol_index: SymbolIndex = field(default_factory=SymbolIndex)


def analyze_document(path: str, text: str, unsaved: Mapping[Path, str]) -> DocumentAnalysis:
    """Parse and check a document. `unsaved` holds the contents of the other open files."""
    loaded = load_text(text, path, unsaved)
    if loaded.program is None:
        return DocumentAnalysis(text, explain(loaded))
    manifest, about_manifest = load_manifest(path)
    wrong = [found for found in about_manifest if found.severity is Severity.ERROR]
    found = (*wrong, *explain(loaded, check(loaded.program, manifest), manifest))
    return DocumentAnalysis(text, found, loaded.program, build_symbol_index(loaded.program))


@dataclass
class Document:
    """An open document.

    `newest` is its latest analysis and `understood` the latest one that parsed. Both are kept
    because a document rarely parses while the user is typing.
    """

    path: str
    text: str
    newest: DocumentAnalysis | None = None
    understood: DocumentAnalysis | None = None

    def take(self, found: DocumentAnalysis) -> None:
        """Record a finished analysis."""
        self.newest = found
        if found.program is not None:
            self.understood = found

    @property
    def exact(self) -> DocumentAnalysis | None:
        """The analysis of the current text, if it parsed. Only its offsets are reliable."""
        found = self.understood
        return found if found is not None and found.text == self.text else None
