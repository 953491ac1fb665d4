"""The spellings of earlier versions are errors that show today's, and never mean something else."""

import json
import time

import pytest

from somac.frontend.syntax.foreign_syntax import hints
from tests.compiler.check.foreign_programs import messages, result

PROGRAM = """cell A {
    memory { users: Map<String, Map>  log: List<String> }
    on f(id: String, n: Int, name: String, xs: List<Int>, user: Map, stock: Map<String, Int>) {
        %s
    }
}
cell B { on notify(id: String) { print("notified", id) } }"""

CALLS = {
    'map("a", 1)': "map",
    "map()": "map",
    "map(name, n)": "map",
    'map("a", 1, "b", 2)': "map",
    'with(user, "a", 1)': "with",
    'user |> with("a", 1)': "with",
    "merge(user, user)": "merge",
    "list(1, 2)": "list",
    "list()": "list",
    "xs |> top(2)": "top",
    "substring(name, 0, 1)": "substring",
    "nth(xs, 1)": "nth",
    "users.values |> nth(1)": "nth",
    "users.values |> bottom(1)": "bottom",
    'users.values |> filter_by("age", 3)': "filter-by",
    'users.values |> count_by("age", 3)': "count-by",
    'users.values |> pluck("age")': "pluck",
    "xs |> reduce(0, s => s.acc + s.val)": "reduce-pair",
    "now()": "now",
    "format_date(n)": "format-date",
    'load("page.html")': "load-template",
    'include("page.html")': "load-template",
    "ln(n)": "logarithm",
    'par_read_files("notes", 1)': "read-files",
    "word_count(name)": "word-count",
    "par_word_count(name)": "word-count",
    'is_type(user, "User")': "is-type",
    'is_a(user, "User")': "is-type",
    'http_get("https://a.test")': "http-get",
    'http_post("https://a.test", user)': "http-post",
}
MEMBERS = {
    **dict.fromkeys(("xs.len", "xs.length", "xs.size", "xs.len()", "xs.length()"), "length"),
    **dict.fromkeys(("name.len", "name.length", "bytes(name).size", "bytes(name).len"), "length"),
    **dict.fromkeys(("stock.len", "stock.length", "stock.size", "{ a: 1 }.size"), "length"),
    "users.values.len": "length",
    **dict.fromkeys(("users.size", "users.count", "log.size", "log.count()"), "slot-length"),
    **dict.fromkeys(("users.all", "users.entries", "log.all()"), "slot-list"),
    "users.put(id, user)": "slot-set",
    "users.remove(id)": "slot-delete",
    "users.contains(id)": "slot-has",
    "log.push(id)": "slot-append",
}
STATEMENTS = {
    "ensure n > 0": "removed-ensure",
    "ensure (n > 0)": "removed-ensure",
    "ensure !users.has(id)": "removed-ensure",
    "signal notify(id)": "removed-signal-statement",
    "require n > 0 else OutOfStock": "removed-bare-reason",
    "require n > 0\n            else out_of_stock": "removed-bare-reason",
}


def shows(text: str, hint: str) -> bool:
    """Return whether the first error of a program has the example of a hint."""
    return hints()[hint].example in (messages(text)[0].fix or "")


@pytest.mark.parametrize(("code", "hint"), (CALLS | MEMBERS | STATEMENTS).items())
def test_a_removed_form_is_an_error_that_shows_its_replacement(code, hint):
    assert shows(PROGRAM % code, hint)


@pytest.mark.parametrize("code", ["now()", "list(1, 2)", "map(name, n)", "xs.len", "users.size"])
def test_a_removed_form_in_a_string_is_not_left_as_text(code):
    assert shows(PROGRAM % f'"is {{{code}}}"', (CALLS | MEMBERS)[code])


@pytest.mark.parametrize("code", ['map("a", 1)', "list(1, 2)", "now()"])
def test_a_removed_form_in_a_constant_gets_its_hint(code):
    assert shows(f"const X = {code}\ncell A {{ on run() {{ X }} }}", CALLS[code])


@pytest.mark.parametrize("field", ["len", "length", "size"])
def test_an_untyped_map_without_the_entry_fails_instead_of_giving_nothing(field):
    text = "cell A { on f(x: Any) { x.%s } on run() { try { f({ a: 1 }) }.error } }"
    assert "`len(x)`" in result(text % field)


