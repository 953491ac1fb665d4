"""Generated code is idiomatic Python, without double negations or redundant lines."""

import pytest

from somac.codegen import generate
from somac.load import load_text
from somac.manifest import Manifest

SLOT = "memory { s: Map<String, Int> [ephemeral] }"


def body(statements: str) -> str:
    """The Python of a handler `f(a, b)` with these statements, without its first lines."""
    loaded = load_text(f"cell A {{ {SLOT} on f(a: Any, b: Any) {{ {statements} }} }}")
    assert loaded.program is not None, loaded.diagnostics
    module = generate(loaded.program, Manifest()).modules[1].text
    return module[module.index("def f(") :].split('"""', 2)[2]


@pytest.mark.parametrize(
    ("source", "python"),
    [
        ('require a != () else "Missing"', "if a is None:"),
        ('require a == () else "There"', "if a is not None:"),
        ('require !s.has(a) else "There"', "if self.s.has(a):"),
        ('require a != () && b != () else "Missing"', "if a is None or b is None:"),
        ("if !(a == b) { print(1) }", "if ops.ne(a, b):"),
        ("if !(len(s.keys) == 3) { print(1) }", ".run() != 3:"),
        ("let ok = len(s.keys) > 1 if ok == true { print(1) }", "if ok:"),
        ("let ok = len(s.keys) > 1 if ok != true { print(1) }", "if not ok:"),
    ],
)
def test_conditions_are_positive(source: str, python: str) -> None:
    assert python in body(source)


@pytest.mark.parametrize("text", ["await x", "x := 1"])
@pytest.mark.parametrize(
    "code", ['["TEXT"] |> map(x => "TEXT")', 's.keys |> filter(k => k == "TEXT")']
)
def test_python_syntax_in_a_string_does_not_change_the_code(code: str, text: str) -> None:
    assert body(code.replace("TEXT", text)) == body(code).replace("TEXT", text)


def test_to_string_of_a_string_keeps_its_parentheses() -> None:
    assert '"b") + "x"' in body('to_string(if a == b { "a" } else { "b" }) + "x"')


def test_a_negated_float_comparison_is_not_inverted() -> None:
    """NaN: `!(x < y)` is not `x >= y`."""
    text = body("let x = sqrt(2.0) + 0.5 let y = 1.5 if !(x < y) { print(1) }")
    assert ">=" not in text


def test_failures_are_raised() -> None:
    assert "raise require_failed(" in body('require a > 1 else "Low"')
    assert "ops.fail(" not in body("nowhere(a)")
    assert "ops.fail(" in body("let g = x => nowhere(x) print(g)")  # inside an expression


def test_unused_variables_are_marked() -> None:
    assert "_x: int = " in body("let x = len(s.keys) if a { nowhere(1) print(x) }")
    assert "x += 1" not in body("x += 1")


def test_nested_patterns_look_up_by_key() -> None:
    text = body("match a { {o: {i: 1}} -> 1 _ -> 2 }")
    assert 'isinstance(a.get("o"), dict)' in text
    assert 'a["o"].get("i")' in text
