"""Finds the programs that a file is part of, since a file does not say who imports it."""

from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path

from ..input_files import sources_below
from ..load import LoadResult, load_text, read_source
from ..manifest import FILE_NAME, load_manifest
from ..pages.kept_pages import KeptPages
from ..resolve.code.project_tests import with_test_files
from .parse_cache import cached_parse

SEARCHED_FILES = 500
"""How many files of a project are searched for importers."""


def project_folder(path: str) -> Path | None:
    """Return the nearest folder around a file that has a soma.toml."""
    return next((folder for folder in Path(path).parents if (folder / FILE_NAME).is_file()), None)


def _entry_of(path: str) -> Path | None:
    folder = project_folder(path)
    return folder and folder / load_manifest(folder / FILE_NAME)[0].package.entry


def load_entry(
    path: str, unsaved: Mapping[Path, str], pages: KeptPages | None = None
) -> LoadResult | None:
    """Load the entry of a file's project. Return None if there is none, or it is that file."""
    entry = _entry_of(path)
    return None if entry is None or entry == Path(path) else _load(entry, unsaved, pages)


def load_module(path: str, unsaved: Mapping[Path, str]) -> LoadResult:
    """Load only a file and its imports, with the root of its project's entry."""
    empty_main = (_entry_of(path) or Path(path)).with_name("<entry>")
    return load_text("", str(empty_main), unsaved, also=[path], parser=cached_parse)


def project_files(path: str) -> list[Path]:
    """Return the source files of the project around a file."""
    return list(islice(sources_below(project_folder(path) or Path(path).parent), SEARCHED_FILES))


def load_importers(path: str, near: str, unsaved: Mapping[Path, str]) -> Iterator[LoadResult]:
    """Load each file that is or imports `path`, among the open ones and the project of `near`."""
    wanted = Path(path).resolve()
    for file in {
        file.resolve(): file for file in (*unsaved, *sorted(project_files(near)))
    }.values():
        loaded = _load(file, unsaved)
        if loaded is not None and wanted in (Path(read).resolve() for read in loaded.files):
            yield loaded


def _load(
    file: Path, unsaved: Mapping[Path, str], pages: KeptPages | None = None
) -> LoadResult | None:
    try:
        text = unsaved.get(file.resolve())
        main, also = with_test_files(str(file))
        if main != str(file):  # a test file is loaded with its project's entry
            return None
        if text is None:
            text = read_source(file)
        return load_text(text, main, unsaved, also=also, parser=cached_parse, pages=pages)
    except OSError:
        return None
