"""The parser's shortcuts change neither the trees nor the errors of plain parsimonious."""

import random
from cProfile import Profile
from functools import cache
from unittest.mock import patch

import pytest
from parsimonious.grammar import Grammar

from somac.frontend.ast_walk import walk
from somac.frontend.parser import packrat, raised_recursion_limit
from somac.frontend.parser.ast_builder import AstBuilder, InvalidSyntax
from somac.frontend.parser.grammar import fast_text
from somac.frontend.parser.parse_tree import ParseTree, RuleMismatch
from somac.frontend.source import Source
from somac.frontend.syntax.lexer import scan
from tests.compiler.formatter.grammar_programs import program
from tests.support.paths import ROOT


def meaning(tree: ParseTree) -> object:
    """Return the AST nodes built from a parse tree, with their spans."""
    try:
        node = AstBuilder(Source("app.cell", tree.source), tree.source).build(tree)
    except InvalidSyntax as rejected:
        return rejected.problem
    return node, [(type(below), below.span.start, below.span.end) for below in walk(node)]


@cache
def plain_grammar() -> Grammar:
    """Return the grammar as parsimonious builds it, and with each transition parsed by itself."""
    assert " plain_transitions / " in fast_text()
    return Grammar(fast_text().replace(" plain_transitions / ", " "))


def outcome(rule: str, text: str, start: int) -> tuple[object, int | None]:
    """Return the meaning of an item and its end, or the failure and None."""
    try:
        tree = packrat.match(rule, text, start)
    except RuleMismatch as mismatch:
        return (mismatch.rule, mismatch.position), None
    return meaning(tree), tree.end


def assert_one_tree(text: str) -> int:
    """Assert that both grammars agree on each item up to an error. Return how many they parsed."""
    scanned = scan(text)
    if scanned.problems:
        return 0
    index = parsed = 0
    while index < len(scanned.tokens):
        rule = "use" if scanned.word(index) == "use" else "item"
        start = scanned.tokens[index].start
        with patch.object(packrat, "_rules", plain_grammar):
            expected, end = outcome(rule, scanned.clean, start)
        assert outcome(rule, scanned.clean, start) == (expected, end)
        if end is None:
            break
        parsed += 1
        index = scanned.token_at(end)
    return parsed


@pytest.mark.slow
def test_every_language_construct() -> None:
    text = (ROOT / "tests/compiler/frontend/corpus/everything.cell").read_text("utf-8")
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
        "cell A [model: gpt-4.1, tools: [a  b]] { }",
        "use std::io\nuse a.b/c\ncell A { }",
        "cell A { on f() { match x { _ -> 1, _a -> 2 } } }",
        "cell A { state s { a -> b  * -> c  c -> d -> e  e [was f]  e -> a { } } }",
        "cell A { state s { a -> b  b -> } }",
        "cell A { state s { a -> b  5 } }",
    ],
)
def test_context_sensitive_tokens(text: str) -> None:
    assert_one_tree(text)


def test_nested_calls_and_blocks_parse_in_linear_time() -> None:
    """A call that starts a statement is parsed twice, which must not compound with nesting."""

    def cost(depth: int) -> int:
        text = "cell A { on f() { " + "g(x => { " * depth + "1" + " })" * depth + " } }"
        with raised_recursion_limit(), Profile() as profile:
            assert packrat.match("item", text).end == len(text)
        return sum(entry.callcount for entry in profile.getstats())

    cost(1)  # loads the grammar
    assert cost(20) < 2.1 * cost(10)
