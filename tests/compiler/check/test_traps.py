"""Code that does something other than it appears to is an error, or has the expected meaning."""

from pathlib import Path

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from tests.support.commands import call_soma

MACHINES = "state ticket { open -> closed } state invoice { unpaid -> paid }"


def program(code):
    """Return a program from `SECTIONS @ BODY`, or from a body alone."""
    sections, _, body = code.rpartition(" @ ")
    return f"""cell type User {{ name: String, age: Int = 3, boss: User? }}
cell A {{
    memory {{ users: Map<String, User> [persistent] }}
    {sections}
    on add(a: Int, b: Int) -> Int {{ a + b }}
    on run() {{
        {body}
    }}
}}
"""


def codes(code, severity):
    loaded = load_text(program(code))
    found = check(loaded.program, Manifest()) if loaded.program else loaded.diagnostics
    assert all(one.span for one in found)
    return {one.code for one in found if one.severity is severity}


@pytest.fixture
def on_snippet(soma_on):
    """Return a function that runs a command, after writing the program if one is given."""

    def run(command, code=None):
        if code is None:
            done = call_soma(*command.split(), "main.cell")
        else:
            done = soma_on(program(code), *command.split(), name="main.cell")
        return done.code, done.output.strip()

    return run


REJECTED = [
    ("A420", 'from_json("1") ?? "guest" == "admin"'),
    ("A420", '1 + from_json("1") ?? 0'),
    ("A420", "to_int(1) ?? 0 + 1"),
    ("A422", "let total = 0  for n in [1] { totl = total + n }  total"),
    ("A423", "let n = 0  [1] |> map(x => { n += x })"),
    ("A425", 'let p = "[0-9]{3}"  regex_test("1", p)'),
    ("A427", 'match "a" { closed -> 1  open -> 2 }'),
    ("A427", "match 1 { 0..5 -> 1  3 -> 2  _ -> 3 }"),
    ("A427", 'match "a" { "/" + r -> 1  "/a" -> 2  _ -> 3 }'),
    ("A427", "match [1] { [a, ...r] -> 1  [a, b] -> 2  _ -> 3 }"),
    ("A427", "match { a: 1, b: 2 } { { a } -> 1  { b } -> 2 }"),
    ("A427", "state s { a -> b { guard { false } }  a -> b } @ 1"),
    ("A428", "let t = { tags: [1] }  push(t.tags, 2)  t"),
    ("A428", 'if true { response(404, "no") }  1'),
    ("A428", "let x = 1  x == 2  x"),
    ("A428", "let xs = [1]  xs |> filter(x => x > 1)  xs"),
    ("A429", f'{MACHINES} @ get_status("1")'),
    ("A429", f'{MACHINES} @ "1" |> valid_transitions()'),
    ("A430", "200 * 19%"),
    ("A430", "every 500 { print(1) } @ 1"),
    ("A431", "let a = 5\n-1"),
    ("A431", "return\nprint(1)"),
    ("A431", "add(1, 2)\n- 1"),
    ("A432", 'User { name: "a", name: "b" }'),
    ("A432", "state s { a -> b { guard { false } guard { true } } } @ 1"),
    ("A433", 'for x in "abc" { print(x) }'),
    ("A433", "for k in { a: 1 } { print(k) }"),
    ("A436", "on abs(n: Int) { 0 } @ abs(1)"),
    ("A436", "let add = (a, b) => 0  add(1, 2)"),
    ("A437", 'split("ab", "")'),
    ("A309", "on add() { 1 } @ 1"),
    ("A302", '"{1 +}"'),
    ("A450", "idiv(now_ms(), 1000) + 1h"),
]


@pytest.mark.parametrize(("code", "text"), REJECTED)
def test_a_trap_is_an_error(code, text):
    assert code in codes(text, Severity.ERROR)


@pytest.mark.parametrize(
    ("code", "text"),
    [
        ("A302", 'let p = 1.5  "{p:.2f}"'),
        ("A302", 'let p = 1  "{ p:>5 }"'),
        ("A302", 'let p = 1  "{p p}"'),
        ("A425", 'match "a" { "/u/{id}" -> 1  _ -> 2 }'),
        ("E005", r'"\q"'),
        ("E005", r'"\ud800"'),
        ("E005", r'"\u{110000}"'),
    ],
)
def test_a_string_is_evaluated_or_rejected(code, text):
    assert code in codes(text, Severity.ERROR)


def test_a_stored_string_is_not_parsed(on_snippet):
    text = 'memory { m: Map<String, Any> } @ m.set("a", "[1]")  type_of(m["a"])'
    assert on_snippet("run", text) == (0, "String")


def test_a_range_without_a_start_is_rejected():
    assert "A342" in codes("range(3)", Severity.ERROR)


def test_url_encoding_uses_wire_names(on_snippet):
    text = 'url_encode({ s: On }) } } cell type S { variants { On = "on"'
    assert on_snippet("run", text) == (0, "s=on")


