"""parse(print(tree)) == tree."""

from dataclasses import replace

import pytest
from hypothesis import given, settings

from somac.frontend import nodes as n
from somac.frontend.ast_walk import rewrite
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


def with_escaped_braces(node: n.Node) -> n.Node:
    """Double a string's literal braces. The printer cannot, since stored digests have its text."""
    if not (isinstance(node, n.Str) and any(isinstance(x, str) and "{" in x for x in node.parts)):
        return node
    value = ""
    depth = 0  # `}}` is one brace only if it closes a `{{`
    for part in node.parts:
        if isinstance(part, n.Hole):
            value += f"{{{part.text}}}"
            continue
        for character in part:
            is_doubled = character == "{" or (character == "}" and depth > 0)
            if is_doubled:
                depth += 1 if character == "{" else -1
                value += character
            value += character
    return replace(node, value=value)


@pytest.mark.slow
def test_all_programs_of_the_repository_round_trip() -> None:
    texts = {path.read_text(encoding="utf-8", errors="replace") for path in FILES}
    modules = [parse(Source("app.cell", text)).module for text in sorted(texts)]
    assert sum(module is not None for module in modules) > 500
    for module in filter(None, modules):
        assert module_of(print_module(rewrite(module, with_escaped_braces))) == module


def test_a_parenthesized_expression_may_continue_the_previous_statement() -> None:
    block = n.Block(
        (n.Return(n.Name("a")), n.ExprStmt(n.Bool(False)), n.ExprStmt(n.Pipe(n.Int(1), n.Unit())))
    )
    expr = n.If(n.Int(0), n.Block(()), block, is_operand=True)
    assert expr_of(expr_text(expr)) == expr
