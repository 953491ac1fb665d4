"""The pages and sections of the installed manual, and the addresses that `soma explain` takes.

    reference/routes    a page
    routes#responses    a section

Page names are unique. The folder in a page's address only tells it from a word such as `rules`.
"""

import posixpath
import re
from functools import cache
from pathlib import Path, PurePosixPath
from typing import NamedTuple

CONTENTS = "manual"
"""The name of the page that lists the others."""
FENCE = re.compile(r"(?ms:^(?P<fence>`{3,}).*?^(?P=fence)$)")

_PACKAGE = Path(__file__).resolve().parents[1]
_LINKED_FILES = {"reference/cheat-sheet.md": _PACKAGE / "reference" / "cheat-sheet.md"}
"""The pages that are symbolic links in a checkout. A wheel has only their targets."""
_NOT_INSTALLED = "contributing/"
# Both patterns also match code, so that what looks like a heading or a link in it is skipped.
_HEADING = re.compile(FENCE.pattern + r"|^(?P<level>#+) (?P<title>.+)$", re.MULTILINE)
LINK = re.compile(
    FENCE.pattern + r"|``.+?``|`[^`\n]+`"
    r"|(?P<image>!)?\[(?P<label>(?:`[^`\n]+`|[^\[\]`])*)\]\((?P<target>[^\s()]+)\)"
)


class Page(NamedTuple):
    """A page, whose `path` is relative to the manual's folder."""

    name: str
    path: str
    file: Path

    @property
    def address(self) -> str:
        return posixpath.join(posixpath.dirname(self.path), self.name)


class Section(NamedTuple):
    """A heading and the Markdown from there to the next one. A page's title has level 1."""

    page: Page
    level: int
    title: str
    text: str

    @property
    def address(self) -> str:
        return f"{self.page.name}#{anchor_of(self.title)}"


def anchor_of(title: str) -> str:
    """Return a heading's anchor in the style of GitHub: lowercase letters, digits and hyphens."""
    return re.sub(r"[^\w\- ]", "", title.lower()).strip().replace(" ", "-")


@cache
def pages() -> dict[str, Page]:
    """Return the pages by name. They are beside somac in a checkout, and in it when installed."""
    installed = _PACKAGE / "docs"
    folder = installed if installed.is_dir() else _PACKAGE.parent / "docs"
    files = {file.relative_to(folder).as_posix(): file for file in folder.rglob("*.md")}
    return {
        _page_name(path): Page(_page_name(path), path, file)
        for path, file in sorted((files | _LINKED_FILES).items())
        if not path.startswith(_NOT_INSTALLED)
    }


def _page_name(path: str) -> str:
    return CONTENTS if path == "README.md" else PurePosixPath(path).name.removesuffix(".md")


@cache
def sections_of(page: Page) -> list[Section]:
    """Split a page at its headings."""
    text = page.file.read_text("utf-8")
    headings = [match for match in _HEADING.finditer(text) if match["title"]]
    ends = [*(heading.start() for heading in headings[1:]), len(text)]
    return [
        Section(page, len(heading["level"]), heading["title"], text[heading.start() : end].strip())
        for heading, end in zip(headings, ends, strict=True)
    ]


def subsections_of(section: Section) -> list[Section]:
    """Return the sections below a heading, at any depth."""
    sections = sections_of(section.page)
    below = []
    for following in sections[sections.index(section) + 1 :]:
        if following.level <= section.level:
            break
        below.append(following)
    return below


def section_at(address: str) -> Section | None:
    """Return the section at an address or a link. Without an anchor, it spans the whole page."""
    path, _, anchor = address.partition("#")
    page = pages().get(_page_name(path))
    if page is None:
        return None
    if not anchor:
        return whole_page(page)
    return next((part for part in sections_of(page) if anchor_of(part.title) == anchor), None)


def whole_page(page: Page) -> Section:
    """Return a section that has the title and the entire text of a page."""
    sections = sections_of(page)
    return sections[0]._replace(text="\n\n".join(section.text for section in sections))


def with_commands(markdown: str, page_name: str) -> str:
    """Replace the links in some text of a page with the commands that print their targets.

    [A route](routes.md#routes)  →  A route (`soma explain routes#routes`)
    """
    page = pages()[page_name]

    def replacement(link: re.Match[str]) -> str:
        if link["target"] is None:
            return link[0]
        if link["image"]:
            return f"(Picture: {link['label']})"
        return f"{link['label']} ({_directions(link['target'], page)})"

    return LINK.sub(replacement, markdown)


def _directions(target: str, origin: Page) -> str:
    if "://" in target:
        return target
    relative, _, anchor = target.partition("#")
    path = posixpath.normpath(f"{origin.path}/../{relative}") if relative else origin.path
    page = pages().get(_page_name(path))
    if page is None or page.path != path:
        return f"`{posixpath.normpath(f'docs/{path}')}` in Soma's repository"
    return f"`soma explain {page.name}#{anchor}`" if anchor else f"`soma explain {page.address}`"
