"""Builtins and validation let other requests run while they work through a long input."""

from __future__ import annotations

import json
from functools import cache
from random import Random
from urllib.parse import quote

import pytest
import trio

from somac.frontend.catalogue.builtins import builtins_marked
from somart import App, SomaError, StandaloneEngine, std
from somart.core.base import limits
from somart.core.std.texts import strings
from somart.core.storage.index_expressions import FUNCTIONS
from somart.core.txn import preempt
from tests.runtime.http.serve_cells import run, serving
from tests.support.programs import compile_text

ROWS = [{"id": number, "name": f"n{number}"} for number in range(2000)]
MANY_ROWS = ROWS * 110
SHEET = "id,name\n" + "1,a\n" * 2000
CALLS = {
    "from_csv": ("from_csv(x)", SHEET),
    "csv_report": ("csv_report(x, Row)", SHEET),
    "to_csv": ("to_csv(x)", ROWS),
    "zip": ("zip(x, x)", ROWS),
    "enumerate": ("enumerate(x)", ROWS),
    "distinct": ("distinct(x)", ROWS),
    "filter_by": ('filter_by(x, "id", 5)', ROWS),
    "select": ('select(x, "id")', ROWS),
    "inner_join": ('inner_join(x, x, "id")', ROWS),
    "left_join": ('left_join(x, x, "id")', ROWS),
    "render_each": ('render_each(x, "-")', ROWS),
    "shuffle": ("shuffle(x)", ROWS),
    "word_count": ("word_count(x)", SHEET),
    "regex_find_all": ('regex_find_all(x, "a")', SHEET),
    "regex_split": ('regex_split(x, "a")', SHEET),
    "regex_replace": ('regex_replace(x, "a", "b")', SHEET),
    "regex_count": ('regex_count(x, "a")', SHEET),
    "normalize": ('normalize(x, "NFD")', "é " * 200_000),
    "collation_key": ("collation_key(x)", "é " * 200_000),
    "sort": ('sort(x, "desc")', [1, 2, 1.0] * 100_000),
    "join": ('join(x, ",")', ROWS),
    "text_search": ('text_search(x, "n1", "name")', ROWS),
    "count_by": ('count_by(x, "id", 1)', ROWS),
    "agg": ('agg(x, "name", "id:sum")', MANY_ROWS),
    **{name: (f'{name}(x, "id")', ROWS) for name in ("group_by", "pluck")},
    **{f"{x}_by": (f'{x}_by(x, "id")', MANY_ROWS) for x in ("sort", "sum", "avg", "min", "max")},
    "to_json": ("to_json({ rows: x })", ROWS),
    "to_string": ("to_string({ rows: x })", ROWS),
    "contains": ("contains(x, 0)", ROWS),
    "split": ('split(x, ",")', SHEET * 200),
    "url_encode": ("url_encode(x)", "é" * 200_000),
    "url_decode": ("url_decode(x)", "%41" * 200_000),
}
HANDLERS = "\n".join(f"on call_{name}(x: Any) {{ {call} }}" for name, (call, _) in CALLS.items())
SOURCE = f"""cell type Row {{ id: Int [gt(0)], name: String, note: String = "" }}
cell A {{
    on many(rows: List<Row>) [POST "/many"] {{ len(rows) }}
    on ping() [GET "/ping"] {{ 1 }}
    on brief(n: Int, s: String) {{ [to_string(n), to_json(s), contains(["a", "b"], s)] }}
    {HANDLERS}
}}"""


@cache
def program():
    return compile_text(SOURCE)


@pytest.fixture
def polls(monkeypatch):
    """Make a poll due at all times, and record those that get through."""
    recorded = []
    monkeypatch.setattr(preempt, "due", True)
    monkeypatch.setattr(preempt, "start_timer", lambda: recorded.append(True))
    return recorded


