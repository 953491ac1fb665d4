"""An edit lowers only the pages that depend on it, and gives the program of a cold load."""

from contextlib import contextmanager
from unittest.mock import patch

import pytest

from somac.frontend.analysis_cache import Tracker, tracked
from somac.frontend.ast_walk import walk
from somac.kept_program import KeptProgram
from somac.load import load
from somac.lsp.documents import DocumentCheck
from somac.lsp.parse_cache import cached_parse
from somac.pages import kept_pages
from somac.pages.cell_pages import CellPages
from somac.pages.expansion import Expansion
from somac.resolve.code.effects import ProgramEffects
from tests.compiler.edits.kept_and_cold import Watcher, write_project

pytestmark = pytest.mark.slow
ALL = ["Shelf", "Desk", "Makers"]
BUTTON = 'button "Rename" Stock.rename(p.id) from p'
EDITS = {
    "an opening check": ("stock.cell", "It is lost.", "It is gone.", ["Shelf", "Desk"]),
    "a check in a helper": ("stock.cell", "Only keepers.", "No.", ["Shelf", "Desk"]),
    "the effects of a helper": ("stock.cell", "{ 1 }", "{ now_ms() }", ["Desk"]),
    "another route": ("stock.cell", "next_id()", "next_id() + 1", ["Makers"]),
    "a page": ("main.cell", 'title "Parts"', 'title "All parts"', ["Shelf"]),
    "a name that later pages had": ("main.cell", BUTTON, f"{BUTTON}\n{BUTTON}", ["Shelf", "Desk"]),
    "the positions of pages": ("main.cell", "use stock", "\nuse stock", []),
    "the positions of checks": ("stock.cell", "cell Stock", "\ncell Stock", []),
    "a field": ("stock.cell", "counted: Int = 0", "counted: Int = 0, size: Int?", ALL),
    "a label": ("stock.cell", "maker: Int", 'maker: Int [label("Made by")]', ALL),
    "the spelling of an option": ("main.cell", "search(name)", 'search("name")', ALL),
    "an invalid page": ("main.cell", "sort(name)", "sort(nane)", ["Shelf"]),
}
"""The file, a text in it with its replacement, and the cells whose pages are lowered again."""


@pytest.fixture
def main():
    return write_project("pages", 1)


@contextmanager
def edited(file, old, new):
    text = file.read_text("utf-8")
    assert old in text
    file.write_text(text.replace(old, new, 1), "utf-8")
    yield
    file.write_text(text, "utf-8")


@contextmanager
def cells_with_new_pages():
    names = []
    with patch.object(CellPages, "__init__", autospec=True, side_effect=CellPages.__init__) as spy:
        yield names
    names += (call.args[2].name for call in spy.call_args_list)


def outline(loaded):
    """Return all nodes and errors with their positions, and which nodes are the same object."""
    cells = loaded.program.cells if loaded.program else ()
    nodes = [*walk(cell) for cell in cells]
    first = {id(node): at for at, node in enumerate(nodes)}
    spans = [x.span for x in (*nodes, *loaded.diagnostics)]
    return (
        cells,
        [first[id(node)] for node in nodes],
        [x.message for x in loaded.diagnostics],
        [(x.source.path, hash(x.source.text), x.start, x.end) for x in spans],
    )


def follow(main, name):
    """Make an edit and take it back. Return the cells whose pages the edit has lowered."""
    file, old, new, _ = EDITS[name]
    pages = kept_pages.KeptPages()
    first = outline(load(main, parser=cached_parse, pages=pages))
    with edited(main.with_name(file), old, new):
        with cells_with_new_pages() as lowered:
            kept = load(main, parser=cached_parse, pages=pages)
        assert outline(kept) == outline(load(main, parser=cached_parse)), "stale after the edit"
    assert outline(load(main, parser=cached_parse, pages=pages)) == first, "stale after its undoing"
    return lowered


@pytest.mark.parametrize("name", EDITS)
def test_an_edit_lowers_only_the_pages_that_depend_on_it(main, name):
    assert follow(main, name) == EDITS[name][-1]


def test_the_language_server_keeps_pages(main):
    kept, stock = KeptProgram(), main.with_name("stock.cell").resolve()
    text = stock.read_text("utf-8")
    DocumentCheck(str(stock), text, {}, kept)
    with cells_with_new_pages() as lowered:
        DocumentCheck(str(stock), text.replace("next_id()", "next_id() + 1"), {}, kept)
    assert lowered == ["Makers"]


@pytest.mark.soak
def test_kept_pages_give_the_code_of_a_cold_compilation(main):
    watcher = Watcher(main)
    assert watcher.outcome().modules
    for name, (file, old, new, _) in EDITS.items():
        with edited(main.with_name(file), old, new):
            watcher.compare(f"after {name}")


_summary, _is_taken = ProgramEffects.summary, Expansion._is_taken


def summary_cached_by_hand(effects, body):
    return vars(body.root).setdefault("summary", _summary(effects, body))


@tracked
def is_taken_without_its_reads(expansion, *args):
    is_taken = _is_taken(expansion, *args)
    if reads := expansion.analyses.tracker.reads:
        reads.clear()
    return is_taken


STALE_RESULTS = {
    "the effects of a helper": (ProgramEffects, "summary", summary_cached_by_hand),
    "a name that later pages had": (Expansion, "_is_taken", is_taken_without_its_reads),
    "the positions of checks": (kept_pages, "_moved", lambda span, _: span),
    "a check in a helper": (Tracker, "note", lambda *_: None),
}


@pytest.mark.soak
@pytest.mark.parametrize("name", STALE_RESULTS)
def test_a_stale_page_is_found(main, name, monkeypatch):
    monkeypatch.setattr(*STALE_RESULTS[name])
    with pytest.raises(AssertionError, match="stale after"):
        follow(main, name)
