"""The output of `soma doc` and the manual's site are complete and can be searched."""

import json
import re
import runpy
from pathlib import Path

import pytest
from bs4 import BeautifulSoup
from playwright.sync_api import expect

from somac import __version__
from somac.cli.source_commands.doc import document_program
from tests.project.docs.pages import LINK
from tests.support.browser import needs_browser, opened_browser
from tests.support.paths import ROOT

BUILD_SITE = runpy.run_path(str(ROOT / "docs" / "build_site.py"))
SOURCES = ("README.md", "CHANGELOG.md", "changelog", "CONTRIBUTING.md", "SECURITY.md", "docs")
ORIGIN = "http://localhost/"
SAMPLE = r"""# Sample

[a](examples/chat/) [b](examples/chat/README.md) [c](examples/chat/app.cell) [d](gone)

```soma lib/<a>.cell
cell A { }
```
```sh install
2
```

| Pipe |
|---|
| `xs \|> f()` |
"""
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


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of the manual's site, with SAMPLE as a further page."""
    folder = tmp_path_factory.mktemp("site")
    pages = BUILD_SITE["read_pages"]([ROOT / source for source in SOURCES])
    sample = BUILD_SITE["SitePage"]("sample", "Sample", SAMPLE, ROOT, "Sample")
    BUILD_SITE["write_site"]([*pages, sample], folder)
    return folder


def select(page: Path, selector: str) -> list:
    return BeautifulSoup(page.read_text("utf-8"), "html.parser").select(selector)


def texts(page: Path, selector: str) -> list[str]:
    return [element.text.strip() for element in select(page, selector)]


@pytest.mark.slow
def test_the_manual_is_a_site(site: Path) -> None:
    """Every link between pages resolves to an existing page and heading."""
    pages = {path.name: path.read_text("utf-8") for path in site.glob("*.html")}
    del pages["404.html"]  # Zensical's own, with absolute links
    assert {"index.html", "operations.html", "language.html"} <= set(pages)
    for name, text in pages.items():
        for url in re.findall(r'<\w+ [^<>]*?(?:href|src)="([^":]+)"', text):
            file, _, anchor = url.removeprefix("./").partition("#")
            assert (site / (file or name)).is_file(), f"{name} → {url}"
            assert not anchor or f'id="{anchor}"' in pages[file or name], f"{name} → {url}"
    index = json.loads((site / "search.json").read_text("utf-8"))
    searched = {item["location"].partition(".html")[0] for item in index["items"]}
    for name in ("verifier-checks", "architecture", "consensus", "generated-code"):
        assert f"{name}.html" in pages
        assert name not in searched
    assert "limitations" in searched
    assert "`" not in texts(site / "verification.html", ".md-nav--primary")[0]
    newest = re.findall(r"^## (\d\S+)$", (ROOT / "CHANGELOG.md").read_text("utf-8"), re.M)[0]
    order = {"index": "docs", "docs": "getting-started", "CHANGELOG": newest}
    for name, following in order.items():
        [link] = select(site / f"{name}.html", ".md-footer__link--next")
        assert link["href"].removeprefix("./") == f"{following}.html"
    assert select(site / "CHANGELOG.html", f'article a[href="{__version__}.html"]')
    assert "&lt;br&gt;" not in pages["builtins.html"]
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


@pytest.mark.slow
def test_only_the_current_group_of_the_navigation_is_open(site: Path) -> None:
    groups = {
        "index": ["Home"],
        "routes": ["Reference", "HTTP"],
        "dates": ["Recipes", "Data and pages"],
    }
    for name, headings in groups.items():
        page = site / f"{name}.html"
        assert texts(page, ".md-tabs__link")[:4] == ["Home", "Handbook", "Recipes", "Reference"]
        assert texts(page, ".md-nav__toggle[checked] + .md-nav__link") == headings


@pytest.mark.slow
def test_a_code_block_shows_its_file_name(site: Path) -> None:
    assert texts(site / "sample.html", ".filename") == ["lib/<a>.cell"]
    assert texts(site / "sample.html", "pre") == ["cell A { }", "2"]


@pytest.mark.slow
def test_soma_is_highlighted(site: Path) -> None:
    assert texts(site / "sample.html", "pre .k") == ["cell"], "`make venv` registers the lexer"


@pytest.mark.slow
def test_a_pipe_in_a_table_has_no_backslash(site: Path) -> None:
    assert texts(site / "sample.html", "td") == ["xs |> f()"]


@pytest.mark.slow
def test_links_to_an_example_lead_to_its_source(site: Path) -> None:
    url = "example-chat.html"
    links = select(site / "sample.html", "article p a")
    assert [link["href"] for link in links] == [url, url, f"{url}#appcell"]
    source = (ROOT / "examples" / "chat" / "app.cell").read_text("utf-8")
    assert texts(site / url, "#appcell + div pre") == [source.strip()]


@needs_browser
@pytest.mark.slow
def test_its_examples_fit_and_its_search_finds_sections(site: Path) -> None:
    wanted = {
        "sort_by": ["/builtins.html#sort_by"],
        "next_id": ["/builtins.html#next_id"],
        "pagination": ["/pagination.html"],
        "backup": ["/backups.html", "/disaster-recovery.html"],
        "wait days": [".html"],
    }
    foreign_urls = []

    def respond(route) -> None:
        url = route.request.url
        file = site / url.removeprefix(ORIGIN)
        if not url.startswith(ORIGIN):
            foreign_urls.append(url)
        if file.is_file():
            route.fulfill(path=file)
        else:
            route.abort()

    with opened_browser() as browser:
        page = browser.new_page()
        page.context.route("**/*", respond)
        page.goto(f"{ORIGIN}http.html")
        assert page.locator("pre > code").evaluate_all(
            "all => all.length && all.every(e => e.scrollWidth <= e.clientWidth)"
        )
        page.locator(".md-search__button").click()
        for query, urls in wanted.items():
            page.get_by_role("combobox").fill(query)
            first_three = page.locator("[role=listbox] > li:nth-child(-n+3)")
            links = ", ".join(f'a[href*="{url}"]' for url in urls)
            first_three.locator(links).first.wait_for()
            page.get_by_role("combobox").fill("qjxqjxqjx")  # the search forgives two letters
            page.get_by_text("No results").wait_for()
    assert foreign_urls == []


@needs_browser
@pytest.mark.slow
def test_the_search_of_a_program_works_without_a_server(tmp_path: Path) -> None:
    (tmp_path / "shop.cell").write_text(PROGRAM, "utf-8")
    assert document_program(str(tmp_path / "shop.cell"), tmp_path) == 0
    with opened_browser() as browser:
        page = browser.new_page()
        page.goto((tmp_path / "index.html").as_uri())
        page.get_by_label("Search").fill("takes order")
        expect(page.locator("#found a").first).to_contain_text("buy")
        page.get_by_label("Search").fill("qjxqjxqjx")  # the search forgives two letters
        page.get_by_text("Nothing found.").wait_for()
