"""The programs that are open in an editor, as far as they are understood."""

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
    """What a text gave: diagnostics, and a program with its atlas unless the text is broken."""

    text: str
    diagnostics: tuple[Diagnostic, ...]
    program: Program | None = None
    symbol_index: SymbolIndex = field(default_factory=SymbolIndex)


def analyze_document(path: str, text: str, unsaved: Mapping[Path, str]) -> DocumentAnalysis:
    """Reads and checks a text; `unsaved` are texts of other files that are open, too."""
    loaded = load_text(text, path, unsaved)
    if loaded.program is None:
        return DocumentAnalysis(text, explain(loaded))
    manifest, about_manifest = load_manifest(path)
    wrong = [found for found in about_manifest if found.severity is Severity.ERROR]
    found = (*wrong, *explain(loaded, check(loaded.program, manifest), manifest))
    return DocumentAnalysis(text, found, loaded.program, build_symbol_index(loaded.program))


@dataclass
class Document:
    """A text that is open. `newest` is what its last study gave, `understood` the last one with a
    program: while somebody types, the text is broken most of the time."""

    path: str
    text: str
    newest: DocumentAnalysis | None = None
    understood: DocumentAnalysis | None = None

    def take(self, found: DocumentAnalysis) -> None:
        """Keeps a study."""
        self.newest = found
        if found.program is not None:
            self.understood = found

    @property
    def exact(self) -> DocumentAnalysis | None:
        """The study of just this text, if there is one with a program: places in it are right."""
        found = self.understood
        return found if found is not None and found.text == self.text else None
