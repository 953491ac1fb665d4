"""After any edit, a kept program gives the diagnostics and the code of a cold compilation."""

import gc
import weakref
from pathlib import Path
from unittest.mock import call, patch

import pytest

from somac import kept_code
from somac.cli.pipeline.program_store import ProgramStore
from somac.cli.pipeline.watched_program import WatchedProgram
from somac.frontend import analysis_cache
from somac.frontend import nodes as n
from somac.frontend.ast_walk import children, walk
from somac.frontend.program import per_program, tracked
from somac.kept_program import KeptProgram
from somac.load import load_text
from somac.resolve.code.effects import ProgramEffects
from somac.resolve.code.name_resolution import resolve
from somac.typecheck.program_types import ProgramTypes
from tests.compiler.edits.distant_edits import CASES
from tests.compiler.edits.kept_and_cold import Watcher, follow_chain, write_project

CHAINS = {
    "starter": (3, ("message", "misspelling")),
    "rentals": (1, ("message",)),
    "appointments": (12, ()),
    "pages": (3, ("opening_check", "page")),
    "generated": (12, ()),
}
"""Short chains. `tests/soak/edit_campaign.py` has long ones."""


@pytest.mark.slow
@pytest.mark.parametrize("name", CHAINS)
def test_kept_equals_cold(name):
    length, kinds = CHAINS[name]
    chain = follow_chain(write_project(name, 1), 1, length, kinds)
    assert chain.kept > length // 2
    assert chain.valid
    assert chain.diagnosed or length == 1


@pytest.mark.parametrize("name", CASES)
def test_an_edit_reaches_another_cell(name):
    CASES[name].write(1)
    watcher = Watcher("main.cell")
    for version in (1, 2, 1):
        CASES[name].write(version)
        assert watcher.compare(f"in version {version}").modules is not None


# --- what is analysed again -----------------------------------------------------------------------

SHOP = """cell Shop {
    on _price() { 100 }
    on total(count: Int) { count * _price() }
    on greeting() { "Hello" }
}"""


def kept_versions(*texts):
    kept = KeptProgram()
    return (kept.updated(load_text(text).program) for text in texts)


def write_and_compare(watcher, text):
    Path("main.cell").write_text(text)
    return watcher.compare()


@pytest.mark.parametrize(
    ("old", "new", "checked"),
    [
        ("100", "200", {"_price"}),
        ("100", "1.5", {"_price", "total"}),
        ("    on total", "\n// moved\n    on total", set()),
        ("on greeting", "on welcome", {"_price", "total", "welcome"}),
    ],
)
def test_an_edit_types_only_the_bodies_that_depend_on_it(old, new, checked):
    watcher = Watcher("main.cell")
    write_and_compare(watcher, SHOP)
    spy = patch.object(ProgramTypes, "_check", autospec=True, side_effect=ProgramTypes._check)
    with spy as check:
        write_and_compare(watcher, SHOP.replace(old, new))
    calls = (x.args for x in check.call_args_list)
    assert {x.name for types, x in calls if types.signatures.program is watcher.program} == checked


def price_of(program):
    return resolve(program).own_handler(program.cells[0], "_price")


@per_program
def numbers(program):
    return [node.value for node in walk(program.cells[0]) if isinstance(node, n.Int)]


READERS = {
    "statements": lambda program: price_of(program).root.statements[0].value.value,
    "children": lambda program: children(price_of(program).root)[0].value.value,
    "nodes": lambda program: resolve(program).nodes(price_of(program))[-1].value,
    "handler": lambda program: list(walk(price_of(program).handler))[-1].value,
    "cell": lambda program: next(x.value for x in walk(program.cells[0]) if type(x) is n.Int),
    "analysis": lambda program: numbers(program)[0],
}


@pytest.mark.parametrize("way", READERS)
def test_an_analysis_depends_on_what_it_has_read(way):
    runs = []

    @tracked
    def price(program):
        runs.append(READERS[way](program))
        return runs[-1]

    versions = kept_versions(SHOP, SHOP.replace("Hello", "Hi"), SHOP.replace("100", "200"))
    assert list(map(price, versions)) == [100, 100, 200]
    assert len(runs) == (3 if way == "cell" else 2)


