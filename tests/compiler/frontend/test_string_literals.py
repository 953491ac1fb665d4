"""Escapes, triple-quoted strings and interpolation."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.frontend import nodes as n
from somac.frontend.syntax.printer import quoted
from tests.compiler.frontend.frontend_snippets import expr_of


def string(text: str) -> n.Str:
    literal = expr_of(text)
    assert isinstance(literal, n.Str)
    return literal


def holes(text: str) -> list[n.Hole]:
    return [p for p in string(text).parts if isinstance(p, n.Hole)]


@pytest.mark.parametrize(
    ("source", "value"),
    [
        (r'"a\nb\tc\\d\"e"', 'a\nb\tc\\d"e'),
        (r'"\\d \r \u0041"', "\\d \r A"),
        ('"a\nb"', "a\nb"),
        ('""', ""),
        (r'"\\n"', r"\n"),
        ('"""a\\n"b" """', 'a\\n"b" '),
        ('"""\n    a\n      b\n\n    c\n    """', "a\n  b\n\nc"),
        ('"""\n\n  a"""', "\na"),
        ('"""a\n  b"""', "a\n  b"),
        ('"""\n    a\n  \n    b"""', "a\n  \nb"),
        ('"""\r\n  a\r\n  b\r\n"""', "a\r\nb"),
        ('""""""', ""),
    ],
)
def test_the_value_of_a_literal(source: str, value: str) -> None:
    assert string(source).value == value


@pytest.mark.parametrize("text", ["{}", ".x { color: red; }", "{ go(); }", "}{"])
def test_non_interpolations_stay_literal(text: str) -> None:
    assert string(quoted(text)).parts == (text,)


@pytest.mark.parametrize(
    ("hole", "expr"),
    [
        ("n", n.Name("n")),
        (" n ", n.Name("n")),
        ("m.a.b", n.Field(n.Field(n.Name("m"), "a"), "b")),
        ("true", n.Bool(True)),
        ("3", n.Int(3)),
        ("x*1.5", n.Binary("*", n.Name("x"), n.Float(1.5))),
        ("({ k: n })", n.MapLit((n.Str("k", ("k",)), n.Name("n")))),
        ("-x", n.Unary("-", n.Name("x"))),
        ("A", n.Name("A")),
    ],
)
def test_an_interpolation_is_a_full_expression(hole: str, expr: n.Expr) -> None:
    assert holes(quoted("{" + hole + "}")) == [n.Hole(hole, expr)]


@pytest.mark.parametrize(
    ("hole", "error"),
    [
        ("1 +", "expected expression, found '}'"),
        ("if", "expected expression, found '}'"),
        ("a b", "expected '}', found 'b'"),
        ("a:b", "expected '}', found ':'"),
        ("a let c = 2", "expected '}', found 'let'"),
        ("#", "unexpected character '#'"),
        ("let a = 1", "expected expression, found 'let'"),
        ("(" * 200 + ")" * 200, "nested too deeply: more than 120 open brackets"),
    ],
)
def test_an_unparsable_interpolation_has_a_reason(hole: str, error: str) -> None:
    (found,) = holes(quoted("{" + hole + "}"))
    assert (found.text, found.expr, found.error) == (hole, None, error)


def test_interpolation_spans_are_relative_to_the_file() -> None:
    text = r'cell A { on f() { "\n\"{ab + c.d}" } }'
    from tests.compiler.frontend.frontend_snippets import module_of

    handler = module_of(text).cells[0].sections[0]
    assert isinstance(handler, n.Handler)
    (stmt,) = handler.body.statements
    assert isinstance(stmt, n.ExprStmt)
    assert isinstance(stmt.value, n.Str)
    hole = stmt.value.parts[1]
    assert isinstance(hole, n.Hole)
    assert isinstance(hole.expr, n.Binary)
    assert text[hole.span.start : hole.span.end] == "{ab + c.d}"
    assert text[hole.expr.span.start : hole.expr.span.end] == "ab + c.d"
    assert text[hole.expr.right.span.start : hole.expr.right.span.end] == "c.d"


@settings(max_examples=60, deadline=None)
@given(st.text(st.sampled_from('ab {:;"\\\n\t.(+漢'), max_size=30))
def test_quoted_strings_round_trip(text: str) -> None:
    literal = string(quoted(text.replace("{", "{{")))
    assert "".join(literal.parts) == text
    assert all(
        isinstance(a, n.Hole) or isinstance(b, n.Hole)
        for a, b in zip(literal.parts, literal.parts[1:], strict=False)
    )
