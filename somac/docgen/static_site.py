"""A static site built from Markdown files, usable offline and without a server.

Each page has site navigation, a table of contents and a search over all sections.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from html import escape
from importlib.resources import files
from itertools import groupby
from pathlib import Path
from shutil import copyfile

from markdown_it import MarkdownIt
from markdown_it.token import Token

from ..reference.manual import anchor_of
from .highlighting import highlighted

HERE = files(__package__)
_ANCHOR = re.compile(r"&lt;a id=&quot;([\w-]+)&quot;&gt;&lt;/a&gt;")
"""An escaped link anchor, the only raw HTML that is allowed: Markdown has no syntax for it."""


_PICTURE = re.compile(r"!\[[^\]]*\]\(([^):]+)\)")
_LIVE_LINK = re.compile(r"[a-z]+:|#|\w[\w.-]*\.html")
_SECTION = re.compile(r'<h([23]) id="([^"]+)">(.*?)</h[23]>')


@dataclass(frozen=True)
class SitePage:
    """The source of one page.

    `name` is the file name without its extension, `folder` the source directory, and `group` the
    page's heading in the navigation. Disable `images` for untrusted text, which could load them
    from any URL. Each SVG in `drawings` replaces the paragraph `drawing N`, where N is its index.
    `sources` maps each path that the page shows to its heading there, or to "" for the whole page.
    The pages that are `is_internal` have a search of their own, and are left out of the other.
    """

    name: str
    title: str
    markdown: str
    images: bool = True
    folder: Path | None = None
    group: str = ""
    drawings: tuple[str, ...] = ()
    sources: Mapping[Path, str] = field(default_factory=dict)
    is_internal: bool = False


def write_site(pages: Sequence[SitePage], out: Path) -> None:
    """Write an HTML file for each page, the search index and the stylesheet. Raises OSError."""
    out.mkdir(parents=True, exist_ok=True)
    indexes: dict[str, list[tuple[str, str, str]]] = {}
    urls = {
        path.resolve(): f"{page.name}.html#{anchor_of(heading)}".removesuffix("#")
        for page in pages
        for path, heading in page.sources.items()
    }
    for page in pages:
        body, sections = _render(page, urls)
        indexes.setdefault(_search_script(page), []).extend(sections)
        (out / f"{page.name}.html").write_text(_html_document(page, pages, body), "utf-8")
        _copy_images(page, out)
    script = HERE.joinpath("site.js").read_text("utf-8")
    for name, sections in indexes.items():
        data = json.dumps(sections, ensure_ascii=False).replace("<", "\\u003c")
        (out / name).write_text(f"const sections = {data};\n{script}", "utf-8")
    (out / "site.css").write_text(HERE.joinpath("site.css").read_text("utf-8"), "utf-8")


def _search_script(page: SitePage) -> str:
    return "internal-search.js" if page.is_internal else "search.js"


def _copy_images(page: SitePage, out: Path) -> None:
    """Copy a page's local images to the output directory."""
    if not page.folder:
        return
    for name in _PICTURE.findall(page.markdown):
        if (source := page.folder / name).is_file() and out.resolve() in (
            target := (out / name).resolve()
        ).parents:
            target.parent.mkdir(parents=True, exist_ok=True)
            copyfile(source, target)


