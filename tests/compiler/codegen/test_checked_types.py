"""Generated code relies on the checker's types and refinements, and only where they are certain."""

import pytest

from somac.codegen import generate, load_in_memory
from somac.load import load_text
from somac.manifest import Manifest
from somac.typecheck import infer
from somart import App, StandaloneEngine

HELPERS = """
    on _page() { markup("<b></b>") }
    on _size(text: String) { len(text) }
    on _row() { { id: 1 } }
    on _label(n: Int) { "#{n}" }
"""


def run(body: str, has_errors: bool = False) -> tuple[object, str]:
    """Return the result of `f(-7)` with this body, and the Python code of `f`."""
    program = load_text(f"cell A {{ {HELPERS} on f(n: Int) {{ {body} }} }}").program
    assert bool(infer(program).mismatches) == has_errors
    generated = generate(program, Manifest(), runtime="somart")
    module = next(module.text for module in generated.modules if module.filename == "a.py")
    with App(load_in_memory(generated), StandaloneEngine()) as app:
        return app.call("A", "f", [-7]), module[module.index("def f(") :]


@pytest.mark.parametrize(
    ("body", "result"),
    [
        ("let x = 12\n x % 5", 2),
        ("let x = 0\n while x < 12 { x += 4 }\n x % 5", 2),
        ("let x = 1\n for i in range(0, 3) { x = (x * 3 + i) % 100 }\n x % 5", 2),
        ("let x = if n < 0 { abs(n) } else { len([n]) }\n x % 5", 2),
        ("range(6, 9) |> filter(i => i > 6) |> map(x => x % 5)", [2, 3]),
    ],
)
def test_the_remainder_of_an_int_that_is_not_negative_is_pythons(body, result):
    value, code = run(body)
    assert value == result
    assert "x % 5" in code


@pytest.mark.parametrize(
    "body",
    [
        "n % 5",
        "let x = 0\n x -= 7\n x % 5",
        "let x = 7\n x = -x\n x % 5",
        "let x = 7\n x *= -1\n x % 5",
        "let x = 0\n x += n\n x % 5",
        "let x = n % 10\n x % 5",
        "let x = min(3, n)\n x % 5",
        "let x = if n > 0 { 1 } else { n }\n x % 5",
        "let x = 0\n let y = 0\n for i in range(0, 3) { x = y\n y = n }\n x % 5",
        "let last = 0\n for x in range(n, n + 1) { last = x % 5 }\n last",
        "let last = 0\n for x in [1, 2] { x = n\n last = x % 5 }\n last",
        "let xs = [1]\n xs = push(xs, n)\n let last = 0\n for x in xs { last = x % 5 }\n last",
        "([1] |> map(i => { if i > 0 { return n }\n 1 }) |> map(x => x % 5))[0]",
        "let x = 1\n let xs = [1] |> map(i => { x += n - 1\n x % 5 })\n xs[0]",
        "let x = n\n let xs = [1] |> map(i => { x += 0\n x % 5 })\n xs[0]",
        "reduce([1], n, (acc, val) => acc % 5)",
        "match n { x -> x % 5 }",
    ],
)
def test_the_remainder_of_a_negative_int_is_negative(body):
    assert run(body)[0] == -2


def test_a_sign_is_not_assumed_of_a_result_that_a_test_may_replace():
    assert 'ops.int_mod(self._size("abc"), 5)' in run('_size("abc") % 5')[1]


@pytest.mark.parametrize(
    ("body", "result", "python"),
    [
        ("let m = { id: n }\n m.id + 1", -6, 'm["id"] + 1'),
        ("let m = _row()\n m.id + 1", 2, 'm["id"] + 1'),
        ('let m = { id: n }\n if n > 0 { m = { name: "a" } }\n m.name', None, 'm.get("name")'),
        (
            'let m = {}\n for i in range(0, 3) { m = { ...m, "{i}": i } }\n len(m)',
            3,
            'm[f"{i}"] = i',
        ),
        ('let s = ""\n for i in range(0, 3) { s += "{i}" }\n s', "012", 's += f"{i}"'),
        ('let s = ""\n for i in range(0, 2) { s += _label(i) }\n s', "#0#1", " s += "),
    ],
)
def test_local_maps_and_strings_use_pythons_operators(body, result, python):
    value, code = run(body)
    assert value == result
    assert python in code


def test_a_string_that_may_be_markup_is_not_taken_for_a_str():
    body = 'let s: String = "<"\n s = _page()\n to_string(s + "<")'
    assert run(body)[0] == "<b></b>&lt;"


def test_no_type_is_relied_on_in_a_program_with_type_errors():
    value, code = run('if n > 0 { n + "a" }\n n + 1', has_errors=True)
    assert value == -6
    assert "ops.add(n, 1)" in code
