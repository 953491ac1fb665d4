"""Builtins and validation let other requests run while they work through a long input."""

import json
import sys
from functools import cache, partial
from io import StringIO
from operator import itemgetter
from random import Random
from urllib.parse import quote

import pytest
import trio

from somart import App, SomaError, StandaloneEngine, std
from somart.core.base import limits, pacing
from somart.core.base.secret_text import mask_printed
from somart.core.executor import time_slicer
from somart.core.operations.access_log import ServerLog
from somart.core.std.texts import strings
from somart.core.storage.index_expressions import FUNCTIONS
from somart.core.txn import preempt
from somart.core.txn.transaction import CURRENT, Preempted
from somart.core.values import text, text_folding
from somart.core.values.json_codec import parse_json
from somart.core.values.string_format import excerpt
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
    "select": ('select(x, "id")', ROWS),
    "inner_join": ('inner_join(x, x, "id")', ROWS),
    "left_join": ('left_join(x, x, "id")', ROWS),
    "render_each": ('render_each(x, "-")', ROWS),
    "shuffle": ("shuffle(x)", ROWS),
    "regex_find_all": ('regex_find_all(x, "a")', SHEET),
    "regex_split": ('regex_split(x, "a")', SHEET),
    "regex_replace": ('regex_replace(x, "a", "b")', SHEET),
    "regex_count": ('regex_count(x, "a")', SHEET),
    "normalize": ('normalize(x, "NFD")', "é " * 200_000),
    "collation_key": ("collation_key(x)", "é " * 200_000),
    "sort": ('sort(x, "desc")', [1, 2, 1.0] * 100_000),
    "join": ('join(x, ",")', ROWS),
    "text_search": ('text_search(x, "n1", "name")', ROWS),
    "agg": ('agg(x, "name", "id:sum")', MANY_ROWS),
    "group_by": ('group_by(x, "id")', ROWS),
    **{f"{x}_by": (f'{x}_by(x, "id")', MANY_ROWS) for x in ("sort", "sum", "avg", "min", "max")},
    "to_json": ("to_json({ rows: x })", ROWS),
    "to_string": ("to_string({ rows: x })", ROWS),
    "contains": ("contains(x, 0)", ROWS),
    "split": ('split(x, ",")', SHEET * 200),
    "url_encode": ("url_encode(x)", "é" * 400_000),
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
    monkeypatch.setattr(pacing, "_WORK_PER_POLL", 32)
    monkeypatch.setattr(pacing, "_work_left", 32)
    monkeypatch.setattr(preempt, "start_timer", lambda: recorded.append(True))
    return recorded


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


@pytest.mark.parametrize("body", ['"{x}"', "x == x", "print(1, x)", 'markup("<p>{x}</p>")'])
def test_an_operator_makes_its_handler_sliced_only_if_the_value_may_have_items(body):
    flat, nested = ["Int", "String?", "Stage", "Link"], ["List<Int>", "Map", "Any", "Holder?"]
    handlers = (f"on h{at}(x: {kind}) {{ {body} }}" for at, kind in enumerate(flat + nested))
    source = f"""cell type Stage {{ variants {{ Open Paid }} }}
    cell type Link {{ id: Int, next: Link? }}
    cell type Tags {{ names: List<String> }}
    cell type Holder {{ link: Link, tags: Tags }}
    cell A {{ {"\n".join(handlers)} }}"""
    assert compile_text(source).cells[0].soma_loops == ("h4", "h5", "h6", "h7")


def test_short_values_do_not_poll(polls):
    with App(program(), StandaloneEngine(None)) as app:
        app.call("A", "call_to_json", [ROWS[:2]])
    assert not polls


@pytest.mark.parametrize("separator", ["", "a", "aa", "ab", "aba", "c"])
def test_a_long_string_is_split_like_a_short_one(monkeypatch, separator):
    rng = Random(1)
    texts = ["".join(rng.choices("aab", k=length)) for length in range(60)]
    whole = [std.split(text, separator) for text in texts]
    monkeypatch.setattr(strings, "_SPLIT_CHARS", 2)
    assert [std.split(text, separator) for text in texts] == whole


def test_a_builtin_does_not_poll_in_an_index(polls):
    assert FUNCTIONS["regex_count"](SHEET, "a") == 2001
    assert FUNCTIONS["=="](ROWS, ROWS)
    assert not FUNCTIONS["!="](ROWS, ROWS)
    assert FUNCTIONS["interpolated"](ROWS) == FUNCTIONS["to_string"](ROWS)
    assert not polls


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("kinds", [1, 3, 1000])
def test_a_sort_in_parts_is_stable(monkeypatch, kinds, reverse):
    monkeypatch.setattr(preempt, "_PAGE_LENGTH", 9)
    rng, key = Random(kinds), itemgetter(0)
    for length in range(0, 200, 7):
        items = [(rng.randrange(kinds), at) for at in range(length)]
        assert preempt.paced_sorted(items, key, reverse) == sorted(items, key=key, reverse=reverse)


