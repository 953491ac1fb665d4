"""`Any` never arises silently: where a lost type would change a result, `check` says so."""

from functools import partial
from unittest.mock import patch

import pytest

from somac.analyses.lost_types.hidden_types import HiddenTypes
from somac.check import check
from somac.cli import run_command
from somac.flow.origins import OriginFinder
from somac.frontend.ast_walk import walk
from somac.frontend.base.limits import TYPE_SIZE, TYPED_DEPTH, UNION_MEMBERS
from somac.frontend.diagnostics import Severity
from somac.load import load, load_text
from somac.manifest import Manifest
from somac.resolve.code.callgraph import call_graph
from somac.typecheck import infer
from tests.compiler.flow.flow_ways import WAYS, codes_through
from tests.compiler.typecheck.typed_programs import running
from tests.compiler.typecheck.untyped_results import untyped_results
from tests.support.paths import ROOT
from tests.support.programs import load_program

PROGRAM = """cell type Level { variants { Low, High } }
cell type Line { sku: String, shop: Int, at: DateTime, level: Level }
cell type Shop [camel_case] { shop: Int, full_name: String }
cell type Item { sku: String, shop: Int?, at: DateTime?, level: Level? }
cell type Page<T> { items: List<T> }
cell type Part<T> { items: List<T>, next: Int? }
cell type Box { load: Any, rows: List? }
cell type Parcel { variants { Loose(Any), Packed { load: Any } } }
cell A {
    memory {
        orders: Map<String, List<Line>> [persistent]
        cache: Map<String, Any> [persistent]
        bare: Map [persistent]
        journal: List [persistent]
        boxes: Map<String, Box> [persistent]
    }
    on _all(rows: List) { take(rows, 9) }
    on _some<T>(rows: List<T>) { take(rows, 9) }
    on _kept<T>(rows: List<T>) -> List<T> { take(rows, 9) }
    on _sent<T>(body: T) -> Response<T> { response(200, body) }
    on _checked(rows: List<Line>) { try { idiv(1, len(rows)) }?  return { rows } }
    %s
    on run(lines: List<Line>, shops: List<Shop>, name: String, ids: Map<Int, Line>) { %s }
}"""


def reported(body, helpers="", tolerated=""):
    diagnostics = check(load_program(PROGRAM % (helpers, body)), Manifest())
    lost = [diagnostic for diagnostic in diagnostics if diagnostic.code in ("A463", "A467", "A468")]
    errors = [diagnostic for diagnostic in diagnostics if diagnostic.severity is Severity.ERROR]
    assert [error for error in errors if error.code != tolerated] == lost
    return lost


LOSSES = [
    "_all(lines)",
    '({ "{name}": lines })[name] ?? []',
    'reduce(lines, {}, (all, line) => { ...all, "{line.sku}": line }).values',
    "({ a: lines, b: lines })[name] ?? []",
    "flatten(without({ a: lines }, name).values)",
    "lines |> map(line => { ...lines.get(0) ?? {}, ...line })",
    "flatten([lines, orders[name]])",
    "(_checked(lines)?).rows",
    "_all([{ sku: name, shop: from_json(name) }])",
]
"""Lists of records with a String `sku`, which are compiled as untyped data."""


@pytest.mark.parametrize("rows", LOSSES)
def test_a_lost_type_is_reported_only_where_it_changes_the_result(rows):
    lost = partial(reported, tolerated="A509" if "reduce" in rows else "")  # a sku may be "values"
    [warning] = lost(f'let rows = {rows}\nsort_by(rows, "sku")')
    assert warning.message.startswith('`sort_by` treats "sku" as untyped data instead of String')
    assert lost(f"let rows = {rows}\nlen(rows)") == []
    assert lost(f'let rows: List<Item> = {rows}\nsort_by(rows, "sku")') == []


