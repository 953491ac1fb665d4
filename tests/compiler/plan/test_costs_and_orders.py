"""Cost verdicts and their checks, typed orders, and the places where a query must be run."""

import re
import tracemalloc

import pytest

from somac.check import check
from somac.check.storage.query_costs import cost_verdicts
from somac.cli.source_commands.check import check_outcome
from somac.load import load_text
from somac.manifest import Manifest
from somac.plan.program_plans import plans_of
from somac.reports.query_plans import plans_text
from somac.typecheck import infer
from somac.verify.model_checker import verify
from somac.verify.model_checker.results.text_report import cost_lines
from somart import App, SomaError, StandaloneEngine, std
from somart.core.base import limits
from tests.support.programs import compile_program, load_program


def program(handlers, properties=""):
    text = f"""cell type Level {{ variants {{ Low, High }} }} cell type Place {{ zip: String }}
cell type Row {{ id: Int [ge(0)], code: String, due: Int?, level: Level, paid: Bool,
    place: Place? }} cell A {{
    memory {{ s: Map<String, Row> [persistent, local{properties}] }}
    {handlers}
    on put(id: Int, code: String, place: Place?) {{
        let due = if id == 1 {{ () }} else {{ id - 2 }}
        let level = if id % 2 == 0 {{ High }} else {{ Low }}
        s.set("{{id}}", {{ id, code, due, level, paid: id > 1, place }})
    }}
}}"""
    return load_program(text)


def started(*args, engine=None):
    spec = compile_program(program(*args))
    app = App(spec, engine or StandaloneEngine())
    for number, code in enumerate(["9", "10", "00123", "2"]):
        app.call("A", "put", (number, code))
    return app


def result(body, helpers=""):
    with started(f"on f() {{ {body} }} {helpers}") as app:
        return app.call("A", "f")


def codes(*args):
    return [(x.code, x.span.line) for x in check(program(*args), Manifest()) if x.code[1:3] == "47"]


ORDERS = {
    'sort_by("code") |> map(row => row.code)': ["00123", "10", "2", "9"],
    'sort_by("due") |> map(row => row.due)': [None, -2, 0, 1],
    'sort_by("due", "desc") |> map(row => row.due)': [1, 0, -2, None],
    'sort_by("level", "id", "desc") |> map(row => row.id)': [3, 1, 2, 0],
    "sort_by(r => (r.paid, -r.id)) |> map(row => row.id)": [1, 0, 3, 2],
    'agg("paid", "code:min") |> map(g => [g.paid, g.code_min])': [[False, "10"], [True, "00123"]],
    'agg("due", "count") |> map(row => row.due)': [-2, None, 0, 1],
    'agg("level", "id:sum") |> sort_by("level") |> map(row => row.id_sum)': [4, 2],
    'map(r => r.code) |> sort("desc")': ["9", "2", "10", "00123"],
    "map(r => r.level) |> sort() |> map(x => x == Low)": [True, True, False, False],
}


def test_declared_types_give_the_order():
    listed = (f"s.values |> {one}{end}" for one in ORDERS for end in ("", " |> take(9)"))
    assert result(f"[{', '.join(listed)}]") == [x for x in ORDERS.values() for _ in "ab"]


def test_rows_of_inferred_types_are_ordered_by_them():
    rows = 'split("10 9", " ") |> map(n => { n: n })'
    assert result(f'{rows} |> sort_by("n") |> map(row => row.n)') == ["10", "9"]
    assert result('[{ n: 1 }] |> agg("n", "count")') == [{"n": 1, "count": 1}]


def test_variants_compare_and_int_groups_keep_their_keys():
    found = "[Low < High, (High, 1) <= (Low, 2), s.values |> count(r => r.level > Low)]"
    assert result(found) == [True, False, 2]
    assert result('(s.values |> group_by("id")).keys') == [0, 1, 2, 3]


