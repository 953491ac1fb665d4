"""Loads a program by reading its source files and following their imports."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Mapping
from pathlib import Path

from somart.base.text_decoding import TextDecodingError, decode_text, normalize_line_ends

from . import limits
from . import nodes as n
from .desugar import desugar
from .diagnostics import Diagnostic, Severity
from .editions import edition_of
from .lazy_dataclass import Frozen
from .parser import parse
from .program import Program
from .source import Source, Span

_SAVED: Mapping[Path, str] = {}


class LoadResult(Frozen):
    """The result of loading. `program` is None if and only if a diagnostic is an error."""

    program: Program | None
    diagnostics: tuple[Diagnostic, ...]
    files: tuple[str, ...] = ()
    """The files that were read, and those that could not be."""


class _ImportFailed(Exception):
    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


def load(path: str | Path) -> LoadResult:
    """Load the file at `path` and everything that it imports, each file once."""
    shown = str(path)
    try:
        text = read_source(Path(path))
    except OSError as error:
        message = f"cannot read '{shown}': {os_message(error)}"
        return LoadResult(None, (Diagnostic("E030", Severity.ERROR, message),))
    return load_text(text, shown)


def load_text(
    text: str,
    path: str = "app.cell",
    unsaved: Mapping[Path, str] = _SAVED,
    edition: str | None = None,
) -> LoadResult:
    """Load a program whose main file contains `text`, resolving imports relative to `path`.

    `unsaved` maps absolute paths to contents that override those on disk, and `edition` overrides
    the one in the manifest.
    """
    return _Loader(unsaved, edition or edition_of(path)).run(Source(path, text))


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
    # Older editions have no escape for CR, so a lone one stays unless it ends the lines.
    return text.replace("\r\n", "\n") if "\n" in text else normalize_line_ends(text)


def os_message(error: OSError) -> str:
    """Format an OS error for a diagnostic, with its errno if it has one."""
    if error.errno is None:
        return str(error.args[-1])
    return f"{os.strerror(error.errno)} (os error {error.errno})"


class _Loader:
    def __init__(self, unsaved: Mapping[Path, str], edition: str | None) -> None:
        self.edition = edition
        self.unsaved = unsaved
        self.sources: list[Source] = []
        self.modules: list[n.Module] = []
        self.diagnostics: list[Diagnostic] = []
        self.seen: set[Path] = set()
        self.files: list[str] = []

    def run(self, main: Source) -> LoadResult:
        """Load the main file and its imports, depth first in source order."""
        self.seen.add(Path(main.path).resolve())
        self.files.append(main.path)
        self.module(main)
        errors = any(d.severity is Severity.ERROR for d in self.diagnostics)
        found = tuple(self.diagnostics)
        if errors:
            return LoadResult(None, found, tuple(self.files))
        program = Program(
            main,
            tuple(self.sources),
            tuple(c for m in self.modules for c in m.cells),
            tuple(p for m in self.modules for p in m.protocols),
            self.edition,
            tuple(self.modules),
        )
        program, invalid = desugar(program, self.modules)
        return LoadResult(None if invalid else program, (*found, *invalid), tuple(self.files))

    def module(self, main: Source) -> None:
        """Parse `main` and its imports from a worklist. This order is the order of their cells."""
        pending: deque[Source | tuple[Path, n.Use]] = deque([main])
        while pending and len(self.diagnostics) < limits.DIAGNOSTICS:
            entry = pending.popleft()
            source = entry if isinstance(entry, Source) else self.read(*entry)
            if source is None:
                continue
            parsed = parse(source, edition=self.edition)
            self.sources.append(source)
            self.diagnostics += parsed.diagnostics
            if parsed.module is None:
                continue
            self.modules.append(parsed.module)
            targets = [(p, use) for use in parsed.module.uses for p in self.targets(source, use)]
            pending.extendleft(reversed(targets))

    def read(self, path: Path, use: n.Use) -> Source | None:
        """Read an imported file. Return None if it is already loaded or cannot be read."""
        resolved = path.resolve()
        if resolved in self.seen:
            return None
        self.seen.add(resolved)
        self.files.append(str(path))
        try:
            if len(self.seen) > limits.IMPORTED_FILES:
                raise OSError(None, f"more than {limits.IMPORTED_FILES} files")
            text = self.unsaved.get(resolved)
            return Source(str(path), read_source(path) if text is None else text)
        except OSError as error:
            self.fail(use.span, "E032", f"cannot import '{path}': {os_message(error)}")
            return None

    def targets(self, source: Source, use: n.Use) -> list[Path]:
        """Return the files that an import refers to. Those of a directory are sorted by name."""
        try:
            path = resolve(Path(source.path).parent, use)
        except _ImportFailed as failure:
            self.fail(use.span, failure.code, failure.message)
            return []
        if path.is_dir():
            return sorted(p for p in path.glob("*.cell") if p.is_file())
        return [path]

    def fail(self, span: Span, code: str, message: str) -> None:
        self.diagnostics.append(Diagnostic(code, Severity.ERROR, message, span))


def resolve(folder: Path, use: n.Use) -> Path:
    """Resolve an import in a file of `folder` to a file or directory."""
    if use.text is not None:
        if not use.text or "\0" in use.text:
            raise _ImportFailed("E032", f"cannot import '{use.text}': not a valid file name")
        return _file_or_folder(folder / use.text)
    head, *rest = use.parts
    tail = "/".join(rest)
    if head == "std" and rest:
        return _standard(folder, tail)
    if head == "pkg" and rest:
        return _package(folder, tail)
    if not rest:
        return _package(folder, head)
    return _file_or_folder(folder / head / tail)


def _file_or_folder(path: Path) -> Path:
    """Return `x.cell` if it exists, else the directory `x`. If neither does, return the file."""
    if not path.name:
        return path  # `use "."` in the current folder
    file = path if path.suffix == ".cell" else path.with_name(path.name + ".cell")
    return path if not file.exists() and path.exists() else file


def _standard(folder: Path, name: str) -> Path:
    file = f"{name}.cell"
    directories = (folder / ".soma_env" / "stdlib", folder / "stdlib", Path("stdlib"))
    for directory in directories:
        if (directory / file).exists():
            return directory / file
    raise _ImportFailed("E033", f"stdlib module '{name}' not found")


def _package(folder: Path, name: str) -> Path:
    directories = (
        folder / ".soma_env" / "packages",
        Path(".soma_env/packages"),
        folder / "packages",
    )
    for directory in directories:
        if (directory / name).exists():
            return directory / name
    raise _ImportFailed("E034", f"package '{name}' not installed (run `soma install`)")
