"""The documents that are open in the editor, and their analyses."""

from collections.abc import Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field, replace
from pathlib import Path

from ..check.passes import Checker
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.program import Program
from ..kept_program import KeptProgram
from ..load import LoadResult, load_text
from ..manifest import load_manifest
from ..pages.kept_pages import KeptPages
from .indexer import build_symbol_index
from .module_check import ModuleCheck
from .parse_cache import cached_parse
from .projects import load_entry, load_module, project_files
from .slow_diagnostics import SlowDiagnostics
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
    is_partial: bool = False
    """Whether `importer` has only the document and its imports, since the rest does not load."""


def analyze_document(path: str, text: str, unsaved: Mapping[Path, str]) -> DocumentAnalysis:
    """Parse, check and index a document. `unsaved` holds the contents of the other open files."""
    return _with_index(DocumentCheck(path, text, unsaved).complete())


def index_document(path: str, text: str, unsaved: Mapping[Path, str]) -> DocumentAnalysis:
    """Parse and index a document, without checking it."""
    return _with_index(_load(path, text, unsaved))


def _with_index(loaded: DocumentAnalysis) -> DocumentAnalysis:
    program = loaded.importer or loaded.program
    return loaded if program is None else replace(loaded, symbol_index=build_symbol_index(program))


def _load(
    path: str, text: str, unsaved: Mapping[Path, str], pages: KeptPages | None = None
) -> DocumentAnalysis:
    """Load a file as a part of its project's program, or else by itself."""
    unsaved = {**unsaved, Path(path).resolve(): text}
    entry = load_entry(path, unsaved, pages)
    if entry is not None and entry.program is None:
        return _in_broken_project(path, text, entry, unsaved)
    if entry is not None and entry.program is not None and path in entry.files:
        return _view(path, text, entry.program)
    loaded = load_text(text, path, unsaved, parser=cached_parse, pages=None if entry else pages)
    # A new file, which nothing imports yet, has imports that start at the project's root.
    if entry is not None and loaded.program is None:
        loaded = load_module(path, unsaved)
        if loaded.program is not None:
            return _view(path, text, loaded.program)
    return DocumentAnalysis(text, loaded.diagnostics, loaded.program)


def _in_broken_project(
    path: str, text: str, entry: LoadResult, unsaved: Mapping[Path, str]
) -> DocumentAnalysis:
    """Load a file with its imports. It shows the errors of the project's load that are in those."""
    if own := tuple(d for d in entry.diagnostics if d.span and d.span.source.path == path):
        return DocumentAnalysis(text, own)
    module = load_module(path, unsaved)
    reported = entry.diagnostics if path in entry.files else module.diagnostics
    errors = tuple(d for d in reported if d.span and d.span.source.path in module.files)
    if errors or module.program is None:
        return DocumentAnalysis(text, errors)
    return replace(_view(path, text, module.program), is_partial=True)


def _view(path: str, text: str, importer: Program) -> DocumentAnalysis:
    source = next(source for source in importer.sources if source.path == path)
    view = replace(importer, source=source)
    return DocumentAnalysis(text, (), view, importer=importer)


def check_module(
    path: str, files: Sequence[str], unsaved: Mapping[Path, str]
) -> ModuleCheck | None:
    """Check a file with its imports, unless that fails to load or has all the program's `files`."""
    loaded = load_module(path, unsaved)
    if loaded.program is None or set(files) <= set(loaded.files):
        return None
    return ModuleCheck(path, loaded.program, files, unsaved)


class DocumentCheck:
    """The check of one version of a document. Its phases are loading, `early` and `complete`."""

    def __init__(
        self, path: str, text: str, unsaved: Mapping[Path, str], kept: KeptProgram | None = None
    ) -> None:
        self._loaded = _load(path, text, unsaved, kept.pages if kept else None)
        self._checker: Checker | None = None
        self._manifest_errors: list[Diagnostic] = []
        program = self._loaded.importer or self._loaded.program
        if program is not None and self._loaded.is_partial:
            module = ModuleCheck(path, program, map(str, project_files(path)), unsaved)
            self._loaded = replace(self._loaded, diagnostics=module.errors)
        elif program is not None:
            program = kept.updated(program) if kept else program
            if self._loaded.importer is None:
                self._loaded = replace(self._loaded, program=program)
            else:
                self._loaded = _view(path, text, program)
            manifest, diagnostics = load_manifest(program.source.path)
            self._checker = Checker(program, manifest)
            self._manifest_errors = [d for d in diagnostics if d.severity is Severity.ERROR]

    def early(self) -> DocumentAnalysis:
        """Return the analysis without the slow diagnostics, such as those about costs."""
        if self._checker is None:
            return self._loaded
        return self._with(self._checker.early_diagnostics())

    def complete(self) -> DocumentAnalysis:
        """Return the analysis with all diagnostics."""
        if self._checker is None:
            return self._loaded
        return self._with(self._checker.diagnostics())

    def _with(self, diagnostics: tuple[Diagnostic, ...]) -> DocumentAnalysis:
        loaded = self._loaded
        if loaded.importer is not None and loaded.program is not None:
            source = loaded.program.source
            own = tuple(d for d in diagnostics if d.span is not None and d.span.source is source)
        else:
            own = (*self._manifest_errors, *loaded.diagnostics, *diagnostics)
        # The spans of a kept program move with the next edit, but these describe this text.
        return replace(loaded, diagnostics=tuple(replace(d, span=copy(d.span)) for d in own))


@dataclass
class Document:
    """An open document.

    `newest` is its latest analysis and `understood` the latest one that parsed. Both are kept
    because a document rarely parses while the user is typing. They serve navigation, and the
    server does not check them. `checked` is the latest complete check, on the `kept` program.
    """

    path: str
    text: str
    newest: DocumentAnalysis | None = None
    understood: DocumentAnalysis | None = None
    checked: DocumentAnalysis | None = None
    kept: KeptProgram = field(default_factory=KeptProgram)
    slow_diagnostics: SlowDiagnostics = field(default_factory=SlowDiagnostics)
    shown: SlowDiagnostics = field(default_factory=SlowDiagnostics)
    """What the latest check of the whole program has published."""
    program_files: Sequence[str] = ()
    """The files of the program that imports it, if it can be checked before them."""

    def note_program(self, analysis: DocumentAnalysis) -> None:
        """Update `program_files`, if the whole program has loaded."""
        if analysis.program is None or analysis.is_partial:
            return
        importer = analysis.importer
        # Without file scopes, a name may refer to another file even if an import declares it.
        if importer is not None:
            self.program_files = [source.path for source in importer.sources]
        else:
            self.program_files = ()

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