DEFERRED = {
    'let all = s.values\n s.delete("0")\n len(all)': 4,
    "let all = s.values\n _after_deleting(all)": 4,
    'len(_second(s.values, s.delete("0")))': 4,
    "let n = 1\n let some = s.values |> filter(r => r.id > n + 0)\n n = 9\n len(some)": 2,
    "let all = s.values\n let n = 0\n for i in [0, 1] { n += all |> count(r => r.id == 1)\n"
    ' s.delete("1") }\n n': 2,
    "let xs = s.values\n for i in [0, 1] { xs = xs |> filter(r => r.id != i) }\n len(xs)": 2,
    "let some = s.values\n if s.len > 1 { some = [] }\n len(some)": 0,
    "let n = 0\n for r in s.values { if r.id == n { n += 1 } }\n n": 4,
    's.values |> filter(r => s.delete("{r.id}") && r.paid) |> take(1)\n s.len': 0,
    's.values |> map(r => s.delete("{r.id}")) |> take(1)\n s.len': 0,
    "[s.values |> count(r => r.due != 0), s.values |> count(r => r.paid && r.id != 2)]": [3, 1],
    'let n = 0\n for r in s.values |> sort_by("id", "desc") { if r.level == Low { n += r.id\n'
    " if n > 0 { break } } }\n n": 3,
    "let paid = r => r.paid\n s.values |> count(paid)": 2,
    "let back = r => 0 - r.id\n sort_by(s.values, back)[0].id": 3,
}


@pytest.mark.parametrize("body", DEFERRED)
def test_a_deferred_query_has_the_result_of_an_immediate_one(body):
    helpers = """on _after_deleting(rows: List<Row>) { s.delete("0")\n len(rows) }
        on _second(rows: List<Row>, other: Bool) { rows }"""
    assert result(body, helpers=helpers) == DEFERRED[body]


def test_try_catches_only_the_errors_of_its_own_code():
    with pytest.raises(SomaError, match="zero"):
        result("let some = s.values |> filter(r => idiv(1, r.id) > 0)\n try { len(some) }")


VERDICTS = {
    's.values |> sort_by("id") |> take(n)': "grows with n, which the client chooses (app.cell:5)",
    "s.values |> take(min(n, 9))": "bounded: at most 9 rows, if min(n, 9) >= 0 (app.cell:5)",
    's.values |> count(r => r.code == "a")': "bounded: at most 1 row",
    "len(s.values)": "bounded: at most 1 row",
    "while n > 0 { n += 1 }": "bounded: reads no rows, if the loop ends (app.cell:5)",
    "s.values |> take(clamp(n, 1, 50))": "bounded: at most 50 rows",
    "ids |> map(id => [s.get(id), s.has(id)])": "bounded: at most 2 * len(ids) rows",
    's.values |> filter(r => r.code == "a")': "bounded: at most 1 row",
    "let rows = s.values\n if n > 0 { rows = rows |> filter(r => r.id == n) }\n rows |> take(5)": (
        "bounded: at most 5 rows"
    ),
    "s.values |> filter(r => r.id == n)": "grows with the rows of s with id == n (app.cell:5)",
    "s.values |> find(r => r.id % 2 == n)": "bounded: at most 1 row",
    "s.values |> find(r => r.id % n == 2)": "reads s until the page is full (app.cell:5)",
    "s.values |> filter(r => !r.paid && r.due == ())": "grows with the slot s (app.cell:5)",
    "s.values |> count(r => r.id > n)": (
        "grows with the index entries of s with id > n (app.cell:5)"
    ),
    "let d: List<Row> = s.values |> filter(r => r.due != ())\n len(d)": (
        "grows with the index entries of s with due != () (app.cell:5)"
    ),
    "s.values |> map(r => r.id) |> sort() |> last()": "bounded: at most 1 row",
    "while s.has(n) { n += 1 }": "reads until the loop ends (app.cell:5)",
    "s.has(n) && f(n + 1, ids)": "reads until the recursion of f ends (app.cell:5)",
    "s.get(n)\n s.values |> take(-1)": "grows with the slot s (app.cell:6)",
    "for i in range(0, s.len) { s.get(i) }": "grows with the slot s (app.cell:5)",
    "s.values |> sort_by(r => r.id % 2) |> first()": "bounded: at most 1 row",
    "s.values |> sort_by(r => r.id % n) |> first()": "grows with the slot s (app.cell:5)",
}


@pytest.mark.parametrize("body", VERDICTS)
def test_a_handler_gets_its_verdict(body):
    found = program(f"on f(n: Int, ids: List<Int>) {{ {body} }}", ", unique(code)")
    assert str(cost_verdicts(found)[0].cost) == VERDICTS[body]


def test_a_scan_in_a_request_is_a_warning_unless_it_is_acknowledged():
    handlers = 'on f() CALLER { _total() }\n on _total() HELPER { s.values |> sum_by("id") }'
    plain = handlers.replace("CALLER", "").replace("HELPER", "")
    assert codes(plain) == [("A470", 6)]
    assert not codes(plain, ", capacity(100)")
    assert not codes(plain.replace("on f()", "every 1h"))
    assert not codes(handlers.replace("CALLER", "[scan]").replace("HELPER", ""))
    assert not codes(handlers.replace("CALLER", "").replace("HELPER", "[scan]"))
    assert codes(handlers.replace("CALLER", "[bounded]").replace("HELPER", "[scan]")) == [
        ("E471", 6)
    ]