INFERRED = [
    "_some(lines)",
    "_pair(lines)[0]",
    "_paged(lines).items",
    'inner_join(lines, shops, "shop")',
    'inner_join(shops, lines, "shop")',
    'left_join(shops, lines, "shop")',
    "flatten(({ a: lines }).values)",
    'regex_find_all("9 10", "[0-9]+") |> map(sku => { sku: sku })',
]
"""The same for which inference has the type, so that "10" sorts before "9"."""
LINES = [
    {"sku": sku, "shop": 1, "at": "2030-01-01T00:00:00Z", "level": "Low"} for sku in ("9", "10")
]
GENERIC = "on _pair<T>(x: T) { (x, 1) }  on _paged<T>(xs: List<T>) { return { items: _some(xs) } }"


def result_of(body):
    assert reported(body, GENERIC) == []
    with running(PROGRAM % (GENERIC, body)) as app:
        return app.A.run(LINES, [{"shop": 1, "full_name": "a"}], "", {10: LINES[0], 9: LINES[1]})


@pytest.mark.parametrize("rows", INFERRED)
def test_inference_keeps_a_type_through_joins_and_generic_results(rows):
    assert result_of(f'sort_by({rows}, "sku") |> map(row => row.sku)') == ["10", "9"]


@pytest.mark.parametrize("rows", ["_some(shops)", 'inner_join(lines, shops, "shop")'])
def test_they_keep_wire_names_too(rows):
    assert '"fullName": "a"' in result_of(f"to_json({rows})")


def test_an_empty_literal_leaves_a_map_its_int_keys():
    assert result_of('let all = if name == "" { ids } else { ({}) }\nall.keys') == [9, 10]


@pytest.mark.parametrize(
    ("body", "effect"),
    [
        ('agg(_all(lines), "shop", "count")', '`agg` treats "shop"'),
        ('min_by(_all(lines), "level")', '`min_by` treats "level"'),
        ("_all(lines) |> map(line => line.at + 1d)", "`+` takes a time for a String"),
        ("_all(lines) |> map(line => line.level < line.level)", "`<` cannot order"),
        ("_all(lines) |> map(line => line.level) |> sort()", "`sort` orders variants"),
        ("_all([ids])[0].keys", "is listed with String keys"),
        ("to_json(_all(shops))", "wire names"),
        ('let sorted = rows => sort_by(rows, "sku")\nsorted(lines)', '`sort_by` treats "sku"'),
        ("_all(enumerate(lines)) |> map(pair => pair[0])", "has no positions"),
    ],
)
def test_each_operation_that_depends_on_a_type_is_reported(body, effect):
    assert any(effect in warning.message for warning in reported(body))


@pytest.mark.parametrize(
    ("helpers", "body"),
    [
        ("on _by<T>(rows: List<T>, key: String) { sort_by(rows, key) }", "_by(lines, name)"),
        ('on _by<T>(rows: List<T>) { print(sort_by(rows, "sku")) }', "later _by(lines)"),
        ('on _by<T>(page: Page<T>) { sort_by(page.items, "sku") }', "_by({ items: lines })"),
        ('on _by<T>(m: Map<String, T>) { max_by(m.values, "sku") }', "_by({ a: lines[0] })"),
        (
            'on _by<T>(rows: List<T>) { sort_by(rows, "sku") } on _via<T>(x: T) { _by([x]) }',
            "_via(lines[0])",
        ),
    ],
)
def test_a_generic_body_is_judged_by_the_types_of_its_calls(helpers, body):
    warnings = reported(body, helpers)
    assert len(warnings) == (2 if "key: String" in helpers else 1)  # a computed key is unchecked
    assert {warning.code for warning in warnings} == {"A467"}


@pytest.mark.parametrize(
    "body",
    [
        'sort_by(_kept(lines), "sku")',
        'sort_by(_all(lines), "shop")',
        "sort_by(_all(lines), line => line.sku)",
        'sort_by(_all(from_json(name)), "sku")',
        '({ "1": "one" })[len(name)]',
        "_sent(shops[0])",
    ],
)
def test_a_result_that_no_lost_type_changes_is_not_reported(body):
    assert reported(body) == []


