"""A static site built from Markdown files, usable offline and without a server.

Each page has site navigation, a table of contents and a search over all sections.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from html import escape
from importlib.resources import files
from pathlib import Path
from shutil import copyfile

from markdown_it import MarkdownIt
from markdown_it.token import Token

from .highlighting import highlighted

HERE = files(__package__)
_ANCHOR = re.compile(r"&lt;a id=&quot;([\w-]+)&quot;&gt;&lt;/a&gt;")
"""An escaped link anchor, the only raw HTML that is allowed: Markdown has no syntax for it."""


_PICTURE = re.compile(r"!\[[^\]]*\]\(([^):]+)\)")
_LIVE_LINK = re.compile(r"[a-z]+:|#|[\w-]+\.html")
_SECTION = re.compile(r'<h([23]) id="([^"]+)">(.*?)</h[23]>')


@dataclass(frozen=True)
class SitePage:
    """The source of one page.

    `name` is the file name without its extension, `folder` the source directory, and `group` the
    page's heading in the navigation. Disable `images` for untrusted text, which could load them
    from any URL. Each SVG in `drawings` replaces the paragraph `drawing N`, where N is its index.
    """

    name: str
    title: str
    markdown: str
    images: bool = True
    folder: Path | None = None
    group: str = ""
    drawings: tuple[str, ...] = ()


def write_site(pages: Sequence[SitePage], out: Path) -> None:
    """Write an HTML file for each page, the search index and the stylesheet. Raises OSError."""
    out.mkdir(parents=True, exist_ok=True)
    sections: list[tuple[str, str, str]] = []
    names = {page.name for page in pages}
    for page in pages:
        body, found = _render(page, names)
        sections += found
        (out / f"{page.name}.html").write_text(_html_document(page, pages, body), "utf-8")
        _copy_images(page, out)
    data = json.dumps(sections, ensure_ascii=False).replace("<", "\\u003c")
    script = HERE.joinpath("site.js").read_text("utf-8")
    (out / "search.js").write_text(f"const sections = {data};\n{script}", "utf-8")
    (out / "site.css").write_text(HERE.joinpath("site.css").read_text("utf-8"), "utf-8")


def _copy_images(page: SitePage, out: Path) -> None:
    """Copy a page's local images to the output directory."""
    for name in _PICTURE.findall(page.markdown) if page.folder else ():
        if (source := page.folder / name).is_file() and out.resolve() in (
            target := (out / name).resolve()
        ).parents:
            target.parent.mkdir(parents=True, exist_ok=True)
            copyfile(source, target)


def _render(page: SitePage, names: set[str]) -> tuple[str, list[tuple[str, str, str]]]:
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
            anchor = _anchor(title)
            anchors[anchor] += 1  # two cells may have handlers with the same name
            anchor += f"-{anchors[anchor] - 1}" * (anchors[anchor] > 1)
            token.attrSet("id", anchor)
            heads = page.title if title == page.title else f"{page.title}: {title}"
            found.append((f"{page.name}.html#{anchor}", heads, ""))
        elif found and token.type in ("inline", "fence") and token.map != heading:
            address, heads, text = found[-1]
            found[-1] = (address, heads, f"{text} {_plain(token)}".strip())
        _rewrite_links(token.children or (), names)
    body = markdown.renderer.render(tokens, markdown.options, {})
    for number, drawn in enumerate(page.drawings):
        body = body.replace(f"<p>drawing {number}</p>", drawn)
    return _ANCHOR.sub(r'<a id="\1"></a>', body), found


def _rewrite_links(tokens: Iterable[Token], names: set[str]) -> None:
    """Point links between Markdown files at their pages, and turn dead links into plain text."""
    element = "a"
    for token in tokens:
        if token.type == "link_open":
            target = _target(str(token.attrGet("href")), names)
            element = "a" if _LIVE_LINK.match(target) else "span"
            token.attrs = {"href": target} if element == "a" else {}
        if token.type in ("link_open", "link_close"):
            token.tag = element


def _plain(token: Token) -> str:
    if not token.children:
        return token.content
    return "".join(child.content or " " * (child.type == "softbreak") for child in token.children)


def _anchor(title: str) -> str:
    """Return a heading's anchor in the style of GitHub: lowercase letters, digits and hyphens."""
    return re.sub(r"[^\w\- ]", "", title.lower()).strip().replace(" ", "-")


def _target(link: str, names: set[str]) -> str:
    """Map a link to a Markdown file to its page on the site; leave other links unchanged."""
    path, hash_, anchor = link.partition("#")
    name = Path(path).stem
    if name == "README":
        name = Path(path).parent.name
    if path.endswith(".md") and name in names:
        return f"{name}.html{hash_}{anchor}"
    return link


def _html_document(page: SitePage, pages: Sequence[SitePage], body: str) -> str:
    links, group = "", ""
    for other in pages:
        links += f"<h2>{escape(other.group)}</h2>" if other.group != group else ""
        group = other.group
        here = " aria-current=page" if other is page else ""
        links += f'<a href="{escape(other.name)}.html"{here}>{escape(other.title)}</a>'
    return (
        '<!doctype html><html lang="en"><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        f'<title>{escape(page.title)}</title><link rel="stylesheet" href="site.css"><body><nav>'
        '<input type="search" placeholder="Search" aria-label="Search">'
        f'<div id="found" role="status"></div><div id="pages">{links}</div></nav>'
        f'<main>{body}</main>{_contents(body)}<script src="search.js"></script></body></html>\n'
    )


def _contents(body: str) -> str:
    """Render a page's table of contents, which is shown on wide screens."""
    parts = _SECTION.findall(body)
    links = "".join(f'<a class=h{depth} href="#{to}">{title}</a>' for depth, to, title in parts)
    heading = "<h2>On this page</h2>"
    return f"<aside>{heading}{links}</aside>" if len(parts) > 1 else ""
