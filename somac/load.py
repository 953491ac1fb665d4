"""Loads a program by reading its source files and following their imports."""

import os
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path

from somart.core.base.lazy_dataclass import Frozen
from somart.core.base.source_digests import digest_of, sources_in
from somart.core.base.text_decoding import TextDecodingError, decode_text, normalize_line_ends

from .frontend import nodes as n
from .frontend.base import limits
from .frontend.constant_types import ConstantTypes, FieldDefault
from .frontend.declarations.program_scale import with_program_scale
from .frontend.diagnostics import Diagnostic, Severity
from .frontend.imports import Imports, module_name
from .frontend.linking.desugar import desugar
from .frontend.linking.import_paths import (
    ImportFailed,
    Root,
    resolve,
    searched_paths,
    with_file_of_same_name,
)
from .frontend.linking.migration_files import with_former_cells, with_migration_files
from .frontend.linking.module_names import needs_unique_names, with_unique_names
from .frontend.linking.translation_files import CODE, FOLDER, catalogue_paths, read_catalogue
from .frontend.manifest_file import MANIFEST
from .frontend.parser import ParseResult, parse
from .frontend.program import Program, TranslationFile
from .frontend.source import Source, Span
from .input_files import Digests, installed_inputs
from .pages import with_pages_lowered
from .pages.library import imports_of
from .resolve.code.scenario_helpers import with_scenario_helpers
from .workflows import with_workflows_lowered
lazy from .analyses.checked_constant import CheckedConstant
lazy from .pages.kept_pages import KeptPages

Parser = Callable[[Source], ParseResult]

_SAVED: Mapping[Path, str] = frozendict()


class LoadResult(Frozen):
    """The result of loading. `program` is None if and only if a diagnostic is an error."""

    program: Program | None
    diagnostics: tuple[Diagnostic, ...]
    files: tuple[str, ...]
    """The files that were read, and those that could not be."""
    inputs: Digests
    """The paths that the result depends on, each with its digest from before it was read."""


def load(
    path: str | Path,
    also: Sequence[str | Path] = (),
    parser: Parser = parse,
    pages: KeptPages | None = None,
) -> LoadResult:
    """Load the file at `path`, the test files in `also` and all their imports, each file once.

    `pages` has the lowered pages of an earlier version, and gets those of this one.
    """
    shown = str(path)
    inputs = {name: digest_of(name) for name in (shown, str(Path(path).parent / MANIFEST))}
    try:
        text = read_source(Path(path))
    except OSError as error:
        message = f"cannot read '{shown}': {os_message(error)}"
        return LoadResult(None, (Diagnostic("E030", Severity.ERROR, message),), (), inputs)
    return _Loader(_SAVED, parser, pages, inputs).run(Source(shown, text), also)


def load_text(
    text: str,
    path: str = "app.cell",
    unsaved: Mapping[Path, str] = _SAVED,
    also: Sequence[str | Path] = (),
    parser: Parser = parse,
    pages: KeptPages | None = None,
) -> LoadResult:
    """Load a program whose main file contains `text`, resolving imports relative to `path`.

    `unsaved` maps absolute paths to contents that override those on disk.
    """
    return _Loader(unsaved, parser, pages, {}).run(Source(path, text), also)


def read_source(path: Path) -> str:
    """Return the text of a file. Raises OSError, also if it is too large or cannot be decoded."""
    if path.is_file() and path.stat().st_size > 4 * limits.FILE_CHARACTERS:
        raise OSError(None, f"file is longer than {4 * limits.FILE_CHARACTERS} bytes")
    try:
        return decode_source(path.read_bytes())
    except ValueError as error:  # a NUL in the path
        raise OSError(None, "file name contained an unexpected NUL byte") from error


def decode_source(data: bytes) -> str:
    """Decode a source and normalize its line ends to LF. Raise `OSError` if it cannot be decoded.

    Normalizing makes string literals independent of how the file was checked out.
    """
    try:
        text = decode_text(data, keep_line_ends=True)
    except TextDecodingError as error:
        raise OSError(None, f"stream did not contain valid UTF-8 ({error})") from error
    # A lone CR stays in a string, unless it ends the lines.
    return text.replace("\r\n", "\n") if "\n" in text else normalize_line_ends(text)


def os_message(error: OSError) -> str:
    """Format an OS error for a diagnostic, with its errno if it has one."""
    if error.errno is None:
        return str(error.args[-1])
    return f"{os.strerror(error.errno)} (os error {error.errno})"


def type_constant(constant: n.Expr, program: Program, default: FieldDefault) -> ConstantTypes:
    """Return what the type checker decides for a constant."""
    return CheckedConstant(constant, program, default)