def test_a_response_that_has_lost_its_wire_names_is_reported():
    text = PROGRAM % ('on shops(all: List<Shop>) [POST "/"] { ({ all })["{len(all)}"] }', "")
    assert [warning.code for warning in check(load_program(text), Manifest())].count("A467") == 1


@pytest.mark.parametrize(
    "body",
    [
        "zip(lines, shops) |> map(pair => pair[len(name)])",
        "for entry in ids { print(entry.get(1)) }",
        "lines[0][0]",
        "let head = pair => pair[0]\nenumerate(lines) |> map(head)",
    ],
)
def test_a_position_in_a_record_is_reported(body):
    assert [warning.code for warning in reported(body)] == ["A468"]


def test_soma_fix_reads_the_field_of_a_pair(tmp_path):
    main = tmp_path / "app.cell"
    main.write_text('cell A { on run() { enumerate(["a", "b"]) |> map(p => "{p[0]}" + p[-1]) } }')
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    assert run_command(["fix", str(main)]) == 0
    assert running(main.read_text()).call("A", "run", []) == ["0a", "1b"]


REMAINING = {
    "markup": "markup is no String at run time, and has no type that a program can name",
    "trusted_html": "it returns markup",
    "hidden_fields": "it returns markup",
    "draw_chart": "it returns markup",
    "display": "it returns a String, or else its argument, which may be markup",
    "display_cell": "the same, for the cell of a table",
    "export_cell": "the same, for the cell of an export",
    "with_notice": "it returns any other response as it has got it",
    "notices_in": "the catalogue of builtins has no types of items",
    "without_notice": "it returns markup, or else a response",
    "regex_find": "a group that has not matched is `()`, and the library `ui` reads two of them",
    "an index into a Shape": "the library `ui` looks up a title by a computed status",
    "http_request": "another service decides what it responds",
    "send_request": "its response may be that of any route",
    "map update": "the library `ui` replaces the error in a copy of a form's field",
    "from_json": "the program names no type, or an untyped one",
    "a test's call": "a test knows which of a handler's outcomes it has arranged",
    "test request": "the claims of a request are untyped",
    "calls": "it has the arguments of any handler or request",
    "failure": "it stands for the result of any handler",
    "`??`": "the starter defaults a `Patch` to `{}`, and spreads it into a record",
    "map literal": "a computed key, whose lookups would otherwise each need a default",
}
"""Why an expression of the examples and starters may be untyped although its operands are not."""


def test_the_examples_and_starters_lose_types_only_for_known_reasons():
    root, places = ROOT, set()
    for manifest in (*root.glob("examples/*/soma.toml"), *root.glob("somac/starters/*/soma.toml")):
        for path in manifest.parent.glob("*.cell"):
            program = load(path).program
            if program is not None:
                places |= untyped_results(program).keys()
    assert {"http_request"} <= places <= REMAINING.keys()


def test_a_type_that_is_lost_before_a_step_is_reported_after_it():
    flow = """workflow flow(id: String, lines: List<Line>) {
        let rows = _all(lines)
        let pairs = enumerate(lines)
        step waiting: sleep 1h
        print(sort_by(rows, "sku"))
        print(pairs |> map(pair => pair[0]))
    }"""
    assert sorted(warning.code for warning in reported("1", flow)) == ["A467", "A468"]


def test_int_keys_that_a_type_parameter_hides_are_reported():
    [warning] = reported("_keys(ids)", "on _keys<K, V>(entries: Map<K, V>) { entries.keys }")
    assert warning.message.startswith("`entries` is listed with String keys")


