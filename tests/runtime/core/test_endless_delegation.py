"""Infinite delegation ends in a stack overflow error with a message of bounded size."""

import sys

import pytest

from somart import App, SomaError
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.base.limits import DELEGATE_PREFIXES
from tests.support.programs import compile_text

TEXT = """
cell Main {
    on again(n: Int) { return delegate("Main", "again", n + 1) }
    on down(n: Int) { if n == 0 { return 1 / n } return delegate("Main", "down", n - 1) }
}
"""
PREFIX = "delegate error: "


@pytest.fixture
def app() -> App:
    spec = compile_text(TEXT, path="main.cell")
    return App(spec, StandaloneEngine(None))


def test_the_message_is_bounded(app: App) -> None:
    before = sys.getrecursionlimit()
    sys.setrecursionlimit(6_000)
    try:
        with pytest.raises(SomaError) as failure:
            app.call("Main", "again", (0,))
    finally:
        sys.setrecursionlimit(before)
    assert failure.value.message.count(PREFIX) == DELEGATE_PREFIXES
    assert failure.value.message.endswith(PREFIX + "stack overflow (recursion depth exceeded)")


@pytest.mark.parametrize("depth", [1, 2, 5])
def test_every_delegation_adds_its_prefix(app: App, depth: int) -> None:
    with pytest.raises(SomaError) as failure:
        app.call("Main", "down", (depth,))
    assert failure.value.message == PREFIX * depth + "division by zero"