@pytest.mark.parametrize("size", [1, 2, 7])
def test_secrets_are_masked_wherever_a_long_line_is_cut(monkeypatch, size):
    monkeypatch.setattr(pacing, "_PART_CHARS", size)
    rng, words = Random(size), ["token", "a", "=", ": ", '"', " ", "{", "}", "[", "(", "\\", "?"]
    lines = ["".join(rng.choices(words, k=30)) for _ in range(500)]
    masked = [mask_printed(line) for line in lines]
    assert masked != lines
    assert [mask_printed(line, may_pause=True) for line in lines] == masked


@pytest.mark.parametrize("size", [1, 2, 7])
def test_brackets_in_a_string_do_not_count_wherever_json_is_cut(monkeypatch, size):
    monkeypatch.setattr(pacing, "_PART_CHARS", size)
    value = [["", '"[\\', "[" * 200, {"a": "", "b": 0.5}]] * 100
    assert parse_json(json.dumps(value), request=True) == value


@pytest.mark.parametrize("value", [[[]] * 200, [1] * 200, ROWS, {"a": [[[1] * 99] * 99], "b": 1}])
def test_an_excerpt_is_the_beginning_of_the_printed_form(value):
    assert excerpt(value) == f"{text(value)[:80]}…"


def test_a_line_counts_as_printed_only_once_it_is_written(polls, monkeypatch):
    written, counts = StringIO(), []

    def restart():
        counts.append(CURRENT.get().printed)
        raise Preempted

    monkeypatch.setattr(sys, "stdout", ServerLog(requests=False).output(written))
    with App(program(), StandaloneEngine(None)) as app, app.transaction():
        std.print("first")
        monkeypatch.setattr(preempt, "start_timer", restart)
        with pytest.raises(Preempted):
            std.print("a " * 20_000)  # only its masking polls
    assert (counts, written.getvalue().partition(" print: ")[2]) == ([1], "first\n")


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
        monkeypatch.setattr(pacing, "_PART_CHARS", 3)
        assert repr(app.call("A", f"call_{name}", [given])) == whole


@pytest.mark.parametrize("size", [1, 2, 7])
def test_folded_text_does_not_depend_on_where_it_is_cut(monkeypatch, size):
    # Indexes store these words. The alphabet has letters that combine, and some that vanish.
    rng = Random(size)
    letters = "aE -'\t\u0301\u0306\u00ad\u3099ßÅиЙかカﾞ東京한하\u1112\u1161\u11ab①+กำ่"
    texts = ["".join(rng.choices(letters, k=40)) for _ in range(300)]
    functions = [
        text_folding.folded_words,
        text_folding.folded_with_symbols,
        text_folding.sortable_words,
        *(partial(lambda form, text: std.normalize(text, form), form) for form in ("NFC", "NFKC")),
    ]
    whole = [list(map(function, texts)) for function in functions]
    monkeypatch.setattr(pacing, "_PART_CHARS", size)
    monkeypatch.setattr(text_folding, "_SHORT_TEXT", 0)
    assert [list(map(function, texts)) for function in functions] == whole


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
    monkeypatch.setattr(time_slicer, "_UNTIMED_SLICE_SECONDS", 0)
    monkeypatch.setattr(limits, "TIME_SLICE_SECONDS", 10)  # a pause lasts until others are idle
    rows = [{"id": 1, "name": "a"}] * 10_000 + [{"id": last_id, "name": "a"}]

    async def test():
        async with serving(program=program()) as server, trio.open_nursery() as nursery:

            async def upload():
                body = json.dumps({"rows": rows}).encode()
                assert (await server.client().ask("POST", "/many", body))[0] == status

            nursery.start_soon(upload)
            while not server.site.admission._validating.locked():
                await trio.lowlevel.checkpoint()
            assert await server.client().json("GET", "/ping") == {"result": 1}
            assert server.site.admission._validating.locked()

    run(test)


@pytest.mark.parametrize(
    "body", ['print(s)\n"done"', 'sleep(0)\nprint(s)\n"done"'], ids=["quick", "waiting"]
)
def test_a_large_request_may_pause_in_a_program_without_loops(polls, monkeypatch, body):
    spec = compile_text(f'cell A {{ on say(s: String) [POST "/say"] {{ {body} }} }}')
    assert not spec.cells[0].soma_loops
    may_yield = []

    def poll(slicer, transaction):
        may_yield.append(transaction.preemptible or transaction in slicer.runs)

    monkeypatch.setattr(time_slicer.TimeSlicer, "poll", poll)
    monkeypatch.setattr(sys, "stdout", ServerLog(requests=False).output(StringIO()))

    async def test():
        async with serving(program=spec) as server:
            server.site.app.enable_time_slicing()
            assert server.site.app.slicer is None
            request = json.dumps({"s": "a " * 50_000}).encode()
            assert (await server.client().ask("POST", "/say", request))[0] == 200

    run(test)
    assert set(may_yield) == {True}


def test_a_run_is_not_restarted_once_it_commits(monkeypatch):
    may_restart = []

    async def test():
        async with serving(program=program()) as server:
            app = server.site.app
            app.enable_time_slicing()
            commit = app.engine.commit

            def observed(transaction):
                may_restart.append(transaction.preemptible)
                return commit(transaction)

            monkeypatch.setattr(app.engine, "commit", observed)
            assert await server.client().json("GET", "/ping") == {"result": 1}

    run(test)
    assert may_restart == [False]