def test_every_marked_builtin_is_tried():
    marked = builtins_marked("polls") | builtins_marked("polls-on-items")
    assert marked == {*CALLS, "read_csv", "write_csv"}  # these share the code


@pytest.mark.parametrize("name", CALLS)
def test_a_builtin_polls_on_its_way_and_its_handler_is_sliced(polls, name):
    assert f"call_{name}" in program().cells[0].soma_loops
    with App(program(), StandaloneEngine(None)) as app:
        app.call("A", f"call_{name}", [CALLS[name][1]])
    assert len(polls) > 20


def test_to_json_also_polls_while_it_gives_variants_their_wire_form(polls):
    def polls_of(declarations):
        source = f"{declarations} cell A {{ on json(x: Any) {{ to_json(x) }} }}"
        polls.clear()
        with App(compile_text(source), StandaloneEngine(None)) as app:
            app.call("A", "json", [ROWS])
        return len(polls)

    assert polls_of("cell type Shape { variants { Circle(Int) } }") > polls_of("")


def test_a_handler_that_prints_only_scalars_is_not_sliced():
    assert "brief" not in program().cells[0].soma_loops


@pytest.mark.parametrize("separator", ["", "a", "aa", "ab", "aba", "c"])
def test_a_long_string_is_split_like_a_short_one(monkeypatch, separator):
    rng = Random(1)
    texts = ["".join(rng.choices("aab", k=length)) for length in range(60)]
    whole = [std.split(text, separator) for text in texts]
    monkeypatch.setattr(strings, "_SPLIT_CHARS", 2)
    assert [std.split(text, separator) for text in texts] == whole


def test_a_builtin_does_not_poll_in_an_index(polls):
    assert FUNCTIONS["regex_count"](SHEET, "a") == 2001
    assert not polls


@pytest.mark.parametrize("name", ["normalize", "collation_key", "sort", "sort_by", "agg", "max_by"])
def test_a_result_does_not_depend_on_the_size_of_the_parts(monkeypatch, name):
    given = CALLS[name][1]
    if type(given) is list:
        given = [*given[:50], *reversed(given[:50])]
    else:
        given = "é \u0301 - Å" * 9
    with App(program(), StandaloneEngine(None)) as app:
        whole = repr(app.call("A", f"call_{name}", [given]))
        monkeypatch.setattr(preempt, "_PAGE_LENGTH", 3)
        assert repr(app.call("A", f"call_{name}", [given])) == whole


@pytest.mark.parametrize("shift", range(9))
def test_url_escapes_are_not_cut_between_parts(shift):
    text = "a" * shift + "€ " * 10_000
    assert std.url_encode(text) == quote(text, safe="")
    assert std.url_decode(quote(text)) == text


@pytest.mark.parametrize(
    ("content", "message"),
    [("a\n" * 500_001, "at most 500,000 lines"), ("a," * 70_000, "more than 65,536 fields")],
    ids=["lines", "fields"],
)
def test_a_file_that_would_multiply_in_memory_is_rejected(content, message):
    with pytest.raises(SomaError, match=message):
        std.from_csv(content)


@pytest.mark.parametrize(("last_id", "status"), [(1, 200), (0, 422)])
def test_others_are_served_while_a_large_body_is_validated(monkeypatch, last_id, status):
    monkeypatch.setattr(limits, "TIME_SLICE_SECONDS", 10)  # a pause lasts until others are idle
    rows = [{"id": 1, "name": "a"}] * 10_000 + [{"id": last_id, "name": "a"}]

    async def test():
        async with serving(program=program()) as server, trio.open_nursery() as nursery:

            async def upload():
                body = json.dumps({"rows": rows}).encode()
                assert (await server.client().ask("POST", "/many", body))[0] == status

            nursery.start_soon(upload)
            while not server.site._validating.locked():
                await trio.lowlevel.checkpoint()
            assert await server.client().json("GET", "/ping") == {"result": 1}
            assert server.site._validating.locked()

    run(test)