def _render(page: SitePage, urls: Mapping[Path, str]) -> tuple[str, list[tuple[str, str, str]]]:
    """Return a page's HTML body and its sections as (URL, headings, text)."""
    markdown = MarkdownIt("commonmark", {"html": False, "highlight": highlighted}).enable("table")
    if not page.images:
        markdown.disable("image")
    tokens = markdown.parse(page.markdown)
    found: list[tuple[str, str, str]] = []
    heading: list[int] | None = None  # line range of the heading, which is not section text
    anchors = Counter[str]()
    for index, token in enumerate(tokens):
        if token.type == "heading_open":
            title, heading = _plain(tokens[index + 1]), token.map
            anchor = anchor_of(title)
            anchors[anchor] += 1  # two cells may have handlers with the same name
            if anchors[anchor] > 1:
                anchor += f"-{anchors[anchor] - 1}"
            token.attrSet("id", anchor)
            heads = page.title if title == page.title else f"{page.title}: {title}"
            found.append((f"{page.name}.html#{anchor}", heads, ""))
        elif found and token.type in ("inline", "fence") and token.map != heading:
            address, heads, text = found[-1]
            found[-1] = (address, heads, f"{text} {_plain(token)}".strip())
        _rewrite_links(token.children or (), page.folder, urls)
    body = markdown.renderer.render(list(_with_captions(tokens)), markdown.options, {})
    for number, drawn in enumerate(page.drawings):
        body = body.replace(f"<p>drawing {number}</p>", drawn)
    return _ANCHOR.sub(r'<a id="\1"></a>', body), found


def _with_captions(tokens: Iterable[Token]) -> Iterator[Token]:
    """Put each code block that has a file name after its language into a captioned figure."""
    for token in tokens:
        file_name = token.info.strip().partition(" ")[2]
        if token.type == "fence" and "." in file_name:  # other words only label a block for tests
            opening = f"<figure><figcaption>{escape(file_name)}</figcaption>"
            yield Token("html_block", "", 0, content=opening)
            yield token
            yield Token("html_block", "", 0, content="</figure>\n")
        else:
            yield token


def _rewrite_links(tokens: Iterable[Token], folder: Path | None, urls: Mapping[Path, str]) -> None:
    """Point links to source files at their pages, and turn dead links into plain text."""
    element = "a"
    for token in tokens:
        if token.type == "link_open":
            target = _target(str(token.attrGet("href")), folder, urls)
            element = "a" if _LIVE_LINK.match(target) else "span"
            token.attrs = {"href": target} if element == "a" else {}
        if token.type in ("link_open", "link_close"):
            token.tag = element


def _plain(token: Token) -> str:
    if not token.children:
        return token.content
    return "".join(" " if child.type == "softbreak" else child.content for child in token.children)


def _target(link: str, folder: Path | None, urls: Mapping[Path, str]) -> str:
    """Map a link from `folder` to the page that shows its target; leave other links unchanged."""
    path, _, anchor = link.partition("#")
    url = urls.get((folder / path).resolve()) if folder and path else None
    if url is None:
        return link
    return f"{url}#{anchor}" if anchor and "#" not in url else url


def _navigation(current: SitePage, pages: Sequence[SitePage]) -> str:
    """Render the links to all pages. Each group folds, and that of the current page is open."""
    sections: list[str] = []
    for group, members in groupby(pages, lambda page: page.group):
        links = "".join(_navigation_link(page, page is current) for page in members)
        if group:
            opening = "<details open>" if group == current.group else "<details>"
            links = f"{opening}<summary>{escape(group)}</summary>{links}</details>"
        sections.append(links)
    return "".join(sections)


def _navigation_link(page: SitePage, is_current: bool) -> str:
    marker = " aria-current=page" if is_current else ""
    return f'<a href="{escape(page.name)}.html"{marker}>{escape(page.title)}</a>'


def _html_document(page: SitePage, pages: Sequence[SitePage], body: str) -> str:
    links = _navigation(page, pages)
    return (
        '<!doctype html><html lang="en"><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        f'<title>{escape(page.title)}</title><link rel="stylesheet" href="site.css"><body><nav>'
        '<input type="search" placeholder="Search" aria-label="Search">'
        f'<div id="found" role="status"></div><div id="pages">{links}</div></nav>'
        f"<main>{body}</main>{_contents(body)}"
        f'<script src="{_search_script(page)}"></script></body></html>\n'
    )


def _contents(body: str) -> str:
    """Render a page's table of contents, which is shown on wide screens."""
    parts = _SECTION.findall(body)
    links = "".join(f'<a class=h{depth} href="#{to}">{title}</a>' for depth, to, title in parts)
    heading = "<h2>On this page</h2>"
    return f"<aside>{heading}{links}</aside>" if len(parts) > 1 else ""
