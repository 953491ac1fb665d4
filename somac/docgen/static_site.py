"""The HTML of `soma doc`: one page with a table of contents and a search, which needs no server."""

import json
import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from html import escape
from importlib.resources import files
from pathlib import Path

from markdown_it import MarkdownIt
from markdown_it.token import Token

from ..reference.manual import anchor_of
from .highlighting import highlighted

HERE = files(__package__)
_ANCHOR = re.compile(r"&lt;a id=&quot;([\w-]+)&quot;&gt;&lt;/a&gt;")
"""An escaped link anchor, the only raw HTML that is allowed: Markdown has no syntax for it."""
_LIVE_LINK = re.compile(r"[a-z]+:|#|\w[\w.-]*\.html")
_SECTION = re.compile(r'<h([23]) id="([^"]+)">(.*?)</h[23]>')


@dataclass(frozen=True)
class SitePage:
    """The page's source. Each SVG in `drawings` replaces the paragraph `drawing INDEX`."""

    title: str
    markdown: str
    drawings: tuple[str, ...] = ()


def write_site(page: SitePage, out: Path) -> None:
    """Write index.html, its search index and its stylesheet. Raises OSError."""
    out.mkdir(parents=True, exist_ok=True)
    body, sections = _render(page)
    (out / "index.html").write_text(_html_document(page, body), "utf-8")
    script = HERE.joinpath("site.js").read_text("utf-8")
    data = json.dumps(sections, ensure_ascii=False).replace("<", "\\u003c")
    (out / "search.js").write_text(f"const sections = {data};\n{script}", "utf-8")
    (out / "site.css").write_text(HERE.joinpath("site.css").read_text("utf-8"), "utf-8")


def _render(page: SitePage) -> tuple[str, list[tuple[str, str, str]]]:
    """Return a page's HTML body and its sections as (URL, headings, text)."""
    markdown = MarkdownIt("commonmark", {"html": False, "highlight": highlighted}).enable("table")
    markdown.disable("image")  # a comment could load one from any URL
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
            found.append((f"index.html#{anchor}", heads, ""))
        elif found and token.type in ("inline", "fence") and token.map != heading:
            address, heads, text = found[-1]
            found[-1] = (address, heads, f"{text} {_plain(token)}".strip())
        _unlink_files(token.children or ())
    body = markdown.renderer.render(tokens, markdown.options, {})
    for number, drawn in enumerate(page.drawings):
        body = body.replace(f"<p>drawing {number}</p>", drawn)
    return _ANCHOR.sub(r'<a id="\1"></a>', body), found


def _unlink_files(tokens: Iterable[Token]) -> None:
    """Turn links to source files, which the output does not include, into plain text."""
    element = "a"
    for token in tokens:
        if token.type == "link_open":
            target = str(token.attrGet("href"))
            element = "a" if _LIVE_LINK.match(target) else "span"
            token.attrs = {"href": target} if element == "a" else {}
        if token.type in ("link_open", "link_close"):
            token.tag = element


def _plain(token: Token) -> str:
    if not token.children:
        return token.content
    return "".join(" " if child.type == "softbreak" else child.content for child in token.children)


def _html_document(page: SitePage, body: str) -> str:
    link = f'<a href="index.html" aria-current=page>{escape(page.title)}</a>'
    return (
        '<!doctype html><html lang="en"><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width,initial-scale=1">'
        f'<title>{escape(page.title)}</title><link rel="stylesheet" href="site.css"><body><nav>'
        '<input type="search" placeholder="Search" aria-label="Search">'
        f'<div id="found" role="status"></div><div id="pages">{link}</div></nav>'
        f"<main>{body}</main>{_contents(body)}"
        '<script src="search.js"></script></body></html>\n'
    )


def _contents(body: str) -> str:
    """Render a page's table of contents, which is shown on wide screens."""
    parts = _SECTION.findall(body)
    links = "".join(f'<a class=h{depth} href="#{to}">{title}</a>' for depth, to, title in parts)
    heading = "<h2>On this page</h2>"
    return f"<aside>{heading}{links}</aside>" if len(parts) > 1 else ""
