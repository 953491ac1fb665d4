"""The state of the files and folders that a program is loaded from.

This module does not import the compiler, so a cache can be validated without it.
"""

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from somart.core.base.source_digests import SOURCE_SUFFIX, digest_of

Digests = dict[str, str | None]
"""Digests by path. None stands for a path that is missing or cannot be read."""

INSTALLED = "<installed> "
"""Marks an entry of `Digests` as the name of an installed module instead of a path."""
PACKAGES = "<installed packages>"
"""The entry of `Digests` that changes when any package is installed, upgraded or removed."""


class FoundModule(NamedTuple):
    """A located module. `file` is None if it has no Python source, as with a C extension."""

    file: Path | None


def changed_paths(digests: Digests) -> list[str]:
    """Return the paths, and the installed modules, that no longer have the given digests."""
    return [path for path, digest in digests.items() if _digest_of_input(path) != digest]


def installed_inputs(names: Iterable[str]) -> Digests:
    """Return the entries by which `changed_paths` sees that Python finds other modules."""
    return {key: _digest_of_input(key) for key in (INSTALLED + name for name in sorted(names))}


def package_inputs() -> Digests:
    """Return the entry by which `changed_paths` sees that an installer has run."""
    return {PACKAGES: _digest_of_input(PACKAGES)}


def _digest_of_input(key: str) -> str | None:
    if key == PACKAGES:  # An installer adds or removes a `.dist-info` in one of these folders.
        folders = (x for x in sys.path if x.endswith(("site-packages", "dist-packages")))
        return str([(x, os.stat(x).st_mtime_ns) for x in folders if os.path.isdir(x)])
    if not key.startswith(INSTALLED):
        return digest_of(key)
    name = key.removeprefix(INSTALLED)
    module = find_installed(name)
    return f"{module} {module and module.file and digest_of(module.file)} {package_folders(name)}"


def find_installed(name: str) -> FoundModule | None:
    """Find an installed module without importing its parents."""
    if name in sys.builtin_module_names:
        return FoundModule(None)
    if name.partition(".")[0] in sys.stdlib_module_names and name in sys.modules:
        name = sys.modules[name].__name__  # `os.path` is an alias
    path: list[str] | None = None
    spec = None
    for end in range(1, name.count(".") + 2):
        spec = PathFinder.find_spec(".".join(name.split(".")[:end]), path)
        if spec is None:
            return None
        path = list(spec.submodule_search_locations or ())
    readable = spec is not None and spec.origin is not None and spec.origin.endswith(".py")
    return FoundModule(Path(spec.origin) if spec is not None and spec.origin and readable else None)


def package_folders(name: str) -> list[str]:
    """Return the folders of an installed top-level package, without running any of its code."""
    with suppress(ImportError, ValueError):
        if "." not in name and (spec := find_spec(name)):
            return list(spec.submodule_search_locations or ())
    return []


def access_path(program: str | Path) -> Path:
    """Return the path of a program's access file. Several programs may share a directory."""
    return Path(program).with_suffix(".access.toml")


def sources_below(root: Path) -> Iterator[Path]:
    """Yield the source files in and below `root`, except hidden files and installed packages."""
    for parent, folders, files in os.walk(root):
        folders[:] = [name for name in sorted(folders) if not _is_third_party(Path(parent, name))]
        names = (name for name in sorted(files) if name.endswith(SOURCE_SUFFIX) and name[0] != ".")
        yield from filter(Path.is_file, (Path(parent, name) for name in names))


def _is_third_party(folder: Path) -> bool:
    if folder.name.startswith(".") or folder.name == "node_modules":
        return True
    return os.path.exists(folder / "pyvenv.cfg")  # a virtual environment may have any name
