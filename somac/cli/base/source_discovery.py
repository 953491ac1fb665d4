"""Finds the program for a command: the file it names, or the enclosing project's entry."""

import os
from collections.abc import Sequence
from pathlib import Path

from .process_setup import CliUsageError
from .terminal import print_error, report_diagnostics
lazy from ...frontend.diagnostics import Severity
lazy from ...load import load
lazy from ...manifest import load_manifest

SUFFIX = ".cell"
MANIFEST = "soma.toml"


def program_path(file: str | None) -> str:
    """Return `file`, or else the `entry` of the nearest soma.toml in this or a parent folder.

    A project's directory stands for its entry. Raises CliUsageError if there is none.
    """
    if file is None:
        return entry_of(_project(Path()))
    return entry_of(Path(file)) if os.path.isfile(os.path.join(file, MANIFEST)) else file


def unchecked_entry() -> str:
    """Return the project's entry even if it is missing or soma.toml is invalid.

    The caller reports that in its own format. Raises CliUsageError outside a project.
    """
    folder = _project(Path())
    return str(folder / load_manifest(folder / MANIFEST)[0].package.entry)


def program_paths(files: Sequence[str] | None) -> list[str]:
    """Return `files`, or the project's entry file if there are none."""
    return [program_path(file) for file in files] if files else [program_path(None)]


def importing_entry(files: Sequence[str]) -> str | None:
    """Return the entry of the enclosing project if all these files or folders are its modules."""
    folders = Path(os.path.abspath(files[0])).parents
    project = next((folder for folder in folders if (folder / MANIFEST).is_file()), None)
    if project is None:
        return None
    entry = project / load_manifest(project / MANIFEST)[0].package.entry
    paths = [Path(file).resolve() for file in files]
    if not entry.is_file() or paths == [entry.resolve()]:
        return None
    loaded = load(os.path.relpath(entry))
    if loaded.program is None:  # Its errors are the answer for a file that is not beside it.
        return None if paths[0].parent == project.resolve() else os.path.relpath(entry)
    sources = [Path(source.path).resolve() for source in loaded.program.sources]
    are_imported = all(any(source.is_relative_to(path) for source in sources) for path in paths)
    return os.path.relpath(entry) if are_imported else None


def split_words(words: Sequence[str]) -> tuple[str, list[str]]:
    """Split the words of `run` into the program and its arguments. Raises CliUsageError.

    Inside a project, the first word may be a handler name, unless it names a file.
    """
    if words and (words[0].endswith(SUFFIX) or Path(words[0]).exists()):
        return words[0], list(words[1:])
    folders = Path.cwd(), *Path.cwd().parents
    if words and not any((folder / MANIFEST).is_file() for folder in folders):
        return words[0], list(words[1:])  # the loader reports the missing file
    return program_path(None), list(words)


def _project(start: Path) -> Path:
    """Return the relative path of the nearest folder that contains a soma.toml."""
    folder = start
    for _ in range(len(Path.cwd().parents) + 1):
        if (folder / MANIFEST).is_file():
            return folder
        folder = folder / os.pardir
    print_error(f"no FILE given and no {MANIFEST} found: pass a file, or run `soma new NAME`")
    raise CliUsageError


def entry_of(folder: Path) -> str:
    manifest, diagnostics = load_manifest(str(folder / MANIFEST))
    if report_diagnostics(d for d in diagnostics if d.severity is Severity.ERROR):
        raise CliUsageError
    path = folder / manifest.package.entry
    if not path.is_file():
        key = f"[package] entry of {folder / MANIFEST}"
        print_error(f"no FILE given and '{path}' does not exist: pass a file, or fix {key}")
        raise CliUsageError
    return str(path)