class _Loader:
    def __init__(
        self, unsaved: Mapping[Path, str], parser: Parser, pages: KeptPages | None, inputs: Digests
    ) -> None:
        self.inputs = inputs
        self.parser = parser
        self.pages = pages
        self.unsaved = unsaved
        self.roots: dict[Source, Root] = {}  # of each file, in the order of loading
        self.modules: list[n.Module] = []
        self.diagnostics: list[Diagnostic] = []
        self.seen: dict[Path, Source | None] = {}
        self.files: list[str] = []
        self.translations: dict[str, TranslationFile] = {}
        self.uses: list[tuple[n.Use, Path]] = []

    def run(self, main: Source, also: Sequence[str | Path]) -> LoadResult:
        """Load the files depth first in source order, which is the order of their cells."""
        self.seen[Path(main.path).resolve()] = main
        self.files.append(main.path)
        project = Root(Path(main.path).parent)
        pending = deque([*self.parse(main, project), *((Path(p), project, None) for p in also)])
        while pending and len(self.diagnostics) < limits.DIAGNOSTICS:
            path, root, span = pending.popleft()
            if source := self.read(path, span):
                pending.extendleft(reversed(self.parse(source, root)))
        self.read_translations(Path(main.path).parent)
        errors = any(d.severity is Severity.ERROR for d in self.diagnostics)
        program = None if errors else self.program(main)
        return LoadResult(program, tuple(self.diagnostics), tuple(self.files), self.inputs)

    def program(self, main: Source) -> Program | None:
        """Combine the parsed files. Return None if that fails."""
        files = [module for module in self.modules if module.migrations]
        modules = [
            n.Module((), (), span=module.span) if module.migrations else module
            for module in self.modules
        ]
        imports = Imports()
        if needs_unique_names(modules):
            imports = self.imports()
            modules, ambiguous = with_unique_names(modules, imports)
            self.diagnostics += ambiguous
            if ambiguous:
                return None
        program = Program(
            main,
            tuple(self.roots),
            tuple(*m.cells for m in modules),
            tuple(modules),
            imports,
            type_constant=type_constant,
            inputs=self.inputs,
            translations=tuple(self.translations.values()),
        )
        program, invalid = with_program_scale(with_former_cells(program, files))
        if not invalid:
            program, invalid = desugar(
                program, modules, partial(with_pages_lowered, kept=self.pages)
            )
        if not invalid:
            program, invalid = with_scenario_helpers(program)
        if not invalid and files:
            program, invalid = with_migration_files(program, files)
        if not invalid:
            program, invalid = with_workflows_lowered(program)
        self.diagnostics += invalid
        return None if invalid else program

    def imports(self) -> Imports:
        imports = Imports(
            {source: {} for source in self.roots},
            {source: root.library for source, root in self.roots.items() if root.library},
        )
        for use, path in self.uses:
            if imported := self.seen[path.resolve()]:
                names = [use.alias] if use.alias else [module_name(imported), *use.parts[-1:]]
                for name in dict.fromkeys(names):
                    imports.files[use.span.source].setdefault(name, []).append(imported)
        return imports

    def parse(self, source: Source, root: Root) -> list[tuple[Path, Root, Span | None]]:
        """Parse a file, and return those that it imports. A directory's are sorted by name."""
        parsed = self.parser(source)
        self.roots[source] = root
        self.diagnostics += parsed.diagnostics
        if parsed.module is None:
            return []
        self.modules.append(parsed.module)
        targets: list[tuple[Path, Root, Span | None]] = []
        for use in imports_of(parsed.module):
            self.depend_on(searched_paths(use, root))
            try:
                path, home = resolve(use, root)
            except ImportFailed as failure:
                self.fail(use.span, *failure.args)
                continue
            self.depend_on(with_file_of_same_name(path))
            if home.library != root.library:  # Python's search path may have found it
                self.inputs.update(installed_inputs([home.library]))
            files = sources_in(path) if os.path.isdir(path) else [path]
            for file in files:
                targets.append((file, home, use.span))
                self.uses.append((use, file))
        return targets

    def read(self, path: Path, use: Span | None) -> Source | None:
        """Read an imported file. Return None if it is already loaded or cannot be read."""
        resolved = path.resolve()
        if resolved in self.seen:
            return None
        self.seen[resolved] = None
        self.files.append(str(path))
        self.depend_on([path])
        try:
            if len(self.seen) > limits.IMPORTED_FILES:
                raise OSError(None, f"more than {limits.IMPORTED_FILES} files")
            text = self.unsaved.get(resolved)
            self.seen[resolved] = Source(str(path), read_source(path) if text is None else text)
        except OSError as error:
            self.fail(use, "E032", f"cannot import '{path}': {os_message(error)}")
        return self.seen[resolved]

    def read_translations(self, project: Path) -> None:
        self.depend_on([project / FOLDER])
        for path in catalogue_paths(project):
            self.depend_on([path])
            try:
                file, errors = read_catalogue(Source(str(path), read_source(path)))
            except OSError as error:
                self.fail(
                    None, CODE, f"cannot read '{path}': {os_message(error)}", "save it as UTF-8"
                )
                continue
            self.diagnostics += errors
            if file and (other := self.translations.setdefault(file.tag, file)) is not file:
                message = f"'{path}' and '{other.source.path}' are for the same language"
                self.fail(None, CODE, message, "merge them")

    def depend_on(self, paths: Iterable[Path]) -> None:
        for path in map(str, paths):
            if path not in self.inputs:
                self.inputs[path] = digest_of(path)

    def fail(self, span: Span | None, code: str, message: str, fix: str | None = None) -> None:
        self.diagnostics.append(Diagnostic(code, Severity.ERROR, message, span, fix=fix))
