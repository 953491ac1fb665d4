"""The documents that are open in the editor, and their analyses."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from ..check import check
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.program import Program
from ..load import load_text
from ..manifest import load_manifest
from .indexer import build_symbol_index
from .projects import load_entry
from .symbol_index import SymbolIndex


@dataclass(frozen=True)
class DocumentAnalysis:
    """The diagnostics of a document version and, if it parses, its program and symbol index."""

    text: str
    diagnostics: tuple[Diagnostic, ...]
    program: Program | None = None
    symbol_index: SymbolIndex = field(default_factory=SymbolIndex)
    importer: Program | None = None
    """The project's program if it imports the document. `program` is then a view of it."""


def analyze_document(path: str, text: str, unsaved: Mapping[Path, str]) -> DocumentAnalysis:
    """Parse and check a document. `unsaved` holds the contents of the other open files."""
    if (imported := _analyze_as_import(path, text, unsaved)) is not None:
        return imported
    loaded = load_text(text, path, unsaved)
    if loaded.program is None:
        return DocumentAnalysis(text, loaded.diagnostics)
    manifest, about_manifest = load_manifest(path)
    wrong = [found for found in about_manifest if found.severity is Severity.ERROR]
    found = (*wrong, *loaded.diagnostics, *check(loaded.program, manifest))
    return DocumentAnalysis(text, found, loaded.program, build_symbol_index(loaded.program))


def _analyze_as_import(
    path: str, text: str, unsaved: Mapping[Path, str]
) -> DocumentAnalysis | None:
    """Analyze a file as a part of its project's program, whose other files it may use."""
    loaded = load_entry(path, {**unsaved, Path(path).resolve(): text})
    program = None if loaded is None else loaded.program
    sources = () if program is None else program.sources
    source = next((one for one in sources if one.path == path), None)
    if program is None or source is None:
        return None
    found = check(program, load_manifest(program.source.path)[0])
    own = tuple(one for one in found if one.span is not None and one.span.source is source)
    viewed = replace(program, source=source, analyses={})
    return DocumentAnalysis(text, own, viewed, build_symbol_index(program), program)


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