@pytest.mark.parametrize("command", ["run", "test", "build", "serve"])
def test_an_error_stops_every_command(on_snippet, command):
    for text, message in (("200 * 19%", "is 19.0"), ("abs(1, 2)", "takes 1 argument")):
        status, said = on_snippet(command, text)
        assert (status, message in said) == (1, True)


@pytest.mark.parametrize(
    ("text", "result"),
    [
        ("let (a, [b, ...r]) = (1, [2, 3])  let (b, a) = (a, b)  [a, b, r]", "[2, 1, [3]]"),
        (
            "let { size, b: { c }, ...r } = { size: 9, b: { c: 2 }, d: 3 }  [size, c, r]",
            '[9, 2, {"d": 3}]',
        ),
        (
            "for (k, v) in { a: 1 } { print(k, v) }  for [i, _] in [[1, 2]] { print(i) }",
            "a 1\n1\nnull",
        ),
        ("each 2 (i, x) in enumerate([7]) { print(i, x) }  1", "0 7\n1"),
        ('users.set("a", User { name: "x" })  [users["b"]?.name, users["a"]?.name]', '[null, "x"]'),
        ("users.values |> first()?.boss?.name", "null"),
        ('users["a"]?.name.split(",")', "null"),
        ("(try { { a: 1 } }?).a", "1"),
        ("if true { return }  1", "null"),
        ("let p = if true { return 1 } else { 2 }  p + 10", "1"),
        ("[-1, 2] |> map(abs) |> reduce(0, A.add)", "3"),
        ("let f = add  f(1, 2)", "3"),
        ('try { users["a"] ?? fail(404, "no") }.error', "require failed: no: constraint violated"),
        ("on fail(a: Int, b: Int) { b } @ fail(404, 2)", "2"),
        (
            'on f(n: Int) { require n > 1 else "{n}!" } @ try { f(1) }.error',
            "require failed: 1!: constraint violated",
        ),
        ('let u = { name: "a" }  User { ...u }.age', "3"),
        (r'from_json("[{\"name\": \"a\"}]", List<User>)[0].age', "3"),
        ('[try { from_json(trim("x")) }.error != (), from_json("x", "lenient")]', '[true, "x"]'),
        (r'"{format_time(0, \"UTC\", \"%H:%M\")} {if true { 1 } else { 2 }}"', "00:00 1"),
        (
            r'"{{a}} {{{1}}} {} p { a: b; } {\"a\": {\"b\": {2}}}"',
            '{a} {1} {} p { a: b; } {"a": {"b": 2}}',
        ),
        (r'["\u00e9\u{1f600}\ud83d\ude00\u007b1}\r"]', r'["é😀😀{1}\r"]'),
        (r'regex_test("AB12", "^\\p{Lu}{2}[0-9]{1,2}$")', "true"),
        (
            f'{MACHINES} @ transition("1", "paid")'
            '  [get_status("1", "ticket"), get_status("1", "invoice")]',
            '["open", "paid"]',
        ),
        ("match 3 { n if n > 5 -> 1  1 || 2 -> 2  0..5 -> 3  _ -> 4 }", "3"),
        ("to_int(2) ?? 60 * 1000", "2"),
    ],
)
def test_the_expected_meaning(on_snippet, text, result):
    assert on_snippet("run", text) == (0, result)
    assert not codes(text, Severity.WARNING)


@pytest.mark.parametrize("name", ["trim", "abs", "reverse"])
@pytest.mark.parametrize("use", ["CALL", "CALL.age", "let user = CALL\nuser.age"])
def test_a_call_that_misses_its_handler_is_one_error_which_fix_keeps(on_snippet, name, use):
    text = f"on {name}(name: String) -> User {{ User {{ name: name }} }} @ {use}"
    mistaken = text.replace("CALL", f'{name}("ann")')
    assert codes(mistaken, Severity.ERROR) == {"A436"}
    on_snippet("fix", mistaken)
    assert Path("main.cell").read_text() == program(mistaken)
    assert not codes(text.replace("CALL", f'A.{name}("ann")'), Severity.ERROR)


@pytest.mark.parametrize("name", ["render", "subscribe"])
@pytest.mark.parametrize("use", ["CALL", "CALL.age", "let user = CALL\nuser.age"])
def test_fix_keeps_a_call_of_a_handler_that_has_the_name_of_a_rare_builtin(on_snippet, name, use):
    text = f"on {name}(name: String) -> User {{ User {{ name: name }} }} @ {use}"
    call = text.replace("CALL", f'{name}("ann")')
    assert not codes(call, Severity.ERROR)
    on_snippet("fix", call)
    assert Path("main.cell").read_text() == program(call)


def test_the_type_error_of_a_spread_names_no_builtin(on_snippet):
    report = on_snippet("check", "on copy(name: String) { { ...name, age: 1 } } @ 1")[1]
    assert "the value after `...`: expected a Map, got String" in report


def test_a_block_in_place_of_a_record_is_named_beside_its_type_error(on_snippet):
    report = on_snippet("check", "on wrap(xs: List<Int>) -> List<Map> { map(xs, x => { x }) } @ 1")[
        1
    ]
    assert "result of 'wrap'" in report
    assert "is a block here" in report
