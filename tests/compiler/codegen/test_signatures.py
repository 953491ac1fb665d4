"""Generated annotations are accurate: a parameter has its declared type unless the program itself
passes something else.
"""

import re

import pytest

from somac.codegen import generate
from somac.load import load_text
from somac.manifest import Manifest


def signature(source: str, name: str) -> str:
    """Return the parameter list of a generated method."""
    program = load_text(source).program
    assert program is not None
    text = generate(program, Manifest()).modules[1].text
    found = re.search(rf"def {name}\(self(?:, )?(.*)\) -> Value:", text)
    assert found is not None
    return found[1]


@pytest.mark.parametrize(
    ("params", "written"),
    [
        ("a: String, b: Int, c: Float, d: Bool", "a: str, b: int, c: float, d: bool"),
        ("a: List<Int>, b: Map<String, Int>", "a: list[int], b: dict[str, int]"),
        ("a: Order, b: Order?", "a: Order, b: Order | None = None"),
        (
            'a: Int?, b: Int = 5s, c: String = "x"',
            "a: int | None = None, b: int = 5000, c: str = 'x'",
        ),
        ("a: Money, b: T?", "a: Value, b: Value = None"),
    ],
)
def test_declared_types(params, written):
    source = f"cell type Order {{ id: String }} cell A {{ on f({params}) {{ a }} }}"
    modules = generate(load_text(source).program, Manifest()).modules
    text = next(m.text for m in modules if "def f(" in m.text)
    assert f"def f(self, {written}) -> Value:" in text.replace('"x"', "'x'")


@pytest.mark.parametrize(
    ("body", "call", "written"),
    [
        ("n", "f(1)", "int"),
        ("n", "f(h())", "int"),
        ("n", 'f("x")', "int"),
        ("n", '"x" |> f()', "int"),
        ("n", "f(())", "int"),
        ("n", 'f(if n > 1 { 1 } else { "x" })', "int"),
        ("n = h() n", "f(1)", "Value"),
        ('n = "text" n', "f(1)", "Value"),
    ],
)
def test_argument_types_of_internal_calls(body, call, written):
    source = (
        f"cell A {{ on f(n: Int) {{ {body} }} on g(n: Int) {{ {call} }} on h() {{ random(5) }} }}"
    )
    assert signature(source, "f") == f"n: {written}"
