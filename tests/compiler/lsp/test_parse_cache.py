"""The language server parses only the file that has changed."""

from pathlib import Path

import pytest

from somac.frontend.ast_walk import walk
from somac.frontend.parser import parse
from somac.frontend.source import Source
from somac.lsp import parse_cache
from somac.lsp.documents import analyze_document
from somac.lsp.parse_cache import ParseCache
from tests.support.paths import TESTS

FILES = {
    "soma.toml": '[package]\nname = "shop"\nentry = "main.cell"\n',
    "main.cell": 'use "prices.cell"\nuse "stock.cell"\ncell Main { on f() { Prices.of(1) } }\n',
    "prices.cell": "cell Prices { on of(n: Int) -> Int { n * 2 } }\n",
    "stock.cell": "cell Stock { on left() -> Int { 3 } }\n",
}


@pytest.fixture
def parsed(monkeypatch):
    """The names of the files that were parsed."""
    names = []

    def counting_parse(source):
        names.append(Path(source.path).name)
        return parse(source)

    monkeypatch.setattr(parse_cache, "parse", counting_parse)
    return names


@pytest.mark.parametrize("edited", ["main.cell", "prices.cell"])
def test_an_edit_parses_only_its_file(edited, parsed, tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    path, text = str(tmp_path / edited), FILES[edited]
    assert analyze_document(path, text, {}).program is not None
    assert sorted(parsed) == ["main.cell", "prices.cell", "stock.cell"]

    parsed.clear()
    assert analyze_document(path, text + "\n", {}).program is not None
    [error] = analyze_document(path, text + "cell", {}).diagnostics
    assert error.span.source.path == path
    assert parsed == [edited, edited]

    parsed.clear()
    (tmp_path / "stock.cell").write_text(FILES["stock.cell"].replace("Stock", "Depot"))
    analysis = analyze_document(path, text, {})
    assert "Depot" in [cell.name for cell in analysis.program.cells]
    assert sorted(parsed) == [edited, "stock.cell"]


def test_a_cached_tree_is_equal_but_shares_no_node(parsed):
    text = (TESTS / "compiler/frontend/corpus/everything.cell").read_text("utf-8")
    cache, source = ParseCache(), Source("app.cell", text)
    first = cache.parse(Source("app.cell", text)).module
    second = cache.parse(source).module
    assert parsed == ["app.cell"]
    assert first == second
    for old, new in zip(walk(first), walk(second), strict=True):
        assert old is not new
        assert (new.span.source, new.span.start) == (source, old.span.start)


def test_the_least_recently_used_file_is_evicted(parsed):
    text = "cell A { }"
    cache = ParseCache(max_characters=2 * len(text))
    for name in "abacab":
        cache.parse(Source(name, text))
    assert "".join(parsed) == "abcb"


def test_a_tree_that_is_too_deep_to_cache_is_still_parsed():
    source = Source("app.cell", "cell A { on f(a: Int) { a" + " + a" * 600 + " } }")
    cache = ParseCache()
    assert cache.parse(source).module is not None
    assert cache.parse(source).module is not None