@pytest.mark.parametrize(
    ("helpers", "body", "effect"),
    [
        (
            "on _f<T>(items: List<T>) -> Part<T> { return { items } }",
            'sort_by(_f(lines).items, "sku")',
            "`sort_by` treats",
        ),
        ("on _f<K, V>(m: Map<K, V>) -> Map<K, V> { m }", "_f(ids).keys", "String keys"),
        (
            "on _f<K>(all: List<Map<K, Line>>) -> List<Map<K, Line>> { all }",
            "_f([ids])[0].keys",
            "String keys",
        ),
    ],
)
def test_a_type_that_a_declared_generic_result_loses_is_reported(helpers, body, effect):
    [warning] = reported(body, helpers)
    assert effect in warning.message


@pytest.mark.parametrize(
    "index",
    [
        'reduce(rows, {}, (all, row) => { ...all, "{row.sku}": row })',
        'let all = {}\nfor row in rows { all = { ...all, "{row.sku}": row } }\nall',
    ],
)
def test_a_type_that_an_accumulator_loses_is_reported_in_the_caller(index):
    helper = f"on _index(rows: List<Line>) {{ {index} }}"
    lost = partial(reported, helpers=helper, tolerated="A509")  # a sku may be "values"
    [warning] = lost('sort_by(_index(lines).values, "sku")')
    assert warning.message.startswith('`sort_by` treats "sku"')
    assert lost("len(_index(lines).values)") == []


def test_duplicates_that_a_generic_helper_keeps_are_reported():
    helper = "on _unique<T>(rows: List<T>) -> List<T> { distinct(rows) }"
    item = "let item: Item = { sku: name }\n"
    warnings = reported(item + "_unique([item, { sku: name }])", helper)
    assert any("keeps the duplicates" in warning.message for warning in warnings)
    assert reported(item + "_unique([item, item])", helper) == []


@pytest.mark.parametrize("declared", ["Map", "Any"])
def test_a_position_in_a_pair_is_reported_behind_an_untyped_parameter(declared):
    helper = f"on _head(pair: {declared}) {{ pair[0] }}"
    [warning] = reported("enumerate(lines) |> map(pair => _head(pair))", helper)
    assert warning.code == "A468"


APPLY = "on _apply(f: Any, rows: List<Line>) { rows |> map(f) }"


@pytest.mark.parametrize(
    ("helpers", "body", "effect"),
    [
        (APPLY, "_apply(line => line.at + 1d, lines)", "`+` takes a time"),
        (APPLY, 'sort_by(_apply(line => line, lines), "sku")', "`sort_by` treats"),
        ("on _f(f: Any, x: Shop) { f(x) }", "_f(x => to_json(x), shops[0])", "wire names"),
        ("on _due() { line => line.at + 1d }", "lines |> map(_due())", "`+` takes a time"),
        ('on _f(rows: List<Map>) { sort_by(rows, "sku") }', "_f(lines)", "`sort_by` treats"),
        ('on _f(rows: List) { agg(rows, "shop", "count") }', "later _f(lines)", "`agg` treats"),
        ("on _f(row: Map) { row.at + 1d }", "_f(lines[0])", "`+` takes a time"),
        ("", 'sort_by([Box { load: name }], "load")', "`sort_by` treats"),
        (
            "on _f(xs: List) { if len(xs) > 1 { _f(drop(xs, 1)) } else { xs } }",
            'sort_by(_f(lines), "sku")',
            "`sort_by` treats",
        ),
        ("on _f(rows: Map) { rows.keys }", "_f(ids)", "String keys"),
        ("on _f(x: Line) -> Map { x }", "_f(lines[0]).at + 1d", "`+` takes a time"),
        ("", 'let rows: List = []\nrows = lines\nsort_by(rows, "sku")', "`sort_by` treats"),
    ],
)
def test_a_value_is_followed_through_declarations_and_lambdas(helpers, body, effect):
    [warning] = reported(body, helpers)
    assert warning.code == "A467"
    assert effect in warning.message


