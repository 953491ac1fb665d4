"""An unknown name is rejected in every expression position, and fails when evaluated."""

from io import StringIO

import pytest

from somart.cell_tests.runner import run_tests
from somart.core.errors import SomaError
from tests.compiler.check.checked_programs import app_of, errors
from tests.support.programs import compile_text

IN_A_HANDLER = {
    "require": 'require adminn else "forbidden"',
    "require, negated": 'require !adminn else "forbidden"',
    "require, in parentheses": 'require (adminn) else "forbidden"',
    "require, a capital": 'require Adminn else "forbidden"',
    "require, beside another": 'require admin && adminn else "forbidden"',
    "require, instead of another": 'require false || adminn else "forbidden"',
    "require, compared": 'require adminn == 1 else "forbidden"',
    "if": "if adminn { 1 }",
    "else if": "if !admin { 1 } else if adminn { 2 }",
    "if expression": "let x = if adminn { 1 } else { 2 } x",
    "while": "while adminn { break }",
    "for": "for x in adminn { x }",
    "let": "let x = adminn x",
    "assignment": "x = adminn x",
    "return": "return adminn",
    "emit": "emit heard(adminn)",
    "delegate": 'delegate("B", "heard", adminn)',
    "handler": "other(adminn)",
    "subject of match": "match adminn { _ -> 1 }",
    "guard of an arm": "match admin { a if adminn -> 1 _ -> 2 }",
    "body of an arm": "match admin { _ -> adminn }",
    "left of a pipe": "adminn |> len",
    "argument of a pipe": "[1] |> push(adminn)",
    "lambda": "[1] |> map(x => adminn)",
    "lambda with a block": "[1] |> map(x => { let y = adminn y })",
    "field of a record": "P { a: adminn }",
    "field of a variant": "Rect { w: adminn }",
    "payload": "Circle(adminn)",
    "list": "[adminn]",
    "map": "{ a: adminn }",
    "default": "() ?? adminn",
    "operand": "1 + adminn",
    "minus": "-adminn",
    "not": "!adminn",
    "before a dot": "adminn.role",
    "before a method": 'adminn.get("role")',
    "before ?": "adminn?",
    "key of a slot": "jobs.get(adminn)",
    "value for a slot": 'jobs.set("a", adminn)',
    "instance of a lifecycle": 'transition(adminn, "b")',
}

PROGRAM = """
cell type Shape {{ variants {{ Circle(Int) Rect {{ w: Int }} }} }}
cell A {{
    memory {{ jobs: Map<String, Int> }}
    state m {{ initial: a a -> b }}
    on other(x: Int) {{ x }}
    on f(admin: Bool) {{ {} }}
}}
cell B {{ on heard(x: Int) {{ x }} }}
"""

ELSEWHERE = {
    "guard": ('state m { initial: a a -> b { guard { adminn } } } on f() { transition(1, "b") }'),
    "effect": ('state m { a -> b { effect { print(adminn) } } } on f() { transition(1, "b") }'),
    "effect, a slot as a value": (
        "memory { jobs: Map<String, Int> }"
        ' state m { a -> b { effect { print(jobs) } } } on f() { transition(1, "b") }'
    ),
    "invariant": 'memory { jobs: Map<String, Int> invariant adminn } on f() { jobs.set("a", 1) }',
    "invariant, compared": (
        'memory { jobs: Map<String, Int> invariant adminn < 3 } on f() { jobs.set("a", 1) }'
    ),
    "invariant, a slot as a value": (
        'memory { jobs: Map<String, Int> invariant jobs < 3 } on f() { jobs.set("a", 1) }'
    ),
    "invariant, a function": (
        'memory { jobs: Map<String, Int> invariant fits(1) } on f() { jobs.set("a", 1) }'
    ),
}


@pytest.mark.parametrize("body", IN_A_HANDLER.values(), ids=IN_A_HANDLER)
def test_errors_in_a_handler_are_reported(body):
    text = PROGRAM.format(body)
    assert errors(text) == ["E201"]
    with app_of(text) as app, pytest.raises(SomaError, match=r"undefined variable: [aA]dminn"):
        app.call("A", "f", [True])


@pytest.mark.parametrize("sections", ELSEWHERE.values(), ids=ELSEWHERE)
def test_errors_in_other_sections_are_reported(sections):
    text = f"cell A {{ {sections} }}"
    assert errors(text) in (["E201"], ["E202"])
    with app_of(text) as app, pytest.raises(SomaError, match="undefined"):
        app.call("A", "f", [])


@pytest.mark.parametrize("timer", ["every", "after"])
def test_errors_in_a_timer_are_reported(timer):
    assert errors(f"cell A {{ {timer} 1s {{ adminn }} }}") == ["E201"]


@pytest.mark.parametrize(
    "rule",
    [
        'test "t" { assert adminn }',
        'test "t" { assert adminn == 1 }',
        'test "t" { assert f() == adminn }',
        'test "t" { assert ff() == 1 }',
        'property "p" forall x: Int in 0..3 ensures x < adminn',
        'property "p" forall x: Int in 0..3 ensures adminn(x)',
    ],
)
def test_errors_in_a_test_cell_are_reported(rule):
    text = f"cell A {{ on f() {{ 1 }} }} cell test T {{ {rule} }}"
    assert errors(text) in (["E201"], ["E202"])
    out = StringIO()
    assert run_tests(compile_text(text), out, out).failed == 1
    assert "undefined" in out.getvalue()


def test_the_label_after_else_is_not_resolved_as_a_variable():
    text = 'cell A { on f(admin: Bool) { require admin else "forbidden" } }'
    assert errors(text) == []
    with app_of(text) as app, pytest.raises(SomaError, match="forbidden: constraint violated"):
        app.call("A", "f", [False])
