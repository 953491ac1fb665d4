"""The programs that `soma fix` rewrites, loaded and checked once for each version of their text."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from ...check import check
from ...check.context import CheckContext
from ...formatter import format_text
from ...frontend.base.gc_pause import gc_paused
from ...frontend.diagnostics import Diagnostic, Severity
from ...load import LoadResult, load, load_text, read_source
from ...manifest import load_manifest
from ..base.atomic_write import write_in_place
from ..pipeline.module_cache import cached_parser

Texts = Mapping[Path, str]
"""The new contents of some files, by their absolute paths."""


@dataclass
class _Version:
    texts: Texts
    loaded: LoadResult

    @cached_property
    def errors(self) -> list[Diagnostic]:
        program, diagnostics = self.loaded.program, self.loaded.diagnostics
        if program is not None:
            with gc_paused():
                diagnostics = check(program, load_manifest(program.source.path)[0], warns=False)
        return [d for d in diagnostics if d.severity is Severity.ERROR]


class FolderPrograms:
    """The program `main`, and the others in its folder, which share its manifest."""

    def __init__(self, main: Path) -> None:
        self.main = main
        self._latest: dict[Path, _Version] = {}

    @cached_property
    def mains(self) -> list[Path]:
        """The main files. A file that another one imports is no program itself."""
        imports: dict[Path, set[Path]] = {}
        for main in (self.main, *sorted(self.main.parent.glob("*.cell"))):
            if not any(main.resolve() in files for files in imports.values()):
                imports[main] = {Path(file).resolve() for file in self.load(main).files}
        return sorted(x for x in imports if not any(imports[x] < y for y in imports.values()))

    def load(self, main: Path, texts: Texts | None = None) -> LoadResult:
        """Load a program as it would be if some files had new `texts`."""
        return self._version(main, texts or {}).loaded

    def context(self, main: Path, texts: Texts | None = None) -> CheckContext | None:
        """Return the context in which to check a program, or None if it cannot be loaded."""
        program = self.load(main, texts).program
        return None if program is None else CheckContext(program, load_manifest(main)[0])

    def errors(self, texts: Texts) -> list[Diagnostic]:
        """Return the errors that the programs would have with new `texts`."""
        return [*self._version(main, texts).errors for main in self.mains]

    def write(self, texts: Texts, keeps_format: bool = True) -> None:
        """Write the changed files, and keep those formatted that were. Raises OSError."""
        for file, text in texts.items():
            if text != (old := read_source(file)):
                self._latest.clear()
                vars(self).pop("mains", None)  # a file that had a syntax error may import others
                was_formatted = keeps_format and format_text(old).text == old
                write_in_place(file, (was_formatted and format_text(text).text) or text)

    def _version(self, main: Path, texts: Texts) -> _Version:
        changed = {file: text for file, text in texts.items() if text != read_source(file)}
        latest = self._latest.get(main)
        if latest is None or latest.texts != changed:
            latest = self._latest[main] = _Version(changed, _load(main, changed))
        return latest


@gc_paused()
def _load(main: Path, texts: Texts) -> LoadResult:
    try:
        text = texts[main.resolve()] if main.resolve() in texts else read_source(main)
    except OSError:
        return load(main)  # which reports why
    with cached_parser(str(main)) as parser:
        return load_text(text, str(main), texts, parser=parser)
