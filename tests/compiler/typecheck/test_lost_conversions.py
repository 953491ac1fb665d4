"""A generic helper gets a warning if it lacks a conversion that changes its result."""

import re

import pytest

from somac.check import check
from somac.manifest import Manifest
from tests.compiler.typecheck.typed_programs import running
from tests.support.programs import load_program

PROGRAM = """cell type Line { price: Decimal }
cell type Config { name: String, retries: Int = 3 }
cell A {
    on _other<T>(x: T) { x }
    on _helper%s
    on run() { given([], [], Config { name: "a" }, 1) }
    on given(lines: List<Line>, prices: List<Decimal>, config: Config, n: Int [ge(0)]) {
        to_json(_helper(%s))
    }
}"""
TOTAL = 'sum_by(xs, "price")'
PARSED = 'from_json("{{\\"name\\": \\"b\\"}}")'


@pytest.mark.parametrize(
    ("declared", "helper", "arguments", "differs"),
    [
        ("Line", f"(xs: List<T>) {{ {TOTAL} }}", "lines", True),
        ("Line", f"(xs: List<T>) {{ let total = {TOTAL}  [total + 1] }}", "lines", True),
        ("Line", f"(xs: List<T>) {{ ({TOTAL} + 1) / 3 }}", "lines", True),
        ("Decimal", "(xs: List<T>) { if len(xs) > 0 { xs[0] } else { 0 } }", "prices", False),
        ("Config", f"(x: T) {{ let parsed: T = {PARSED}  parsed }}", "config", True),
        ("Config", f"(x: T) -> T {{ {PARSED} }}", "config", True),
        ("Config", "(xs: List<T>, x: T) { push(xs, x) }", '[config], { name: "b" }', True),
        ("Config", "(xs: List<T>, x: T) { push(xs, x) }", f"[config], {PARSED}", True),
        ("List<Config>", "(x: T, y: T) { [x, y] }", '[config], [{ name: "b" }]', True),
        ("Line", f"(xs: List<T>) -> Decimal {{ {TOTAL} }}", "lines", False),
        ("Line", f"(xs: List<T>) -> Decimal {{ let total = {TOTAL}  total + 1 }}", "lines", False),
        ("Line", f"(xs: List<T>) -> Line {{ return {{ price: {TOTAL} }} }}", "lines", False),
        ("Line", f"(xs: List<T>) {{ {TOTAL} > 5 }}", "lines", False),
        ("Line", f"(xs: List<T>) {{ {TOTAL} * decimal(2) }}", "lines", False),
        ("Decimal", "(x: T?, y: T) -> T { x ?? y }", "first(prices), 0", False),
        ("Int", "(x: T) -> T { x }", "n", False),
        ("Config", "(x: T) { _other(1) }", "config", False),
        ("Config", "(x: T, y: T) { [x, y] }", 'config, Config { name: "b" }', False),
    ],
)
def test_a_warning_means_that_the_typed_helper_has_another_result(
    declared, helper, arguments, differs
):
    generic = PROGRAM % (f"<T>{helper}", arguments)
    typed = PROGRAM % (re.sub(r"\bT\b", declared, helper), arguments)
    results = {running(text).call("A", "run", []) for text in (generic, typed)}
    assert (len(results) == 2) == differs
    codes = {diagnostic.code for diagnostic in check(load_program(generic), Manifest())}
    assert codes == ({"A467"} if differs else set())
