"""Builds the manual's site: `python docs/build_site.py README.md docs --out site`."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from somac.docgen.static_site import SitePage, write_site

EXAMPLES = Path(__file__).resolve().parents[1] / "examples"
_LANGUAGES = {".cell": "soma", ".toml": "toml", ".py": "python", ".js": "js", ".html": "html"}
_BUILD_OUTPUTS = ("dist", "site")
_INTERNAL = "Contributors"
_RELEASE = re.compile(r"\d+\.\d+\.\d+")
_GROUP = re.compile(r"^\| \*\*(.+?)\*\* \|", re.MULTILINE)


def _markdown_files(paths: Iterable[Path]) -> Iterator[Path]:
    for path in paths:
        yield from sorted(path.rglob("*.md")) if path.is_dir() else [path]


def read_pages(paths: Iterable[Path]) -> list[SitePage]:
    """Read Markdown files, and folders of them recursively.

    The first README becomes the front page; a later one is named after its folder. The tables of
    the last README give the order and groups. Pages that it omits are grouped by folder.
    The releases follow the changelog's index, newest first, and then come the examples, and the
    pages for contributors.
    """
    pages: list[SitePage] = []
    contents = ""
    for file in _markdown_files(paths):
        text = file.read_text("utf-8")
        name = file.stem
        if name == "README":
            name, contents = file.resolve().parent.name if contents else "index", text
        pages.append(
            SitePage(name, _title(text, name), text, folder=file.parent, sources={file: ""})
        )
    listed = _page_positions(contents)
    positions = {page.name: _position(page, contents, listed) for page in pages}
    pages.sort(key=lambda page: (positions[page.name][0], [-part for part in _version(page)]))
    examples = [_example_page(readme) for readme in sorted(EXAMPLES.glob("*/README.md"))]
    pages = [replace(page, group=positions[page.name][1]) for page in pages] + examples
    pages = [replace(page, is_internal=page.group.startswith(_INTERNAL)) for page in pages]
    return sorted(pages, key=lambda page: page.is_internal)


def _version(page: SitePage) -> list[int]:
    """Return the version that a page of the changelog is named after, or nothing for another."""
    return [int(part) for part in page.name.split(".")] if _RELEASE.fullmatch(page.name) else []


def _title(markdown: str, default: str) -> str:
    """Return the first heading as plain text."""
    heading = re.search(r"^# (.+)$", markdown, re.MULTILINE)
    return heading[1].replace("`", "") if heading else default


def _example_page(readme: Path) -> SitePage:
    """Return a page with an example's README, followed by its source files."""
    folder = readme.parent
    text = readme.read_text("utf-8") + "\n## Source files\n"
    sources = {folder: "", readme: ""}
    for file in sorted(folder.rglob("*"), key=lambda file: (len(file.parts), file)):
        path = file.relative_to(folder)
        is_generated = path.parts[0] in _BUILD_OUTPUTS or path.parts[0].startswith(".")
        if file.suffix in _LANGUAGES and not is_generated:
            sources[file] = path.as_posix()
            sources.setdefault(file.parent, sources[file])
            code = file.read_text("utf-8").rstrip()
            text += f"\n### `{sources[file]}`\n\n````{_LANGUAGES[file.suffix]}\n{code}\n````\n"
    name, title = f"example-{folder.name}", _title(text, folder.name)
    return SitePage(name, title, text, folder=folder, group="Examples", sources=sources)


def _position(page: SitePage, contents: str, listed: dict[str, tuple[int, str]]) -> tuple[int, str]:
    """Return the rank of a page in the navigation, and its group."""
    if page.name == "index" or page.markdown == contents:
        return 0, ""
    folder = page.folder.name.capitalize() if page.folder else ""
    return listed.get("CHANGELOG" if _version(page) else page.name, (len(listed) + 1, folder))


def _page_positions(readme: str) -> dict[str, tuple[int, str]]:
    """Map each page listed in the README's tables to its position and group."""
    positions: dict[str, tuple[int, str]] = {}
    group = ""
    for row in re.findall(r"^\| .*$", readme, re.MULTILINE):
        if heading := _GROUP.match(row):
            group = heading[1]
        for name in re.findall(r"\]\((?:[\w.-]+/)*([\w-]+)\.md\)", row):
            positions.setdefault(name, (len(positions) + 1, group))
    return positions


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Make a site of Markdown files.")
    parser.add_argument("paths", nargs="+", type=Path, metavar="PATH")
    parser.add_argument("--out", type=Path, default=Path("site"))
    arguments = parser.parse_args()
    pages = read_pages(arguments.paths)
    write_site(pages, arguments.out)
    sys.stdout.write(f"{arguments.out / 'index.html'}: {len(pages)} pages\n")
