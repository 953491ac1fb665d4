"""Values have their checked types at run time, and the traps that depend on types are reported."""

from importlib import import_module

import pytest

from somac.check import check
from somac.codegen import generate
from somac.frontend.ast_walk import walk
from somac.frontend.diagnostics import Severity
from somac.load import load
from somac.manifest import Manifest
from somac.typecheck import infer
from somart.core.errors import SomaError
from somart.core.values import Variant
from somart.core.values.json_codec import to_json
from tests.compiler.typecheck.typed_programs import mypy_findings, rejections, responses, running
from tests.support.paths import ROOT
from tests.support.programs import load_program

PROGRAM = """
cell type Level { variants { Low, High } }
cell type Line { price: Decimal, count: Int = 1 }
cell type Note { title: String, due: Int?, level: Level = Low }
cell A {
    memory { owed: Map<String, Decimal> flags: Map<String, Bool> notes: Map<String, Note> }
    on same(d: Decimal) { d }
    on zero(d: Decimal = 0) { d }
    on one() -> Decimal { 1 }
    on line(l: Line) { l }
    on opaque(x: Any) -> Any { x }
    on note() { { title: to_string(1) } }
    on drop_note() { notes.delete("a") }
    on f%s { %s }
}
cell B { on paid(d: Decimal) { owed.set("b", d / 4) } }
"""


def result(body, head="()", args=()):
    text = PROGRAM % (head, body)
    assert [error.message for error in rejections(text)] == []
    with running(text) as app:
        return to_json(app.call("A", "f", args)).replace(" ", "")


def findings(body, head="(n: Int, s: String?, rows: List<Note>)"):
    found = check(load_program(PROGRAM % (head, body)), Manifest())
    return [one for one in found if one.kind == "type" or one.code[:3] in ("A44", "A45")]


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("[same(10) / 4, one(), zero(), same(opaque(3))]", '["2.5","1","0","3"]'),
        ("let d: Decimal = 1\nd = 10\nd / 4", '"2.5"'),
        ('(owed["a"] ?? 10) / 4', '"2.5"'),
        ('if flags.has("a") { one() } else { 2 }', '"2"'),
        ("let total = 10\nfor d in owed.values { total += d }\ntotal / 4", '"2.5"'),
        ("[sum(owed.values), reduce(owed.values, 0, (a, b) => a + b)]", '["0","0"]'),
        ('let lines: List<Line> = []\nsum_by(lines, "price")', '"0"'),
        ("[10, one()] |> map(d => d / 4)", '["2.5","0.25"]'),
        ("line({ price: 2 })", '{"price":"2","count":1}'),
        ("Line { price: 10 }.price / 4", '"2.5"'),
        ("let l = { ...line({ price: 1 }), price: 10 }\nl.price / 4", '"2.5"'),
        ("{ ...Line { price: 1 }, id: 7 }", '{"price":"1","count":1,"id":7}'),
        ('emit paid(10)\nowed["b"]', '"2.5"'),
    ],
)
def test_ints_become_decimals_and_defaults_apply(body, expected):
    assert result(body) == expected


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("let x: Float = 3\ntype_of(x)", '"Float"'),
        ("let file = { size: 50 }\n[file.size, opaque(file).size]", "[50,50]"),
        ("let m: Map<String, Int> = { keys: 5 }\nm.keys", '["keys"]'),
        ('let m: Map<Int, Int> = { "10": 1, "9": 2 }\nm.keys', "[9,10]"),
        ("len(opaque(Line { price: 1 }))", "2"),
    ],
)
def test_values_follow_their_declared_types(body, expected):
    assert result(body) == expected


def test_arithmetic_on_times():
    body = "let d = date(2028, 2, 28)\nd += 2d\n(d - 1d, 1d + d, d - date(2028, 2, 29) == 1d)"
    assert result(body) == '["2028-02-29","2028-03-02",true]'


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ('same(opaque("1"))', "parameter 'd' of 'same': expected Decimal"),
        ("line(opaque({ count: 1 }))", "price"),
        ('let n: Int = 1\nn = opaque("1")\nn', "variable 'n'"),
        ("g(len(notes.keys)) } on g(n: Int [ge(1)]) { n", "parameter 'n' of 'g'"),
        ('emit paid(opaque("1"))', "parameter 'd' of 'paid'"),
        ('let m: Map<Int, Int> = {}\nreturn { ...m, "{opaque(true)}": 1 }', "key: expected Int"),
        ("if opaque(1) { 1 }", "must be a Bool"),
        ("let x = opaque(1)\nrequire x else 400 0", "must be a Bool"),
        ("[1] |> filter(x => opaque(x))", "must be a Bool"),
        ("let g = x => opaque(x)\n[1] |> filter(g)", "must be a Bool"),
    ],
)
def test_dynamic_values_are_checked_where_they_enter_typed_code(body, problem):
    with pytest.raises(SomaError, match=problem):
        result(body)


