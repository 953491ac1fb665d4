"""Which program a command is about: the file that it names, or the one of the project around."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from .process_setup import CliUsageError
from .terminal import print_error, report_diagnostics

SUFFIX = ".cell"
MANIFEST = "soma.toml"


def program_path(file: str | None) -> str:
    """The file as it was named, else the `entry` of the nearest soma.toml, here or in a folder
    above. Raises Misuse."""
    return _entry(_project(Path())) if file is None else file


def program_paths(files: Sequence[str] | None) -> list[str]:
    """The same for commands that take several files."""
    return list(files) if files else [program_path(None)]


def stored_program(file: str | None) -> str:
    """The same for commands that read and write data: these lie in the working folder, so only its
    own soma.toml counts. Raises Misuse."""
    if file is not None:
        return file
    folder = _project(Path())
    if folder != Path():
        print_error(
            f"no FILE: the data of a project lie where its {MANIFEST} is; `cd {folder}` first"
        )
        raise CliUsageError
    return _entry(folder)


def split_words(words: Sequence[str]) -> tuple[str, list[str]]:
    """The program and the arguments of `run`. Inside a project the first word may be a handler's
    name, unless it is that of a file. Raises Misuse."""
    if words and (words[0].endswith(SUFFIX) or Path(words[0]).exists()):
        return words[0], list(words[1:])
    if words and not Path(MANIFEST).is_file():
        return words[0], list(words[1:])  # whoever reads the file says that there is none
    return stored_program(None), list(words)


def _project(start: Path) -> Path:
    """The nearest folder with a soma.toml, as one types it from here."""
    folder = start
    for _ in range(len(Path.cwd().parents) + 1):
        if (folder / MANIFEST).is_file():
            return folder
        folder = folder / os.pardir
    print_error(
        f"no FILE, and no {MANIFEST} here: name the program, or begin one with `soma new NAME`"
    )
    raise CliUsageError


def _entry(folder: Path) -> str:
    from ..frontend.diagnostics import Severity
    from ..manifest import load_manifest  # its import costs more than a check that is remembered

    manifest, diagnostics = load_manifest(str(folder / MANIFEST))
    if report_diagnostics(d for d in diagnostics if d.severity is Severity.ERROR):
        raise CliUsageError
    path = folder / manifest.package.entry
    if not path.is_file():
        key = f"[package] entry of {folder / MANIFEST}"
        print_error(f"no FILE, and '{path}' does not exist: name the program, or mend {key}")
        raise CliUsageError
    return str(path)


def log_path_of(program: str) -> Path:
    """Return the file in which `run --record` logs the calls of a program."""
    return Path(program).with_suffix(".somalog")