@pytest.mark.parametrize(
    ("helpers", "body"),
    [
        (APPLY, "_apply(line => line.shop + 1, lines)"),
        ("on _f(x: List) { if x == [] { 0 } else { x[0].shop + _f(drop(x, 1)) } }", "_f(lines)"),
        ("on _f(row: Map) { row.discount ?? 0 }", "_f(lines[0])"),
        ('on _f(rows: List<Map>) { sort_by(rows, "sku") }', "_f(from_json(name))"),
        ("on _f(x: Any, n: Int) { if n > 0 { _f([x], n - 1) } else { x } }", "_f(lines, 3)"),
    ],
)
def test_an_untyped_declaration_that_changes_nothing_is_not_reported(helpers, body):
    assert reported(body, helpers) == []


def test_wire_names_that_a_declaration_loses_are_reported_once():
    warnings = reported("_f(shops[0])", "on _f(shop: Map) { to_json(shop) }")
    assert [warning.code for warning in warnings] == ["A463"]


@pytest.mark.parametrize(
    "rows",
    [
        "[" + ", ".join(f"{{ sku: name, f{n}: 1 }}" for n in range(UNION_MEMBERS + 1)) + "]",
        "[{ sku: name, " + ", ".join(f"f{n}: lines" for n in range(TYPE_SIZE // 10)) + " }]",
    ],
    ids=["members", "size"],
)
def test_a_type_that_exceeds_a_limit_is_reported(rows):
    [warning] = reported(f'sort_by({rows}, "sku")')
    assert warning.message.startswith('`sort_by` treats "sku"')


@pytest.mark.parametrize(
    "rows",
    [
        '[{ sku: "9" }, { sku: "10", n: 1 }]',
        'match 1 { 1 -> [{ sku: "9" }, { sku: "10" }], _ -> [{ sku: "8", n: 1 }] }',
    ],
)
def test_a_union_of_records_keeps_the_order_of_a_common_field(rows):
    text = f'cell A {{ on run() {{ let rows = {rows}\nsort_by(rows, "sku")[0].sku }} }}'
    assert running(text).call("A", "run", []) == "10"


def test_a_mixed_list_keeps_the_wire_names_of_its_records():
    text = """cell type Shop [camel_case] { full_name: String }
    cell A { on run() { to_json(reverse([Shop { full_name: "a" }, 1])) } }"""
    assert "fullName" in running(text).call("A", "run", [])


def repeated(template, count, separator="\n"):
    return separator.join(template.replace("#", str(number)) for number in range(count))


SHAPES = UNION_MEMBERS + 1
LIMITS = {
    "calls": ("on _f(rows: List) { USE }", repeated("let _ = _f([{ f#: 1 }])", 64) + "\n_f(lines)"),
    "assignments": (
        "",
        "let rows = lines\n"
        + repeated('if name == "#" { rows = [{ sku: name, f#: 1 }] }', SHAPES)
        + "\nUSE",
    ),
    "results": (
        "on _f(sku: String) { "
        + repeated('if sku == "#" { return { sku, f#: 1 } }', SHAPES)
        + " return { sku } }",
        "let rows = [_f(name)]\nUSE",
    ),
    "large literal": ("", "let rows = ({ " + repeated("f#: lines", 60, ", ") + " }).f0\nUSE"),
    "wide literal": (
        "",
        "let rows = [{ sku: name, " + repeated("f#: 1", TYPE_SIZE, ", ") + " }]\nUSE",
    ),
    "nested loops": (
        "",
        "let rows = []\n" + repeated("for x# in lines {", 4) + " rows = lines }}}}\nUSE",
    ),
    "loop passes": (
        "",
        "let rows = []\nlet _a = []\nfor x in lines { _a = [_a]\nrows = lines }\nUSE",
    ),
    "nested reduce": (
        "",
        "let rows = reduce(lines, [], (a, x) => reduce(lines, a, (b, y) => push(b, y)))\nUSE",
    ),
    "recursive arguments": (
        "on _f(rows: Any, a: Any, b: Any, c: Any, n: Int) "
        "{ if n > 0 { let _ = _f(a, b, c, rows, n - 1) }\nUSE }",
        "_f([], [], [], lines, 3)",
    ),
    "mutual recursion": (
        "on _f<T>(xs: List<T>, n: Int) { if n > 0 { _g(xs, n - 1) } else { xs } } "
        "on _g<T>(xs: List<T>, n: Int) { _f(xs, n) }",
        "let rows = _f(lines, 3)\nUSE",
    ),
    "written types": (
        "on _f() { let rows = cache.values\nUSE }",
        repeated("cache.set(name, { f#: 1 })", 16) + "\ncache.set(name, lines[0])",
    ),
}
"""Helpers and a body in which a limit hides the type of `rows` from their USE."""


@pytest.mark.parametrize("limit", LIMITS)
def test_an_operation_beyond_a_limit_of_inference_is_reported_until_its_type_is_declared(limit):
    def using(code):
        return reported(*(text.replace("USE", code) for text in reversed(LIMITS[limit])))

    [warning] = using('sort_by(rows, "sku")')
    assert warning.message.startswith('`sort_by` treats "sku"')
    assert using("len(rows) + 1") == []
    assert using('let typed: List<Item> = rows\nsort_by(typed, "sku")') == []


@pytest.mark.parametrize(
    ("helpers", "body", "reason"),
    [
        ("", repeated("name", TYPED_DEPTH + 5, " + "), "nested too deeply"),
        (
            " ".join(f"on _f{n}(x: Any) {{ _f{n + 1}(x) }}" for n in range(50))
            + ' on _f50(x: Any) { sort_by(x, "sku") }',
            "_f0(lines)",
            "`sort_by` treats",
        ),
        (
            "",
            "let f = x => x\n" + repeated("f(#)", TYPE_SIZE) + '\nsort_by(f(lines), "sku")',
            "`sort_by` treats",
        ),
    ],
    ids=["code", "calls", "lambdas"],
)
def test_the_amount_of_code_hides_no_lost_type(helpers, body, reason):
    [warning] = reported(body, helpers)
    assert reason in warning.message


def test_a_recursion_over_many_fields_is_followed_in_bounded_work():
    descents = repeated("_walk(x.f#)", 8, " + ")
    helper = f"on _walk(x: Any) {{ print(x.at + 1d)\n{descents} }}"
    program = load_program(PROGRAM % (helper, "_walk({ f3: lines[0] })"))
    hidden = HiddenTypes(infer(program))
    (body,) = (body for body in call_graph(program).bodies if body.name == "_walk")
    read = next(node for node in walk(body.root) if getattr(node, "name", "") == "at")
    real = OriginFinder._find
    with patch.object(OriginFinder, "_find", autospec=True, side_effect=real) as find:
        hidden.of(body, read)
    assert find.call_count < 5_000
    assert "takes a time" in reported("_walk({ f3: lines[0] })", helper)[0].message


KEEP = 'on keep(value: Any) { cache.set("a", value) }'


@pytest.mark.parametrize(
    ("helpers", "write", "read"),
    [
        ("", 'cache.set("a", lines)', 'cache.get("a")'),
        ("", "cache.set(name, lines)\ncache.set(name, 1)", "cache[key] ?? []"),
        ("", "cache.set(name, push(cache.get(name) ?? [], lines[0]))", "cache.get(key)"),
        ("", "bare.set(name, lines[0])", "bare.values"),
        ("", "journal.append({ sku: name })", "journal.list"),
        ("", "bare.set(name, cache.get(name))\ncache.set(name, lines)", "bare.get(key)"),
        ("", "boxes.set(name, { load: lines, rows: () })", "boxes.values[0].load"),
        ("", "boxes.set(name, Box { rows: lines })", "boxes.values[0].rows ?? []"),
        ("", "read(name, Loose(lines))", "match parcel { Loose(x) -> x, _ -> [] }"),
        (
            "",
            "read(name, Packed { load: lines, rows: () })",
            "match parcel { Packed { load } -> load, _ -> [] }",
        ),
        (KEEP, "later keep(lines)", "cache.get(key)"),
        (KEEP + " } cell B {", "emit keep(lines)", "cache.get(key)"),
        (KEEP, 'delegate("A", "keep", lines)', "cache.get(key)"),
        (
            "on _job(x: List<Line>) [outside] { x } "
            'on _job_done(x: List<Line>, y: Any) { bare.set("a", y) }',
            "later _job(lines)",
            "bare.get(key)",
        ),
        ("on _get(key: String) { cache.get(key) }", "cache.set(name, lines)", "_get(key)"),
    ],
)
def test_a_value_is_followed_through_untyped_slots_and_fields(helpers, write, read):
    def sorted_by(field, body):
        reader = f'on read(key: String, parcel: Parcel) {{ sort_by({read}, "{field}") }}'
        return reported(body, f"{reader}\n{helpers}")

    [warning] = sorted_by("sku", write)
    assert warning.message.startswith('`sort_by` treats "sku"')
    assert sorted_by("shop", write) == sorted_by("sku", "1") == []


@pytest.mark.parametrize(("key", "count"), [("n", 0), ("n:{name}", 0), ("at:1", 1), ("{name}", 1)])
def test_a_lookup_has_only_the_types_that_are_written_under_its_key(key, count):
    assert len(reported(f'cache.set("at:{{name}}", lines[0].at)\ncache.get("{key}") + 1')) == count


@pytest.mark.parametrize(
    "body",
    [
        "cache.set(name, shops)\nto_json(cache.get(name))",
        "to_json(Box { load: shops })",
        "let deep: List<List<List<List<List<Any>>>>> = [[[[shops]]]]",
    ],
)
def test_wire_names_that_a_slot_or_field_loses_are_reported_at_the_write(body):
    assert [warning.code for warning in reported(body)] == ["A463"]


@pytest.mark.parametrize(
    "use",
    [
        "rows |> map(row => row.at + 1d)",
        "for row in rows { print(row.at + 1d) }",
        "match rows { [{ at }] -> at + 1d, _ -> 0 }",
        "_kept(rows)[0].at + 1d",
    ],
)
def test_a_part_of_a_value_beyond_a_limit_is_followed_too(use):
    [warning] = reported(LIMITS["nested loops"][1].replace("USE", use))
    assert "takes a time" in warning.message


JOINS = [
    "let rows = from_json(name) ?? TYPED",
    'let rows = if name == "" { from_json(name) } else { TYPED }',
    'let rows = match name { "" -> TYPED  _ -> from_json(name) }',
    "let rows = from_json(name)\nif rows == () { rows = TYPED }",
    "let rows = TYPED\nfor line in lines { rows = from_json(name) }",
    "let rows = _cached_TYPED(name, TYPED)",
    "let rows = concat(from_json(name), TYPED)",
    "let rows = from_json(name) + TYPED",
    "let rows = push(from_json(name), TYPED[0])",
    "let rows = [from_json(name), TYPED[0]]",
    'let rows = inner_join(TYPED, from_json(name), "shop")',
]
CACHED = """
on _cached_lines(s: String, xs: List<Line>) { if s != "" { return from_json(s) }  xs }
on _cached_shops(s: String, xs: List<Shop>) { if s != "" { return from_json(s) }  xs }"""


@pytest.mark.parametrize("join", JOINS)
def test_a_type_that_is_joined_with_untyped_data_is_reported(join):
    lines, shops = (join.replace("TYPED", rows) for rows in ("lines", "shops"))
    # `concat` also turns the rows into text.
    lost = partial(reported, helpers=CACHED, tolerated="A502" if "concat" in join else "")
    [order] = lost(f'{lines}\nsort_by(rows, "sku")')
    assert order.message.startswith('`sort_by` treats "sku" as untyped data')
    [names] = lost(f"{shops}\nto_json(rows)")
    assert "wire names" in names.message
    assert lost(f'{lines}\nsort_by(rows, "shop") |> map(row => row.other)') == []


@pytest.mark.parametrize(
    "row",
    [
        "{ ...extra, ...line }",
        "{ ...line, ...extra }",
        "{ ...extra, sku: line.sku }",
        "{ sku: extra.sku ?? line.sku }",
        "without(line, name)",
        '{ ...line, "{name}": 1 }',
        '{ sku: line.sku, "{name}": 1 }',
        'if name == "" { extra } else { line }',
    ],
)
def test_the_known_fields_of_a_partly_untyped_row_are_followed(row):
    rows = f"let extra: Map = from_json(name)\nlet rows = lines |> map(line => {row})\n"
    [warning] = reported(rows + 'sort_by(rows, "sku")')
    assert warning.message.startswith('`sort_by` treats "sku" as untyped data')
    assert reported(rows + 'sort_by(rows, "other")') == []


@pytest.mark.parametrize(
    ("builtin", "day", "count"),
    [("sort_by", "Date", 0), ("sort_by", "Date?", 1), ("min_by", "Date", 1)],
)
def test_only_sorting_by_a_required_date_needs_no_type(builtin, day, count):
    helper = f'on by_day(day: {day}) {{ {builtin}(_all([{{ day: day }}]), "day") }}'
    assert len(reported("1", helper)) == count


def test_a_record_from_an_untyped_slot_is_followed_into_untyped_data():
    source = """cell type Line { sku: String }
    cell Shop {
        memory { cache: Map<String, Any> }
        on store(lines: List<Line>) { cache.set("lines", lines) }
        on sorted(text: String) { sort_by(from_json(text) ?? cache["lines"], "sku") }
    }"""
    program = load_text(source).program
    assert "A467" in {diagnostic.code for diagnostic in check(program, Manifest())}


@pytest.mark.parametrize("use", ["first(pair)", "reverse(pair)", "take(pair, 1)", "[...pair]"])
@pytest.mark.parametrize("pair", ["(shops, 1)", "_pair(shops)"])
def test_the_items_of_a_tuple_do_not_lose_wire_names_silently(pair, use):
    helper = "on _pair(shops: List<Shop>) { (shops, 1) }"
    assert reported(f"let pair = {pair}\nto_json({use})", helper)
    assert reported(f"let pair = {pair}\nto_json([pair[0], len({use})])", helper) == []


def test_the_status_of_a_try_is_not_lost_silently():
    [warning] = reported("_code(try { 1 })", "on _code(outcome: Any) { outcome.status }")
    assert "`outcome.status` gives `()`" in warning.message


def test_a_patch_of_an_untyped_field_keeps_its_wire_name():
    source = """cell type Draft [camel_case] { extra_data: Any? }
    cell Shop {
        on edit(old: Draft, change: Patch<Draft>) { to_json({ ...old, ...change, edits: 1 }) }
        on run() { edit({ extra_data: 1 }, { extra_data: 2 }) }
    }"""
    program = load_text(source).program
    assert "A467" not in {diagnostic.code for diagnostic in check(program, Manifest())}
    with running(source) as app:
        assert app.Shop.run() == '{"extraData": 2, "edits": 1}'


@pytest.mark.parametrize("way", WAYS)
def test_a_lost_type_is_followed_in_every_way_and_its_neighbour_is_not(way):
    time, use = 'datetime("2030-01-01T00:00:00Z")', "print(y + 1d)"
    parts = {"of_type": "Any", "sections": "on _hide(value: Any) -> Any { value }"}
    assert "A467" in codes_through(way, f"_hide({time})", "_hide(1)", use, **parts)
    assert "A467" not in codes_through(way, "_hide(1)", f"_hide({time})", use, **parts)