def test_an_analysis_with_its_own_cache_keeps_no_reader_valid():
    @per_program
    def memo(_program):
        return {}

    @tracked
    def price(program):
        return memo(program)["price"]

    for program, expected in zip(
        kept_versions(SHOP, SHOP.replace("100", "200")), (100, 200), strict=True
    ):
        memo(program)["price"] = READERS["statements"](program)
        assert price(program) == expected


def test_replaced_code_is_freed():
    watcher, statements = Watcher("main.cell"), []
    for price in range(5):
        write_and_compare(watcher, SHOP.replace("100", str(price)))
        statements.append(weakref.ref(price_of(watcher.program).root.statements[0]))
    gc.collect()
    assert [statement() is None for statement in statements[1:]] == [True, True, True, False]


@pytest.mark.parametrize(("versions", "polls", "collections"), [(1, 4, 0), (1, 20, 1), (7, 1, 2)])
def test_a_watcher_collects_when_it_is_idle_or_has_much_garbage(versions, polls, collections):
    Path("main.cell").write_text(SHOP)
    watched = WatchedProgram(ProgramStore("main.cell"))
    with patch.object(gc, "collect") as collect:
        for _ in range(versions):
            watched.load()
            for _ in range(polls):
                watched.before_poll()
    assert collect.call_args_list.count(call()) == collections


def test_other_commands_get_nothing_that_a_watcher_has_kept():
    watcher = Watcher("main.cell")
    for price in ("100", "200"):
        write_and_compare(watcher, SHOP.replace("100", price))
    assert watcher.kept_versions == 1
    assert ProgramStore("main.cell").latest.program.modules.sources == {"main.cell": SHOP}


# --- the law finds stale results ------------------------------------------------------------------

TICKETS = """cell type Status { variants { Open = "open" } }
cell Tickets {
    memory { tickets: Map<Int, Int> [persistent] }
    on _limit() { 10 }
    on _listed() { [1, 2] }
    on first() [GET "/first", public] { tickets.values |> filter(n => n > 1) |> take(3) }
    on add(n: Int) [POST "/add", public] { tickets.set(n, n) }
    on twice() [GET "/twice", public] { _limit() + _limit() }
    on few() [GET "/few", public] { _listed() |> take(1) }
    on link(status: Status) [GET "/link", public] { "/tickets?status={status}" }
}"""
_is_same, _typed = analysis_cache._is_same, ProgramTypes._typed.__wrapped__
_summary = ProgramEffects.summary


@tracked
def typed_without_a_signature(types, *group):
    _typed(types, *group)


def summary_cached_by_hand(effects, body):
    return vars(body.root).setdefault("summary", _summary(effects, body))


def is_same_or_a_set(old, new):
    return isinstance(old, set) or _is_same(old, new)


STALE_RESULTS = {
    "positions": (kept_code.Comparison, "move_spans", lambda _: None),
    "the types of callers": (ProgramTypes, "_typed", typed_without_a_signature),
    "findings": (analysis_cache.AnalysisCache, "drop_at_each_edit", lambda _: None),
    "effects": (ProgramEffects, "summary", summary_cached_by_hand),
    "facts about the whole program": (analysis_cache, "_is_same", is_same_or_a_set),
}


def follow_tickets():
    for seed in range(6):
        (folder := Path(f"tickets{seed}")).mkdir()
        (folder / "soma.toml").write_text('[package]\nname = "tickets"\n')
        (folder / "main.cell").write_text(TICKETS)
        follow_chain(folder / "main.cell", seed, 30)


@pytest.mark.slow
@pytest.mark.soak
@pytest.mark.parametrize("name", STALE_RESULTS)
def test_the_law_finds_a_stale_result(name, monkeypatch):
    monkeypatch.setattr(*STALE_RESULTS[name])
    with pytest.raises(AssertionError, match=r"edit \d+ of seed"):
        follow_tickets()


@pytest.mark.slow
@pytest.mark.soak
def test_the_law_holds_without_a_stale_result():
    follow_tickets()