@pytest.mark.parametrize(
    "member",
    [
        'policy "tagged" for row in rows { caller.user != () && @ > 0 }',
        'rule "tagged" [enforced] for row in rows { @ > 0 }',
        "on count_tags(row: Map) { try { @ }.value ?? 0 }",
    ],
)
def test_an_untyped_length_is_an_error_where_its_failure_would_go_unnoticed(member):
    def errors(code):
        text = f"cell A {{ memory {{ rows: Map<String, Map> }} {member.replace('@', code)} }}"
        return [message.fix for message in messages(text) if message.code == "A342"]

    assert errors("row.tags.len") == [
        'write `len(row.tags)` to count, or `row.tags["len"]` for an entry'
    ]
    assert errors("len(row.tags)") == errors('row.tags["len"]') == []


@pytest.mark.parametrize("value", ["[1]", '"abc"', 'bytes("abc")'])
@pytest.mark.parametrize("field", ["len", "length"])
def test_the_length_of_an_untyped_value_fails_with_the_replacement(value, field):
    text = "cell A { on f(x: Any) { x.%s } on run() { try { f(%s) }.error } }"
    assert "`len(x)`" in result(text % (field, value))


@pytest.mark.parametrize(
    ("call", "error"),
    [
        ("map(_any(1), _any(2))", "undefined function: map"),
        ("[1] |> reduce(0, step)", "two parameters"),
        ("s.values |> reduce(0, step)", "two parameters"),
    ],
)
def test_a_removed_form_that_only_values_reveal_fails(call, error):
    text = """cell A {
        memory { s: Map<String, Int> }
        on _any(x: Any) -> Any { x }
        on run() { s.set("a", 1)  let step = pair => pair.acc  try { %s }.error }
    }"""
    assert error in result(text % call)


@pytest.mark.parametrize(
    "name", ["list", "with", "merge", "map", "top", "nth", "pluck", "now", "load", "ensure"]
)
def test_a_handler_may_have_the_name_of_a_removed_builtin(name):
    text = f"""cell A {{
        on {name}(a: Int, b: Int) {{ {{ sum: a + b }} }}
        on run() {{ {{ a: 1, ...{name}(1, 2), b: (3 |> {name}(4)).sum }} }}
    }}"""
    assert messages(text) == []
    assert json.loads(result(text)) == {"a": 1, "sum": 3, "b": 7}


@pytest.mark.parametrize("declared", ["Box", "Map", "Any"])
def test_a_field_may_have_the_name_of_a_removed_property(declared):
    text = f"""cell type Box {{ len: Int, length: Int, size: Int }}
    cell A {{
        on f(box: {declared}) {{ [box.len, box.length, box.size] }}
        on run() {{ f({{ len: 7, length: 8, size: 9 }}) }}
    }}"""
    assert messages(text) == []
    assert json.loads(result(text)) == [7, 8, 9]


def run_example(hint: str, setup: str = "") -> object:
    body = f'let id = "7"  let name = "Ada"  {setup}\n{hints()[hint].example}'
    return json.loads(result(f"cell A {{ on run() {{ {body} }} }}\n{PROGRAM.splitlines()[-1]}"))


def test_the_replacement_of_now_counts_seconds():
    before = int(time.time())
    assert before <= run_example("now") <= time.time()


def test_the_replacement_of_signal_reaches_its_receiver(capsys):
    run_example("removed-signal-statement")
    assert capsys.readouterr().out == "notified 7\n"


def test_the_replacements_of_the_file_builtins_read_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "page.html").write_text("Hello {name}")
    (tmp_path / "notes").mkdir()
    (tmp_path / "notes" / "a.txt").write_text("tea")
    assert run_example("load-template") == "Hello Ada"
    assert [file["content"] for file in run_example("read-files")] == ["tea"]


@pytest.mark.parametrize(("hint", "method"), [("http-get", "GET"), ("http-post", "POST")])
def test_the_replacements_of_the_http_builtins_give_the_body(soma_on, hint, method):
    text = f"""cell A {{ on send(id: Int) [outside] {{ {hints()[hint].example} }} }}
    test "the body" {{
        stub("{method} https://example.com/*", {{ json: {{ ok: true }} }})
        assert send(7) == {{ ok: true }}
    }}"""
    soma_on(text, "test").check()