def test_a_bounded_handler_needs_a_limit_that_cannot_be_negative():
    assert codes("on f(n: Int) [bounded] { s.values |> take(min(n, 9)) }") == [("E471", 5)]
    assert not codes("on f(n: Int [ge(0)]) [bounded] { s.values |> take(min(n, 9)) }")


def test_verify_reports_costs():
    lines = cost_lines(verify([program("on f() { s.keys }")], Manifest(), bool))
    assert lines[1] == "  A.f grows with the slot s (app.cell:5)"


def test_many_optional_conditions_get_one_index_each():
    params = "code: String?, due: Int?, level: Level?, paid: Bool?"
    tests = " && ".join(f"({x} == () || r.{x} == {x})" for x in ("code", "due", "level", "paid"))
    query = f's.values |> filter(r => {tests}) |> sort_by("id") |> take(5)'
    found = program(f"on f({params}) {{ {query} }}")
    assert len(plans_of(found).layout(*found.slots["s"]).indexes) == 5


def test_unique_takes_nested_and_lowercase_fields():
    with started("", ", unique(lowercase(code)), unique(place.zip)") as app:
        app.call("A", "put", (7, "Ann", {"zip": "z"}))
        for args in [(8, "aNN"), (8, "bob", {"zip": "z"})]:
            with pytest.raises(SomaError, match="another row has the same"):
                app.call("A", "put", args)
    wrong = check(program("", ", unique(lowercase(id), place.zap)"), Manifest())
    assert [one.message for one in wrong if one.code == "W109"] == [
        "unique on 's': `lowercase` takes a String, got Int",
        "unique on 's': Place has no field 'zap'",
    ]


@pytest.mark.slow
def test_a_scan_does_not_hold_the_slot_in_memory(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 20)
    handlers = """on fill(code: String) { for id in range(0, 600) { put(id, code) } }
        on whole() { s.values }
        on folds() {
            let n = 0
            for r in s.values { n += r.id }
            let some = s.values |> filter(r => r.id > 5) |> sort_by(r => r.id % 7) |> take(2)
            let sums = s.values |> agg("paid", "id:sum")
            return [some, n, sums, s.values |> sort_by(r => r.id % 7) |> first()]
        }"""
    peaks = {}
    with started(handlers, engine=StandaloneEngine(tmp_path, cache=0)) as app:
        app.call("A", "fill", ("x" * 5000,))
        for name in ("whole", "folds"):
            tracemalloc.start()
            app.call("A", name)
            peaks[name] = tracemalloc.get_traced_memory()[1]
            tracemalloc.stop()
    assert peaks["folds"] < peaks["whole"] / 4


@pytest.mark.parametrize("backwards", [False, True])
@pytest.mark.parametrize(
    ("condition", "holds"),
    [
        ("k[2] == 1 && k[0] > -2", lambda k: k[2] == 1 and k[0] > -2),
        ("contains([0, 2], k[2]) && k[0] < 10", lambda k: k[2] != 1 and k[0] < 10),
        ('k[0] == 9 && k[1] > "" && k[2] == 1', lambda k: k[0] == 9 and k[1] and k[2] == 1),
    ],
)
def test_a_cursor_before_a_fixed_key_component_is_bounded(condition, holds, backwards):
    handlers = f"""memory {{ m: Map<(Int, String, Int), Bool> [persistent, local] }}
    on add(a: Int, b: String, c: Int) {{ m.set((a, b, c), true) }}
    on f() [bounded] {{ m.keys |> filter(k => {condition})
        {"|> reverse()" * backwards} |> take(5) }}"""
    assert codes(handlers) == []
    names = ("", "a", "a b", "a!", "b", "é", "z")
    keys = [[a, b, c] for a in (-2, -1, 9, 10) for b in names for c in range(3)]
    with started(handlers) as app:
        for key in keys:
            app.call("A", "add", tuple(key))
        assert app.call("A", "f") == sorted(filter(holds, keys), reverse=backwards)[:5]
        assert app.call_metrics.handlers["A", "f"].rows_read <= 10