def test_an_exhaustive_match_fails_for_a_variant_of_a_newer_version():
    with pytest.raises(SomaError, match="no arm"):
        result("match x { Low -> 1  High -> 2 }", "(x: Level)", [Variant("Level", "Top")])


@pytest.mark.parametrize(
    ("body", "code"),
    [
        ('!flags.get("a")', "A440"),
        ("while n { break }", "A440"),
        ('require rows[0] else "no"', "A440"),
        ("0 } on g(n: Int) -> Int { match n { 1 -> 2 }", "A445"),
        ("rows |> filter(r => r.due)", "A440"),
        ("match n { x if x -> 1\n _ -> 2 }", "A440"),
        ("s ?? false", "A442"),
        ('0 } on g() -> Note { { error: "no" }', "A444"),
        ("0 } on g(m: Map) -> Int { m?", "A444"),
        ("match (n > 0, s) { [true, _] -> 1\n [false, ()] -> 2 }", "A445"),
        ("match rows[0].level { Low if n > 0 -> 1\n High -> 2 }", "A445"),
        ('rows[0]._type == "Note"', "A447"),
        ("let x: List<Money> = []\nx", "A449"),
        ("Money { cents: 1 }", "A449"),
    ],
)
def test_a_trap_is_an_error(body, code):
    assert [(one.code, one.severity) for one in findings(body)] == [(code, Severity.ERROR)]


@pytest.mark.parametrize(
    "body",
    [
        "note().titel",
        'env("A") + "/"',
        "rows.get(0).title",
        "try { n }.value + 1",
        "let g = r => r.titel\ng(rows[0])",
        "let g = t => t + 1d\ng(utc_now())",
        "let (a, b) = (n, rows)\na + b",
        "if len(rows) == 0 { first(rows).title }",
        'if notes.has("a") { drop_note()\nnotes["a"].title }',
        'let known = s != ()\ns = env("A")\nif known { len(s) }',
        "one() > 1.5",
        "0 } on g(req: Request) { len(req.user)",
        "g(n) + 1 } on g(n: Int) -> Int { if n < 0 { return response(404, 0) }\nn",
    ],
)
def test_what_may_be_ill_typed_is_rejected(body):
    assert [one.severity for one in findings(body)] == [Severity.ERROR]


@pytest.mark.parametrize(
    "body",
    [
        "0 } on g(req: Request) [user] { _h(req) } on _h(req: Request) { len(req.user)",
        "let r = try { n }\nif r.error != () { return len(r.error) }\nr.value + 1",
        "let r = first(rows)\nif r?.due != () { r.due + 1 }",
        'len(s ?? fail(404, "no")) + len(s)',
        "match n { 1 -> len(rows) }\n0",
        "match (n > 0, s) { [true, _] -> 1\n [false, _] -> 2 }",
        "for k in notes.keys { print(notes[k].title)\nnotes.delete(k) }",
        'later g() } on g() -> Int [outside] { { error: "again" }',
    ],
)
def test_what_is_well_typed_is_accepted(body):
    assert findings(body) == []


@pytest.mark.parametrize(
    ("body", "shown"),
    [
        ("{ ...old, ...change }", "Note"),
        ("change.title", "String?"),
        ('if change.has("title") { change.title } else { "" }', "String"),
        ('if change.has("due") { change.due } else { 0 }', "Int?"),
        ("if n == 0 { [] } else { push(f(n - 1, old, change), old) }", "List<Note>"),
        ("if n == 0 { 0 } else { [f(n - 1, old, change)] }", "Any"),
        ("n == 0 || g(n) } on g(n: Int) { f(n - 1, opaque(0), opaque(0))", "Bool"),
    ],
)
def test_inferred_results(body, shown):
    types = infer(load_program(PROGRAM % ("(n: Int, old: Note, change: Patch<Note>)", body)))
    (handler,) = (one for one in types.signatures.graph.bodies if one.name == "f")
    assert (str(types.result(handler)), types.mismatches) == (shown, [])


def test_spreading_an_input_record_suggests_a_patch():
    (found,) = findings("{ ...old, ...change }", "(old: Note, change: Note)")
    assert (found.code, found.severity) == ("A446", Severity.ERROR)
    assert "Patch<Note>" in found.fix
    assert findings("{ id: 1, ...change }", "(change: Note)") == []


@pytest.mark.parametrize(
    "body",
    ['!flags["a"]', 'require 5 else "no"', "0 } state m { initial: a  a -> b { guard { 5 } }"],
)
def test_a_condition_that_always_fails_has_no_automatic_fix(body):
    assert [(one.code, one.edits) for one in findings(body)] == [("A440", ())]


def test_stored_lambdas_work_whether_or_not_they_wait():
    text = """cell A { on f() [GET "/f"] {
        let slow = x => { sleep(1)  x }
        let fast = x => x + 1
        [slow(1), fast(1)] |> map(fast) |> map(slow)
    } }"""
    assert responses(text, [("GET", "/f", None)])[0].json() == [2, 3]


