"""Record literals, indexing, constants, qualified calls, lambdas and list patterns."""

import pytest

from somac.formatter import format_text
from somac.frontend.parser import parse
from somac.frontend.source import Source
from somac.load import load_text
from somart import SomaError
from tests.compiler.check.checked_programs import app_of, errors
from tests.support.module_printer import print_module

PROGRAM = """const MAX = 3
const LABEL = "max {MAX}"

cell Users {
    const LIMIT = MAX * 2
    memory {
        rows: Map<String, Map> [capacity(MAX)]
        log: List<Int>
    }
    on find(id: String) { rows[id] }
    on len(id: String) { "own" }
}

cell Main {
    on map(a: Any, b: Any) { "captured" }
    on run(name: Any, xs: Any, user: Any) {
        rows.set("k", { n: 1 })
        log.append(7)
        BODY
    }
}
"""
USER = {"id": 1, "bio": "old"}


def run(body):
    with app_of(PROGRAM.replace("BODY", body)) as app:
        return app.call("Main", "run", ["ann", [10, 20, 30], USER])


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ('{ a: 1, name, "x-{name}": {} }', {"a": 1, "name": "ann", "x-ann": {}}),
        ('[{ ...user, bio: "new" }, user]', [{"id": 1, "bio": "new"}, USER]),
        ("{ id: 0, z: 1, ...user, ...{ z: 2 } }", {"id": 1, "z": 2, "bio": "old"}),
        ("xs |> map(x => { x })", [10, 20, 30]),
        ("[1] |> map(x => { x, name })", [{"x": 1, "name": "ann"}]),
        ("P { name, n: 1 }", {"name": "ann", "n": 1}),
        (
            '[xs[0], xs[-1], name[1], user["id"], user["none"], [[5]][0][0]]',
            [10, 30, "n", 1, None, 5],
        ),
        ('[rows["k"].n, rows["none"], log[0], "{xs[1]}"]', [1, None, 7, "20"]),
        ("xs |> reverse()[0]", 30),
        ('let rows = rows["k"]\n        rows["n"]', 1),
        ("[MAX, Users.LIMIT, LABEL]", [3, 6, "max 3"]),
        ('if len(xs) == MAX { name } else { "" }', "ann"),
        ('[Users.find("k").n, "k" |> Users.find().n, Users.len("k")]', [1, 1, "own"]),
        ("xs |> reduce(0, (sum, x) => sum + x)", 60),
        ("enumerate(xs) |> map((i, x) => i * x)", [0, 20, 60]),
        ("let f = (a, b, c) => a * b + c\n        f(2, 3, 4)", 10),
    ],
)
def test_syntax_forms_run_and_round_trip(body, expected):
    text = PROGRAM.replace("BODY", body)
    assert run(body) == expected
    assert errors(text) == []
    assert format_text(text).text == text
    module = parse(Source("a.cell", text)).module
    assert parse(Source("b.cell", print_module(module))).module == module


@pytest.mark.parametrize(
    ("subject", "expected"),
    [("[]", 0), ('["GET", "a"]', "a"), ('["GET"]', []), ("xs", [20, 30]), ("3", 3), ("name", None)],
)
def test_list_and_constant_patterns(subject, expected):
    arms = '[] -> 0  ["GET", slug] -> slug  [_, ...rest] -> rest  MAX -> 3  _ -> ()'
    assert run(f"match {subject} {{ {arms} }}") == expected


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("xs[3]", "index 3 is out of range for a List of length 3"),
        ("xs[-4]", "index -4 is out of range"),
        ('xs["0"]', "must be an Int"),
        ("user.none[0]", "cannot index Unit"),
        ("{ a: 1, ...user.none }", "must be a Map"),
        ("[user] |> map((row, i) => i)", "a lambda with 2 parameters cannot take one Map"),
        ("let f = (a, b) => a  f(1, 2, 3)", "expected 2 arguments, got 3"),
    ],
)
def test_a_wrong_value_is_an_error(body, message):
    with pytest.raises(SomaError, match=message):
        run(body)


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("const A = B\nconst B = A", "E026"),
        ("const A = f()\ncell C { on f() { 1 } }", "E026"),
        ("const A = 1\nconst A = 2", "E025"),
        ("const n = 1\ncell C { on f(n: Int) { n } }", "E025"),
        ("const A = 1\ncell C { on f() { let x = A\n { a: x } } }", "E025"),
        ("const A0 = 1\n" + "\n".join(f"const A{i + 1} = [A{i}, A{i}]" for i in range(13)), "E026"),
        ("cell C { on f() { { a: 1, a: 2 } } }", "E024"),
    ],
)
def test_invalid_programs(text, code):
    assert {d.code for d in load_text(text).diagnostics} == {code}


def test_a_qualified_call_is_checked():
    assert errors(PROGRAM.replace("BODY", "Users.fnd(1)")) == ["E202"]
    assert errors(PROGRAM.replace("BODY", "Users.find()")) == ["E203"]


def test_a_constant_is_visible_through_use(tmp_path):
    (tmp_path / "limits.cell").write_text("const MAX = 3")
    loaded = load_text('use "limits"\ncell A { on f() { MAX } }', str(tmp_path / "main.cell"))
    assert loaded.program.cells[0].sections[0].body.statements[0].value.value == 3
