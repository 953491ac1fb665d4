"""The output of `soma doc` and the manual's site open from a directory and can be searched."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

import pytest

from somac import __version__
from somac.cli.source_commands.doc import document_program
from somac.docgen.static_site import SitePage, write_site
from tests.project.docs.pages import LINK
from tests.support.browser import needs_browser, opened_browser
from tests.support.paths import ROOT

read_pages = runpy.run_path(str(ROOT / "docs" / "build_site.py"))["read_pages"]
PROGRAM = """// A shop with `prices`.
cell Shop {
    memory {
        // Cents | by id.
        orders: Map<String, Int> [persistent]
    }
    state order { initial: open  open -> paid  paid -> open { guard { _id != "x" } }  * -> lost }
    after 3d in open { transition(_id, "lost") }

    // Takes <b>an</b> order. ![](http://localhost:1/x.png)
    on buy(id: String) { orders.set(id, 1) }
    on _hidden() { 1 }
}

// What is bought.
cell type Line { sku: String, count: Int }
"""


def test_a_program_has_a_page(tmp_path: Path) -> None:
    (tmp_path / "shop.cell").write_text(PROGRAM, "utf-8")
    assert document_program(str(tmp_path / "shop.cell"), tmp_path / "site") == 0
    page = (tmp_path / "site" / "index.html").read_text("utf-8")
    assert "A shop with <code>prices</code>." in page
    assert '<span class="k">on</span> <span class="nf">buy</span>' in page
    page = re.sub(r'</?span[^>]*>| class="language-soma"', "", page)
    assert "on buy(id: String)" in page
    assert "<li>writes orders</li>" in page
    assert "<td>open</td>\n<td>paid</td>" in page
    assert re.findall(r"<text [^>]*>(\w+)", page) == ["open", "paid", "any", "lost"]
    assert re.findall(r'<path class="([^"]*)"', page) == ["arrow", "arrow guarded", "arrow"]
    assert "<td>Cents | by id.</td>" in page
    assert "<code>after 3d in open</code>" in page
    assert "What is bought.</p>\n<pre><code>cell type Line { sku: String, count: Int }" in page
    assert "&lt;b&gt;an&lt;/b&gt; order" in page
    assert "<img" not in page
    assert "_hidden" not in page


@pytest.mark.slow
def test_the_manual_is_a_site(tmp_path: Path) -> None:
    """Every link between pages resolves to an existing page and heading."""
    sources = ("README.md", "CHANGELOG.md", "changelog", "docs")
    write_site(read_pages([ROOT / source for source in sources]), tmp_path)
    pages = {path.name: path.read_text("utf-8") for path in tmp_path.glob("*.html")}
    assert {"index.html", "operations.html", "language.html"} <= set(pages)
    for name, text in pages.items():
        for file, anchor in re.findall(r'href="([\w.-]+\.html)?#([^"]+)"', text):
            assert f'id="{anchor}"' in pages[file or name], f"{name} → {file}#{anchor}"
        for address in re.findall(r'(?:href|src)="([^":#]+)["#]', text):
            assert (tmp_path / address).is_file(), f"{name} → {address}"
    searched = (tmp_path / "search.js").read_text("utf-8")
    for name in ("claims", "architecture", "consensus", "generated-code"):
        assert f'["{name}.html#' not in searched
        assert f'["{name}.html#' in (tmp_path / "internal-search.js").read_text("utf-8")
    assert '["limitations.html#' in searched
    navigation = pages["index.html"].partition("</nav>")[0]
    assert "`" not in navigation
    listed = re.findall(r'<a href="([\w.-]+)\.html"', navigation)
    assert listed[listed.index("CHANGELOG") + 1] == __version__
    assert f'href="{__version__}.html"' in pages["CHANGELOG.html"].partition("<main>")[2]
    assert listed[:3] == ["index", "docs", "getting-started"]  # the order of docs/README.md
    assert "<span>examples/" not in "".join(pages.values())  # how a dead link is rendered


@pytest.mark.parametrize("file", sorted(ROOT.glob("changelog/*.md")), ids=lambda file: file.stem)
def test_a_release_is_dated_and_begins_with_its_upgrade_steps(file: Path) -> None:
    text = file.read_text("utf-8")
    title = re.match(rf"# Soma {re.escape(file.stem)} \((\d{{4}}-\d\d-\d\d|unreleased)\)\n", text)
    assert title
    assert f"[{title[1]}](changelog/{file.name})" in (ROOT / "CHANGELOG.md").read_text("utf-8")
    first, second, *_ = re.findall(r"^## (.+)", text, re.MULTILINE)
    assert first.startswith("Upgrading from")
    assert second == "Corrected results"
    assert [link for link in LINK.findall(text) if not (file.parent / link).exists()] == []


def test_only_the_current_group_of_the_navigation_is_open(tmp_path: Path) -> None:
    groups = {"index": "", "a": "Guides", "b": "Guides", "c": "Reference"}
    write_site([SitePage(name, name, "", group=group) for name, group in groups.items()], tmp_path)
    for name, group in groups.items():
        page = (tmp_path / f"{name}.html").read_text("utf-8")
        assert re.findall(r"<summary>(\w+)", page) == ["Guides", "Reference"]
        assert "".join(re.findall(r"<details open><summary>(\w+)", page)) == group


def test_a_code_block_shows_its_file_name(tmp_path: Path) -> None:
    markdown = "```soma lib/<a>.cell\n1\n```\n```sh install\n2\n```"
    write_site([SitePage("index", "Files", markdown)], tmp_path)
    page = (tmp_path / "index.html").read_text("utf-8")
    assert re.findall("<figcaption>(.*?)</figcaption><pre>", page) == ["lib/&lt;a&gt;.cell"]


@pytest.mark.slow
def test_links_to_an_example_lead_to_its_source(tmp_path: Path) -> None:
    links = "[a](examples/chat/) [b](examples/chat/README.md) [c](examples/chat/app.cell) [d](gone)"
    [chat] = [page for page in read_pages([]) if page.name == "example-chat"]
    write_site([SitePage("index", "Links", links, folder=ROOT), chat], tmp_path)
    body = (tmp_path / "index.html").read_text("utf-8").partition("<main>")[2]
    url = "example-chat.html"
    assert re.findall('href="(.*?)"', body) == [url, url, f"{url}#appcell"]
    assert 'id="appcell"' in (tmp_path / url).read_text("utf-8")
    assert (ROOT / "examples" / "chat" / "app.cell").read_text("utf-8") in chat.markdown


@needs_browser
@pytest.mark.slow
def test_its_examples_fit_and_its_search_finds_sections(tmp_path: Path) -> None:
    write_site(read_pages([ROOT / "docs"]), tmp_path)
    with opened_browser() as browser:
        page = browser.new_page()
        page.goto((tmp_path / "http.html").as_uri())
        assert page.locator("pre").evaluate_all(
            "all => all.every(e => e.scrollWidth <= e.clientWidth)"
        )
        page.goto((tmp_path / "operations.html").as_uri())
        page.get_by_label("Search").fill("wait days")
        page.locator("#found a").first.wait_for()
        page.get_by_label("Search").fill("xyzzy")
        page.get_by_text("Nothing found.").wait_for()
