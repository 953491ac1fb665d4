"""Finds the test files of a project, which nothing has to import."""

import os
from pathlib import Path

from ...frontend.manifest_file import MANIFEST
lazy from ...manifest import load_manifest

FOLDER = "tests"


def with_test_files(path: str) -> tuple[str, tuple[Path, ...]]:
    """Return the main file to load for `path`, and the test files to load with it.

    A test file stands for its project's entry. Another program beside the entry has no test files.
    """
    project = _project_of_test(Path(path)) or Path(path).parent
    if not (project / FOLDER).is_dir():
        return path, ()
    entry = project / load_manifest(project / MANIFEST)[0].package.entry
    if project != Path(path).parent:
        if not (entry.is_file() and Path(path).is_file()):
            return path, ()
        path = str(entry)
    elif entry.is_file() and entry.resolve() != Path(path).resolve():
        return path, ()
    files = (file for file in sorted((project / FOLDER).rglob("*.cell")) if file.name[0] != ".")
    return path, tuple(file for file in files if _is_test_of(file, project))


def _is_test_of(file: Path, project: Path) -> bool:
    owner = _project_of_test(file)
    return owner is not None and owner.resolve() == project.resolve()


def _project_of_test(file: Path) -> Path | None:
    """Return the folder of the nearest soma.toml, if the file is below its `tests`."""
    absolute = Path(os.path.abspath(file))
    project = next((folder for folder in absolute.parents if (folder / MANIFEST).is_file()), None)
    if project is None or not absolute.is_relative_to(project / FOLDER):
        return None
    return project if file.is_absolute() else Path(os.path.relpath(project))
