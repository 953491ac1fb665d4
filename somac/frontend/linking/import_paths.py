"""Finds the file or directory that a `use` names, in the project or in a library."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ...input_files import package_folders
from .. import nodes as n
from ..manifest_file import MANIFEST, manifest_in
from ..syntax.printer import is_name, quoted

MIGRATIONS = "migrations"
"""Where `soma migrate --write` puts its files, beside the main one."""
UI_LIBRARY = Path(__file__).parents[2] / "libraries" / "ui.cell"
"""What `use ui` imports, unless the project has a file or a dependency of that name."""


class Root(NamedTuple):
    """The directory at which the paths of a project or a `library` start."""

    folder: Path
    library: str = ""


class ImportFailed(Exception):
    """The arguments are a diagnostic's code, message and fix."""


def resolve(use: n.Use, root: Root) -> tuple[Path, Root]:
    """Return what an import in a file under `root` names, and the root of that."""
    folder = Path(use.span.source.path).parent
    if use.text is not None and (not use.text or "\0" in use.text):
        raise ImportFailed("E032", f"cannot import '{use.text}': not a valid file name", None)
    for path, home in _candidates(use, folder, root):
        if os.path.exists(path):
            return path, home
    name = use.parts[-1] if use.parts else ""
    if use.parts[:-1][:1] == ("std",):
        message = f"stdlib module '{'/'.join(use.parts[1:])}' not found"
        raise ImportFailed("E033", message, "remove the line: builtins need no import")
    if use.parts == (MIGRATIONS,) and (folder / MIGRATIONS).is_dir():
        return folder / MIGRATIONS, root  # its only file may have been deleted, to write it again
    if use.parts == (MIGRATIONS,):  # git keeps no empty folder
        fix = f"restore the folder, or run `mkdir {MIGRATIONS}` if there are no migrations yet"
        raise ImportFailed("E034", f"there is no folder '{MIGRATIONS}' beside this file", fix)
    if use.parts in ((name,), ("pkg", name)):
        fix = (
            f"create {name}.cell, install the library with pip, or add"
            f' `{name} = {{ path = "…" }}` to [dependencies] in {MANIFEST}'
        )
        raise ImportFailed(
            "E034", f"package '{name}' not installed, and there is no file of that name", fix
        )
    if use.text is not None:  # reading the file reports why it failed
        return _file_or_folder(folder / use.text), root
    start = root.folder / use.parts[0]
    start = start if start.is_dir() else _library(use.parts[0], root) or start
    return _file_or_folder(start.joinpath(*use.parts[1:])), root


def searched_paths(use: n.Use, root: Root) -> Iterator[Path]:
    """Yield the paths that `resolve` tries before any library, whether or not they exist."""
    folder = Path(use.span.source.path).parent
    written = use.text or "/".join(use.parts)
    if "\0" in written:
        return
    yield root.folder / MANIFEST
    yield from _vendored(use.parts, folder)
    yield from with_file_of_same_name(folder / written)
    yield from with_file_of_same_name(root.folder / written)


def with_file_of_same_name(path: Path) -> list[Path]:
    """Return `x` and `x.cell`, which an import prefers to the directory."""
    if not path.name or path.suffix == ".cell":  # `use "."` has no name
        return [path]
    return [path, path.with_name(path.name + ".cell")]


def _candidates(use: n.Use, folder: Path, root: Root) -> Iterator[tuple[Path, Root]]:
    """Yield the places to try. Those that released versions tried come first."""
    written = use.text or "/".join(use.parts)
    if len(use.parts) != 1 and use.parts[:1] not in (("std",), ("pkg",)):
        yield _file_or_folder(folder / written), root
    yield from ((path, root) for path in _vendored(use.parts, folder))
    importer = Path(use.span.source.path)
    for path in (_file_or_folder(folder / written), _file_or_folder(root.folder / written)):
        if path != importer and (path.suffix == ".cell" or any(path.glob("*.cell"))):
            yield path, root
    name, *rest = written.removeprefix("pkg/").split("/")
    if use.parts and (library := _library(name, root)):
        yield _file_or_folder(library.joinpath(*rest)), Root(library, name)
    if use.parts == (UI_LIBRARY.stem,):
        yield UI_LIBRARY, Root(UI_LIBRARY.parent, name)


def _vendored(parts: tuple[str, ...], folder: Path) -> list[Path]:
    match parts:
        case ("std", _, *_):
            places = (folder / ".soma_env", folder, Path())
            return [place / "stdlib" / f"{'/'.join(parts[1:])}.cell" for place in places]
        case ("pkg", _, *_) | (_,):
            places = (folder / ".soma_env", Path(".soma_env"), folder)
            return [place.joinpath("packages", *(parts[1:] or parts)) for place in places]
    return []


def _library(name: str, root: Root) -> Path | None:
    """Return the directory of a dependency with a `path`, or of an installed Python package."""
    if name == root.library:
        return root.folder
    match manifest_in(root.folder, b"dependencies"):
        case {"dependencies": {**declared}} if path := dependency_path(declared.get(name)):
            return root.folder / path
    folders = map(Path, package_folders(name))
    return next((folder for folder in folders if any(folder.rglob("*.cell"))), None)


def dependency_path(entry: object) -> str | None:
    """Return the directory that an entry of `[dependencies]` names, if it names one."""
    match entry:
        case {"path": str(path)}:
            return path
        case str() if re.match(r"\.{0,2}/", entry):
            return entry
    return None


def _file_or_folder(path: Path) -> Path:
    """Return `x.cell` if it exists, else the directory `x`. If neither does, return the file."""
    file = with_file_of_same_name(path)[-1]
    return path if not os.path.exists(file) and os.path.exists(path) else file


def use_text(importer: n.Node, file: str, root: Root) -> str:
    """Return the line with which the file of `importer` can import another one."""
    parts = Path(os.path.relpath(file, root.folder)).with_suffix("").parts
    with suppress(ImportFailed):
        use = n.Use(parts, span=importer.span)
        if all(map(is_name, parts)) and resolve(use, root)[0].resolve() == Path(file).resolve():
            return f"use {'::'.join(parts)}"
    relative = Path(os.path.relpath(file, Path(importer.span.source.path).parent))
    return f"use {quoted(relative.as_posix())}"