@pytest.mark.parametrize(
    ("declared", "body", "verdict"),
    [
        ("Int [ge(1), le(200)] = 50", "s.values |> take(MOST)", "at most 200 rows"),
        ("Int [ge(1)] = 50", "s.values |> take(MOST)", "at most MOST rows"),
        ("Int [ge(1), le(200)]", "s.values |> take(min(n, MOST))", "at most 200 rows"),
        ("Int = 50", "s.values |> take(MOST)", "if MOST >= 0"),
        ("List<String> [max_length(3)]", "for key in MOST { s.get(key) }", "at most 3 rows"),
    ],
)
def test_a_setting_bounds_a_cost_as_a_parameter_does(declared, body, verdict):
    text = f"""setting MOST: {declared}
    cell A {{ memory {{ s: Map<String, Int> [persistent] }} on f(n: Int [ge(0)]) {{ {body} }} }}"""
    [found] = cost_verdicts(load_text(text, "app.cell").program)
    assert verdict in str(found.cost)


@pytest.mark.parametrize(
    ("handler", "properties"),
    [
        ("on f(n: Int [ge(0)]) [bounded] { s.values |> take(n) }", ""),
        ("on f(n: Int [ge(0)]) [bounded, scan] { s.values |> drop(n * 9) |> take(9) }", ""),
        ("on f(n: Int) [scan, bounded] { for i in range(0, n) { let _ = s.get(i) } }", ""),
        ("on f(n: Int) [bounded] { s.values |> count(r => r.id > n) }", ""),
        ("on f(n: Int) [bounded, scan] { s.values |> find(r => r.id == n) }", ", encrypted"),
        ("memory { l: List<Place> [unique(zip)] } on f(p: Place) [bounded] { l.append(p) }", ""),
    ],
)
def test_hidden_work_fails_the_check(handler, properties, tmp_path):
    loaded = program(handler, properties)
    [refuted] = [one for one in check(loaded, Manifest()) if one.code.endswith("471")]
    assert refuted.code == "E471"
    assert not refuted.edits, "`soma fix` never removes a guarantee"
    unbounded = re.sub(r" \[bounded\]|bounded, |, bounded", "", loaded.source.text)
    for text, status in [(loaded.source.text, 1), (unbounded, 0)]:
        (tmp_path / "app.cell").write_text(text)
        assert check_outcome(str(tmp_path / "app.cell"), False)[0].code == status


@pytest.mark.parametrize(
    ("body", "valid", "invalid"),
    [
        ("slice(row.path, 0, X) |> map(k => s[k])", "3", "-1"),
        ("slice(row.path, 0, X) |> map(k => s[k])", "end ?? 3", "end"),
        ("s.values |> slice(0, X)", "end ?? 3", "end"),
        ("take(row.path, X) |> map(k => s[k])", "clamp(n, 0, 3)", "min(n, 3)"),
        ("let new = { ...page, limit: n }\n s.values |> take(X.limit)", "page", "new"),
        ("let new = { ...row, limit: n }\n s.values |> take(min(X.limit, 5))", "row", "new"),
        ("_list({ ...page, X })", "path: []", "limit: n"),
        ("_list({ ...page, ...{ X } })", "path: []", "limit: n"),
    ],
)
def test_a_bound_rests_only_on_what_was_validated(body, valid, invalid):
    text = f"""cell type Page {{ path: List<Int>, limit: Int [ge(1), le(20)] }}
    cell A {{ memory {{ s: Map<Int, Page> [persistent] }}
        on _list(page: Page) {{ s.values |> take(page.limit) }}
        on f(page: Page, n: Int, end: Int? [ge(0), le(9)]) [bounded] {{
            let row = s[n] ?? fail(404, "missing")
            {body} }} }}"""
    for part, expected in ((valid, []), (invalid, ["E471"])):
        loaded = load_text(text.replace("X", part), "app.cell").program
        reported = [x.code for x in check(loaded, Manifest())]
        assert [x for x in reported if x[0] == "E"] == expected


@pytest.mark.parametrize(
    ("narrowing", "warns"),
    [("true", True), ("r.paid", True), ("r.id > 3", True), ("r.id == 3", False)],
)
@pytest.mark.parametrize("end", ["take(5)", 'sort_by("id") |> first()'])
def test_a_limit_does_not_hide_a_scan(narrowing, warns, end):
    query = f"s.values |> filter(r => {narrowing} && contains(r.code, q)) |> {end}"
    assert codes(f"on f(q: String) {{ {query} }}") == [("A470", 5)] * warns


