"""A variable shadows a newer builtin only if it may hold a function."""

import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from tests.support.programs import compile_program


def value(cell):
    """Check a cell and return the result of its `run` handler."""
    program = load_text(f"cell A {{ {cell} }}").program
    assert not [found for found in check(program, Manifest()) if found.code.startswith("E")]
    compiled = compile_program(program)
    with App(compiled, StandaloneEngine(None)) as app:
        return app.call("A", "run")


@pytest.mark.parametrize(
    ("body", "result"),
    [
        ("let first = first([1, 2]) first + first([3])", 4),
        ("let last = [1, 2] |> last() [last, [3, 4] |> last()]", [2, 4]),
        ("let drop = 1 drop([1, 2], drop)", [2]),
        ('let uuid = uuid() uuid == uuid() || sha256("") == ""', False),
        ("let total = 0 for first in [[1], [2]] { total += len(first) } total", 2),
    ],
)
def test_a_plain_variable_does_not_shadow_a_builtin(body, result):
    assert value(f"on run() {{ {body} }}") == result


@pytest.mark.parametrize(
    ("cell", "result"),
    [
        ("on run() { let last = x => x * 2 last(4) }", 8),
        ("on run() { let take = 1 take = x => x * 2 take(4) }", 8),
        ("on f(take: Any) { take(4) } on run() { f(x => x * 2) }", 8),
        ("on f(m: Map) { let first = m.f first(4) } on run() { f({ f: x => x * 2 }) }", 8),
        ("on run() { let n = 0 for last in [x => x * 2] { n = last(4) } n }", 8),
        ("on last(x: Int) { x * 2 } on run() { let last = 1 last(4) }", 8),
    ],
)
def test_a_function_variable_shadows_a_late_builtin(cell, result):
    assert value(cell) == result


def test_a_scalar_parameter_does_not_shadow_a_builtin():
    assert value("on f(last: Int) { last + last([1, 3]) } on run() { f(4) }") == 7
