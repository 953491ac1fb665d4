"""parse(print(tree)) == tree."""

from __future__ import annotations

import pytest
from hypothesis import given, settings

from somac.frontend import nodes as n
from somac.frontend.parser import parse
from somac.frontend.source import Source
from somac.frontend.syntax.printer import expr_text
from tests.compiler.frontend.frontend_snippets import expr_of, module_of
from tests.compiler.frontend.frontend_trees import bodies, expressions
from tests.support.module_printer import print_module
from tests.support.paths import ROOT

FILES = sorted(
    path
    for folder in ("examples", "tests", "docs", "bench")
    for path in (ROOT / folder).rglob("*.cell")
)


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(expressions)
def test_expressions_round_trip(expr: n.Expr) -> None:
    assert expr_of(expr_text(expr)) == expr


@pytest.mark.slow
@settings(max_examples=100, deadline=None)
@given(bodies)
def test_bodies_round_trip(body: n.Block) -> None:
    handler = n.Handler("f", (), (), body)
    module = n.Module((), (n.Cell("cell", "A", (handler,)),))
    text = print_module(module)
    assert module_of(text) == module
    assert print_module(module_of(text)) == text


@pytest.mark.slow
def test_all_programs_of_the_repository_round_trip() -> None:
    texts = {path.read_text(encoding="utf-8", errors="replace") for path in FILES}
    modules = [parse(Source("app.cell", text)).module for text in sorted(texts)]
    assert sum(module is not None for module in modules) > 500
    for module in filter(None, modules):
        assert module_of(print_module(module)) == module


def test_a_parenthesized_expression_may_continue_the_previous_statement() -> None:
    block = n.Block(
        (n.Return(n.Name("a")), n.ExprStmt(n.Bool(False)), n.ExprStmt(n.Pipe(n.Int(1), n.Unit())))
    )
    expr = n.If(n.Int(0), n.Block(()), block, is_operand=True)
    assert expr_of(expr_text(expr)) == expr
