"""`make lint` rejects multiplications by a condition and loops over a conditional expression."""

import sys
from pathlib import Path

import pytest

from tests.project.plain_lines import LOOP, PRODUCT, main, violations
from tests.support import forked


@pytest.mark.parametrize(
    ("code", "message"),
    [
        ("roles = (OPERATOR,) * bearer.is_operator", PRODUCT),
        ("word = f\"row{'s' * (count != 1)}\"", PRODUCT),
        ("size = (not empty) * 3", PRODUCT),
        ("text = suffix * bool(name)", PRODUCT),
        ("skip = 2 * name.endswith('?')", PRODUCT),
        ("items = [x] * (x and x > 1)", PRODUCT),
        ("quiet *= old == new", PRODUCT),
        ("for arg in args if step else (): pass", LOOP),
        ("async def f():\n async for row in (a if b else c): pass", LOOP),
        ("names = [x for x in (fields if record else ())]", LOOP),
    ],
)
def test_a_hidden_condition_is_rejected(code, message):
    assert list(violations(code)) == [(code.count("\n") + 1, message)]


@pytest.mark.parametrize(
    "code",
    [
        "rows = [None] * count",
        "size = 2 * (count or 1)",
        "for row in rows or (): pass",
        "names = [a if a else b for a in items if a != b]",
    ],
)
def test_plain_code_is_accepted(code):
    assert not list(violations(code))


def test_the_script_names_the_line_and_fails(tmp_path, capsys):
    (tmp_path / "plain.py").write_text("x = 1\n")
    assert main([tmp_path]) == 0
    (tmp_path / "clever.py").write_text("x = 1\ny = [x] * (x > 0)\n")
    assert main([tmp_path]) == 1
    assert capsys.readouterr().out == f"{tmp_path / 'clever.py'}:2: {PRODUCT}\n"


@pytest.mark.slow
def test_mypy_rejects_a_condition_that_only_its_type_reveals(tmp_path):
    plugin = Path(__file__).with_name("boolean_products.py")
    (tmp_path / "mypy.ini").write_text(f"[mypy]\nplugins = {plugin}\n")
    products = ['"a" * last', "last * count", "(1,) * last", "[1] * last", "[1] * count"]
    body = "".join(f"    print({product})\n" for product in products)
    (tmp_path / "code.py").write_text(f"def f(last: bool, count: int) -> None:\n{body}")
    command = [sys.executable, "-m", "mypy", "--cache-dir=/dev/null", "code.py"]
    output = forked.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    assert [line.split(":")[1] for line in output.splitlines() if PRODUCT in line] == list("2345")