USERS = """
cell type User { name: String, age: Int, hash: String }
cell type Profile { name: String }
cell Users {
    on stored() -> User { { name: "a", age: 1, hash: "secret" } }
    on older(user: User, years: Int) -> Int { user.age + years }
    on profile() -> Profile [GET "/profile"] { stored() }
    on created() -> Profile [GET "/created"] { response(201, stored()) }
    on every() [GET "/all"] { [profile()] }
}
"""


def test_a_route_omits_undeclared_fields_for_clients_and_for_handlers():
    assert rejections(USERS) == []
    paths = ("/profile", "/created", "/all", "/openapi.json")
    *bodies, api = (one.json() for one in responses(USERS, [("GET", path, None) for path in paths]))
    assert bodies == [{"name": "a"}, {"name": "a"}, [{"name": "a"}]]
    schema = api["paths"]["/all"]["get"]["responses"]["200"]["content"]["application/json"]
    assert schema["schema"]["items"] == {"$ref": "#/components/schemas/Profile"}


def test_generated_python_shows_the_types():
    texts = {one.filename: one.text for one in generate(load_program(USERS), Manifest()).modules}
    assert list(texts) == ["types.py", "_users_base.py", "users.py", "program.py"]
    assert "class User(TypedDict):" in texts["types.py"]
    assert "def older(self, user: User, years: int) -> int:" in texts["users.py"]
    assert 'return user["age"] + years' in texts["users.py"]
    with running(USERS) as app:
        assert import_module(f"{app.spec.package}.types").User.__name__ == "User"


@pytest.mark.slow
def test_the_examples_pass_strict_mypy(tmp_path, mypy_cache):
    paths = sorted((ROOT / "examples").glob("*/*.cell"))
    assert mypy_findings([load(path).program for path in paths], tmp_path, mypy_cache) == ""


def test_a_response_can_be_the_default_of_a_lookup():
    text = """cell A { memory { m: Map<String, Int> [persistent] }
        on f() -> Int [GET "/f"] { (m.get("a") ?? response(404, "no")) %s } }"""
    assert not rejections(text % "")
    assert [one.status_code for one in responses(text % "", [("GET", "/f", None)])] == [404]
    assert [one.code for one in rejections(text % "+ 1")] == ["A370"]


@pytest.mark.parametrize("other", ["Int", "String", "DateTime"])
@pytest.mark.parametrize("use", [".count", '.has("count")'])
def test_a_member_of_a_record_is_rejected_on_a_union_with_a_scalar(other, use):
    text = """cell type Item { count: Int }
        cell A { on f(item: Item, other: %s) { [item, other] |> map(one => one%s) } }"""
    assert not rejections(text % ("Item", use))
    assert rejections(text % (other, use))


@pytest.mark.parametrize("key", ["-7", "{n}", "{n + 0}", "{opaque(n)}"])
def test_a_spread_adds_an_int_key(key):
    body = f'let n = -7\nlet m: Map<Int, Int> = {{ "1": 2 }}\nm = {{ ...m, "{key}": 3 }}'
    assert result(body + "\n(m.keys, m[n])") == "[[-7,1],3]"


A_UUID = "0f8fad5b-d9cb-469f-a165-70867728950e"
WAYS_TO_ADD_A_KEY = (
    'm = { ...m, "{key}": 1 }',
    'm = { ...m, "{key}": 1 }',
    "m = { ...m, ...other }",
    "m = other",
    "m = if len(m) > 0 { m } else { other }",
    'for n in [1] { m = { ...m, "{key}": n } }',
)


@pytest.mark.parametrize("update", WAYS_TO_ADD_A_KEY)
@pytest.mark.parametrize(
    ("kind", "given", "kept"),
    [
        ("UUID", A_UUID.upper(), A_UUID),
        ("Date", "2028-02-29", "2028-02-29"),
        ("Level", "High", "High"),
        ("String [max_length(3)]", "abc", "abc"),
    ],
)
def test_the_keys_of_a_map_have_their_declared_type(update, kind, given, kept):
    body = f"""let other: Map<String, Int> = {{ "{{key}}": 1 }}
        let m: Map<{kind}, Int> = {{}}
        {update}
        m.keys"""
    with running(PROGRAM % ("(key: String)", body)) as app:
        assert app.call("A", "f", [given]) == [kept]
        with pytest.raises(SomaError, match="variable 'm': wrong"):
            app.call("A", "f", ["wrong"])


@pytest.mark.parametrize("kind", ["UUID", "Date", "Level"])
def test_a_key_of_the_declared_type_needs_no_check(kind):
    declared = f"Map<{kind}, Int>"
    head = f"(m: {declared}, key: {kind}) -> {declared}"
    text = PROGRAM % (head, '{ ...{ ...m, "{key}": 1 }, ...{ ...m, "{key}": 2 } }')
    loaded = load_program(text)
    ((_, handler),) = loaded.handlers["f"]
    assert not any(map(infer(loaded).conversion, walk(handler.body)))
