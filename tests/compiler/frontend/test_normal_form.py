"""A loaded program has calls for pipes, and still prints and locates what was written."""

import pytest

from somac.check import check
from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.parser import parse
from somac.frontend.source import Source
from somac.frontend.syntax.printer import expr_text
from somac.load import load_text
from somac.manifest import Manifest

PROGRAM = """cell A {
    on f(xs: List<Int>) { let value = %s
        value }
    on twice(n: Int) { n * 2 }
}"""


def value_in(cell):
    return next(node.value for node in walk(cell) if isinstance(node, n.Let))


def loaded(code):
    return load_text(PROGRAM % code).program


@pytest.mark.parametrize(
    "code",
    [
        "xs |> len",
        "xs |> filter(x => x > 0) |> take(2) |> len()",
        "(xs |> len()) + 1",
        "(xs |> first()).size",
        "1 + 2 |> A.twice()",
        '{ a: 1 } |> without("b")',
        "len(xs |> reverse)",
        "if xs == [] { 1 } else if true { 2 } else { xs |> len }",
    ],
)
def test_a_pipe_becomes_a_call_that_prints_as_written(code):
    value = value_in(loaded(code).cells[0])
    assert not [node for node in walk(value) if isinstance(node, n.Pipe)]
    written = value_in(parse(Source("a.cell", PROGRAM % code)).module)
    assert expr_text(value) == expr_text(written)


def test_a_stage_gets_the_piped_value_first():
    call = value_in(loaded("xs |> take(2)").cells[0])
    assert (call.name, call.args) == ("take", (n.Name("xs"), n.Int(2)))
    assert (call.span.text, call.site.text) == ("xs |> take(2)", "take(2)")


@pytest.mark.parametrize(
    ("code", "code_of_error", "located"),
    [
        ("xs |> reverse() |> scramble() |> len()", "E202", "scramble()"),
        ("xs |> len() |> twice(1) |> abs()", "E203", "twice(1)"),
        ("xs |> reverse() |> twice() |> abs()", "A370", "reverse()"),
        ("1 |> (xs |> take())", "E206", "take()"),
    ],
)
def test_a_diagnostic_points_at_its_stage(code, code_of_error, located):
    diagnostics = check(loaded(code), Manifest())
    assert [item.span.text for item in diagnostics if item.code == code_of_error] == [located]
