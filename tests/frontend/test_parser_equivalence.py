"""The fast matcher builds the same parse trees as parsimonious."""

from __future__ import annotations

import random
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from somac.frontend.ast_walk import walk
from somac.frontend.lexer import scan
from somac.frontend.parser import fast_matcher, packrat
from somac.frontend.parser.ast_builder import AstBuilder, InvalidSyntax
from somac.frontend.parser.parse_tree import ParseTree, RuleMismatch
from somac.frontend.parser.tokens import TokenStream
from somac.frontend.source import Source

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT / "tests" / "formatter"))
from grammar_programs import program  # noqa: E402


def meaning(tree: ParseTree) -> object:
    """Return the AST nodes built from a parse tree, with their spans."""
    try:
        node = AstBuilder(Source("app.cell", tree.source), tree.source).build(tree)
    except InvalidSyntax as rejected:
        return rejected.problem
    return node, [(type(below), below.span.start, below.span.end) for below in walk(node)]


def items(text: str) -> Iterator[tuple[str, TokenStream, int]]:
    """Yield the top-level items that the parser matches: uses, cells and protocols."""
    scanned = scan(text)
    if scanned.problems:
        return
    tokens, index = fast_matcher.token_stream(scanned), 0
    while index < len(scanned.tokens):
        rule = "use" if scanned.word(index) == "use" else "item"
        yield rule, tokens, index
        tree = fast_matcher.match_fast(rule, tokens, index)
        if tree is None:
            return
        index = scanned.token_at(tree.end)


def assert_one_tree(text: str) -> int:
    """Assert that the fast matcher agrees or gives up. Return how many items it parsed."""
    read = 0
    for rule, tokens, index in items(text):
        quick = fast_matcher.match_fast(rule, tokens, index)
        try:
            wanted = packrat.match(rule, tokens.text, tokens.starts[index])
        except RuleMismatch:
            assert quick is None
        else:
            assert quick is not None, "refused"
            assert meaning(quick) == meaning(wanted)
            read += 1
    return read


def test_every_language_construct() -> None:
    text = (ROOT / "tests/frontend/corpus/everything.cell").read_text("utf-8")
    assert assert_one_tree(text) > 10


@pytest.mark.slow
def test_generated_programs() -> None:
    read = sum(assert_one_tree(program(random.Random(f"readers {n}"))) for n in range(120))
    assert read > 60


@pytest.mark.parametrize(
    "text",
    [
        "cell A { on f() { return 7%3 } }",
        "cell A { memory { m: Map [unique(lowercase(a.b)), indexed(lowercase)] } }",
        "cell A { on f() { return 1 .. 2 } }",
        "cell A { on f(a: Int??) { return 1 } }",
        "cell A { on f() { a = = 1 } }",
        "cell A { on in() { return 1 } }",
        "cell A { on f() { let on = on(1)\n return on } }",
        "cell A { on f() { f()\n -1 } }",
        "cell A { on f() { f() - 1 } }",
        "cell A { scale { memory: 8Gi, disk: 1.5Ti } }",
        "cell A { every monday, friday at 02:30, 14:00 { } }",
        "cell agent A [model: gpt-4.1, tools: [a  b]] { }",
        "use std::io\nuse a.b/c\ncell A { }",
        "cell A { on f() { match x { _ -> 1, _a -> 2 } } }",
    ],
)
def test_context_sensitive_tokens(text: str) -> None:
    assert_one_tree(text)


def test_nested_calls_and_blocks_parse_in_linear_time() -> None:
    """A call that starts a statement is parsed twice, which must not compound with nesting."""
    depth = 20
    text = "cell A { on f() { " + "g(x => { " * depth + "1" + " })" * depth + " } }"
    tokens = fast_matcher.token_stream(scan(text))
    assert fast_matcher.match_fast("item", tokens) is not None
    assert len(tokens.memo) == depth