@pytest.mark.parametrize(("annotation", "entries"), [("", 4), ("[bounded]", 8)])
def test_filters_and_orders_add_up_unless_a_bound_needs_their_combinations(annotation, entries):
    handler = f"""on f(level: Level?, paid: Bool?, by: String, way: String) {annotation} {{
        require contains(["id", "code"], by) else 422 "unknown column"
        s.values |> filter(r => (level == () || r.level == level) && (paid == () || r.paid == paid))
            |> sort_by(by, way) |> take(2) |> map(row => row.id)
    }}"""
    assert f"writes {entries} index entries per row" in plans_text(program(handler))
    assert not annotation or not codes(handler)
    with started(handler) as app:
        assert app.call("A", "f", (None, None, "code", "asc")) == [2, 1]
        assert app.call("A", "f", (None, True, "id", "desc")) == [3, 2]


@pytest.mark.parametrize(("tested", "scans"), [("by", False), ("other", True)])
def test_a_sort_column_may_be_a_field_of_a_record(tested, scans):
    handler = f"""on f(by: Place, other: Place) {{
        require contains(["id", "code"], {tested}.zip) else 422 "unknown column"
        s.values |> sort_by(by.zip) |> take(2) |> map(row => row.id)
    }}"""
    assert bool(codes(handler)) == scans
    with started(handler) as app:
        assert app.call("A", "f", ({"zip": "code"}, {"zip": "id"})) == [2, 1]


LAST_ROWS = "reverse() |> take(n) |> reverse()"


@pytest.mark.parametrize("order", ['"paid", way', '"code", way', '"level", way, "code", way'])
def test_an_index_serves_both_directions_with_ties_in_key_order(order):
    handlers = """memory { m: Map<Int, Row> [persistent, local] }
    on copy() { for r in s.values { m.set(r.id, r) } }"""
    for name, rows in ("f", "{}.values"), ("naive", "({}.values + [])"):
        ends = [(slot, end) for slot in "sm" for end in ("take(n)", LAST_ROWS)]
        pages = (f"{rows.format(slot)} |> sort_by({order}) |> {end}" for slot, end in ends)
        handlers += f"on {name}(way: String, n: Int) {{ return [{', '.join(pages)}] }}"
    with started(handlers) as app:
        for number in range(4, 24):
            app.call("A", "put", (number, "x" * 300 * (number % 2) + str(number % 5)))
        app.call("A", "copy")
        for args in ((way, count) for way in ("asc", "desc") for count in range(25)):
            assert app.call("A", "f", args) == app.call("A", "naive", args)


@pytest.mark.parametrize(
    ("condition", "uses", "rows"),
    [
        ("r.id >= 0", "xs.get(idiv(len(xs), 2))", 4),
        ("r.id % n == 0", "(len(xs), take(xs, 2))", 4),
        ("r.id >= 0", '(len(xs), sum_by(xs, "id"), avg_by(xs, "due"))', 3),
    ],
)
def test_a_query_that_is_used_twice_reads_its_rows_once(condition, uses, rows):
    body = f"let xs = s.values |> filter(r => {condition})\n return {uses}"
    with started(f"on f(n: Int) {{ {body} }}") as app:
        app.call("A", "f", (1,))
        assert app.call_metrics.handlers["A", "f"].rows_read == rows


def test_a_fixed_plan_builds_no_query(monkeypatch):
    monkeypatch.setattr(std, "slot_query", None)
    body = """return [(s.values |> find(r => r.code == "10"))?.id, s.values |> count(r => r.paid),
        s.values |> filter(r => r.id < 3) |> sort_by("id", "desc") |> take(2) |> map(r => r.id)]"""
    assert result(body) == [1, 2, [2, 1]]


def test_grouping_takes_lambdas_and_several_keys_and_is_typed():
    groups = 's.values |> agg("paid", r => { long: len(r.code) > 1 || r.paid }, "id:sum")'
    expected = [[False, False, 0], [False, True, 1], [True, True, 5]]
    assert result(f"{groups} |> map(g => (g.paid, g.long, g.id_sum))") == expected
    assert result("(s.values |> group_by(r => r.id % 2)).keys") == [0, 1]
    assert result("s.values |> avg_by(r => r.id * 2)") == 3
    for wrong in (
        f"{groups} |> map(g => g.short)",
        "s.values |> sum_by(r => r.paid)",
        's.values |> agg(r => r.id, r => r.code, "count")',
    ):
        assert infer(program(f"on f() {{ {wrong} }}")).mismatches, wrong
