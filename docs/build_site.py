"""Builds the manual's site with Zensical: `python docs/build_site.py README.md docs --out site`.

The pages are written for GitHub and are spread over the repository. This script copies them into
one folder, in Zensical's dialect of Markdown, and derives the navigation from docs/README.md.
"""

import argparse
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from somac.reference.manual import LINK, anchor_of

DOCS = Path(__file__).resolve().parent
EXAMPLES = DOCS.parent / "examples"
_LANGUAGES = {".cell": "soma", ".toml": "toml", ".py": "python", ".js": "js", ".html": "html"}
_BUILD_OUTPUTS = ("dist", "site")
_INTERNAL = "Contributors"
_RELEASE = re.compile(r"\d+\.\d+\.\d+")
_GROUP = re.compile(r"^\| \*\*(.+?)\*\* \|", re.MULTILINE)


@dataclass(frozen=True)
class SitePage:
    """The source of one page.

    `name` is the file name without its extension, and links are relative to `folder`. A `group`
    such as "Reference: HTTP" names a tab and a section of the navigation. `sources` maps each path
    that the page shows to its heading there, or to "" for the whole page.
    """

    name: str
    title: str
    markdown: str
    folder: Path = DOCS
    group: str = ""
    sources: Mapping[Path, str] = field(default_factory=dict)

    @property
    def is_internal(self) -> bool:
        return self.group.startswith(_INTERNAL)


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
    folder = page.folder.name.capitalize()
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


def write_site(pages: Sequence[SitePage], out: Path) -> None:
    """Run Zensical on copies of the pages, and copy its result to `out`."""
    urls = {
        path.resolve(): f"{page.name}.md#{anchor_of(heading)}".removesuffix("#")
        for page in pages
        for path, heading in page.sources.items()
    }
    with TemporaryDirectory() as project:
        copies = Path(project, "docs")
        copies.mkdir()
        shutil.copy(DOCS / "site.css", copies)
        for page in pages:
            _copy_page(page, urls, copies)
        settings = (DOCS / "zensical.yml").read_text("utf-8")
        config = Path(project, "mkdocs.yml")
        config.write_text(f"{settings}nav: {json.dumps(_navigation(pages))}\n", "utf-8")
        subprocess.run([sys.executable, "-m", "zensical", "build"], cwd=project, check=True)
        shutil.copytree(Path(project, "site"), out, dirs_exist_ok=True)


def _navigation(pages: Sequence[SitePage]) -> list[dict]:
    """Return Zensical's `nav`: tabs, which hold pages or sections of pages."""
    tabs: list[dict] = []
    for page in pages:
        entries = tabs
        for part in (page.group or "Home").split(": "):
            heading = part[0].upper() + part[1:]
            if not entries or heading not in entries[-1]:
                entries.append({heading: []})
            entries = entries[-1][heading]
        entries.append({page.title: f"{page.name}.md"})
    return tabs


def _copy_page(page: SitePage, urls: Mapping[Path, str], copies: Path) -> None:
    """Write a page and its pictures to the folder `copies`."""

    def converted(match: re.Match[str]) -> str:
        if match["fence"]:
            return _code_block(match[0])
        if match["target"] is None:
            line = page.markdown[page.markdown.rfind("\n", 0, match.start()) + 1 : match.end()]
            # GitHub needs `\|` for a pipe in a table, even in code. Zensical shows the backslash.
            return match[0].replace("\\|", "|") if line.startswith("|") else match[0]
        if match["image"]:
            picture = Path(shutil.copy(page.folder / match["target"], copies))
            return f"![{match['label']}]({picture.name})"
        url = _link_url(match["target"], page.folder, urls)
        return f"[{match['label']}]({url})" if url else f"<span>{match['label']}</span>"

    front_matter = "---\nsearch: { exclude: true }\n---\n" if page.is_internal else ""
    text = front_matter + LINK.sub(converted, page.markdown)
    (copies / f"{page.name}.md").write_text(text, "utf-8")


def _code_block(block: str) -> str:
    """Make the file name after a block's language its title: `soma title="app.cell"`."""
    first_line, _, rest = block.partition("\n")
    opening, _, label = first_line.partition(" ")
    opening = opening.replace("terminal", "console")  # a session whose output needs a terminal
    if "." in label:  # other words only label a block for tests
        opening += f' title="{label}"'
    return f"{opening}\n{rest}"


def _link_url(target: str, folder: Path, urls: Mapping[Path, str]) -> str | None:
    """Return the URL of a link's target on the site, or None for a file that no page shows."""
    path, _, anchor = target.partition("#")
    if not path or ":" in path:
        return target
    url = urls.get((folder / path).resolve())
    if url and anchor and "#" not in url:
        return f"{url}#{anchor}"
    return url


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Make a site of Markdown files.")
    parser.add_argument("paths", nargs="+", type=Path, metavar="PATH")
    parser.add_argument("--out", type=Path, default=Path("site"))
    arguments = parser.parse_args()
    pages = read_pages(arguments.paths)
    write_site(pages, arguments.out)
    sys.stdout.write(f"{arguments.out / 'index.html'}: {len(pages)} pages\n")
