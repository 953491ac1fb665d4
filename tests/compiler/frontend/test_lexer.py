"""Tokens, numbers, names and lexical errors."""

import pytest

from somac.formatter import format_text
from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.syntax.lexer import CONTEXTUAL_KEYWORDS, RESERVED, SECTION_WORDS, scan
from tests.compiler.frontend.frontend_snippets import (
    body_errors,
    body_of,
    errors_of,
    expr_of,
    module_of,
    token_kinds,
)
from tests.support.module_printer import print_module


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("5s", 5000),
        ("1.5s", 1500),
        ("1min", 60_000),
        ("2h", 7_200_000),
        ("1d", 86_400_000),
        ("1year", 31_557_600_000),
        ("2years", 63_115_200_000),
        ("7ms", 7),
        ("1.001s", 1001),
        ("0.9ms", 0),
        ("1e300years", 2**63 - 1),
        ("1e-300s", 0),
    ],
)
def test_a_duration_is_an_int_of_milliseconds(text: str, value: int) -> None:
    assert expr_of(text) == n.Duration(value, text)


@pytest.mark.parametrize("text", ["2.5", "1e3", "1E-3", "1.5e-7", "1e999"])
def test_floats(text: str) -> None:
    assert expr_of(text) == n.Float(float(text))


def test_integers_have_any_length() -> None:
    assert expr_of("99999999999999999999") == n.Int(99999999999999999999)
    assert expr_of("007") == n.Int(7)


def test_a_minus_before_a_number_is_part_of_it() -> None:
    assert expr_of("-9223372036854775808") == n.Int(-(2**63))
    assert expr_of("- 1.5") == n.Float(-1.5)
    assert expr_of("a - -1") == n.Binary("-", n.Name("a"), n.Int(-1))
    assert expr_of("-a") == n.Unary("-", n.Name("a"))
    assert expr_of("-5s") == n.Unary("-", n.Duration(5000, "5s"))


def test_a_percentage_is_not_divided() -> None:
    assert expr_of("50%") == n.Percent(50.0, "50%")


def test_a_modulo_right_after_a_digit_needs_a_space() -> None:
    assert expr_of("7 % 3") == expr_of("7 %3") == n.Binary("%", n.Int(7), n.Int(3))
    assert expr_of("n%3") == n.Binary("%", n.Name("n"), n.Int(3))
    (message,) = body_errors("let a = 7%3")
    assert message == "expected expression, found number '7%'"


def test_unknown_unit_is_a_separate_token() -> None:
    assert body_of("10 m") == body_of("10m")
    assert body_of("1_000") == (n.ExprStmt(n.Int(1)), n.ExprStmt(n.Name("_000")))


@pytest.mark.parametrize("word", sorted(CONTEXTUAL_KEYWORDS - {"signal", "emit"}))
def test_contextual_keywords_are_names(word: str) -> None:
    assert body_of(f"let {word} = 1 {word} += {word} {word}({word})") == (
        n.Let(word, n.Int(1)),
        n.Assign(word, "+=", n.Name(word)),
        n.ExprStmt(n.Call(word, (n.Name(word),))),
    )
    assert module_of(f"cell A {{ memory {{ {word}: Int }} on {word}({word}: Int) {{ }} }}")


@pytest.mark.parametrize("word", sorted(SECTION_WORDS))
def test_section_keywords_are_valid_names(word: str) -> None:
    body = f"""let {word} = f({word} => -{word})
        {word} += {word} - 1
        for {word} in [{word}] {{ if {word} {{ {word}.{word}({word}) }} }}
        match {word} {{ {word} if {word} -> "{{{word}}}" }}"""
    declared = f"memory {{\n{word}: Int\n}} state {word} {{\n{word} -> {word}\n}}"
    handler = f"on {word}({word}: Int) {{\n{body}\n}}"
    text = f"cell type P {{ {word}: Int }} cell A {{ {declared} {handler} }}"
    module = module_of(text)
    assert isinstance(parsed := module.cells[1].sections[2], n.Handler)
    assert parsed.body.statements[0] == n.Let(
        word, n.Call("f", (n.Lambda(word, n.Unary("-", n.Name(word))),))
    )
    assert len(parsed.body.statements) == 4
    assert module_of(print_module(module)) == module
    formatted = format_text(text).text
    assert formatted is not None
    assert module_of(formatted) == module


@pytest.mark.parametrize("word", sorted(RESERVED))
def test_reserved_words_are_valid_only_as_field_names(word: str) -> None:
    assert body_errors(f"let {word} = 1")[0] == f"expected identifier, found '{word}'"
    assert body_of(f"x.{word}") == (n.ExprStmt(n.Field(n.Name("x"), word)),)
    assert module_of(f"cell type P {{ {word}: Int }} cell A {{ on f() {{ P {{ {word}: 1 }} }} }}")


def test_a_contextual_keyword_is_a_name_in_an_interpolation() -> None:
    def holes(text: str) -> list[bool]:
        found = next(x for x in walk(module_of(text)) if isinstance(x, n.Str))
        return [part.expr is not None for part in found.parts if isinstance(part, n.Hole)]

    assert holes('cell A { on f(x: Map) { "{after} {x.on} {x.in}" } }') == [True] * 3
    assert (
        holes('cell A { on f(x: Map, after: Int) { "{after} {x.on} {x.in}" x.on x.in } }')
        == [True] * 3
    )


def test_comments_nest_and_are_ignored_in_strings() -> None:
    assert body_of('/* a /* b */ c */ "/* no */ // no" // yes') == (
        n.ExprStmt(n.Str("/* no */ // no", ("/* no */ // no",))),
    )


def test_unicode_whitespace_separates_tokens() -> None:
    assert body_of("let\u00a0a\u2003=\u3000 1\r\n") == (n.Let("a", n.Int(1)),)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("cell A { ; }", "unexpected character ';'"),
        ("cell A { é }", "unexpected character 'é'"),
        ("\ufeffcell A { }", "unexpected character '\ufeff'"),
        ("cell A { \0 }", "unexpected character '\\u{0}'"),
        ('cell A { on f() { "abc } }', "unterminated string"),
        ("cell A { /* /* */ }", "unterminated block comment"),
        ("cell A { on f() { 1e+ } }", "invalid number"),
        ("cell ] A { on f() { a & b } }", "unexpected character '&'"),
    ],
)
def test_lexical_errors_come_first(text: str, message: str) -> None:
    assert errors_of(text)[0] == message


def test_operators_are_matched_longest_first() -> None:
    operators = "|> || && ?? == != <= >= += -= *= /= -> => .. + - * / % < > ! ? = . , : ( ) { } [ ]"
    tokens = scan(operators).tokens
    assert [operators[t.start : t.end] for t in tokens] == operators.split()
    assert token_kinds('a..b 1..5 1.5 2% 3s "x"') == [
        *("name", "op", "name", "number", "op", "number"),
        *("number", "percent", "duration", "string"),
    ]
