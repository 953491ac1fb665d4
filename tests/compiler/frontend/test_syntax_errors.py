"""Syntax error messages, hints and error recovery."""

import pytest

from tests.compiler.frontend.frontend_snippets import errors_of, parse_text

STATEMENT = "statement (let, return, if, match, emit, require, or expression)"
SECTION = "face, memory, interior, on, rule, state, every, or scale"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("foo", "expected 'cell', found 'foo'"),
        ("5", "expected 'cell', found number '5'"),
        ('"a"', "expected 'cell', found string \"a\""),
        ("cell", "expected identifier, found end of file"),
        ("cell A", "expected '{', found end of file"),
        ("cell A {", "expected '}', found end of file"),
        ("cell A { on f() {", "expected '}', found end of file"),
        ("cell A { on f() { print(1 } }", "expected ')', found '}'"),
        ("cell A { foo }", f"expected {SECTION}, found 'foo'"),
        ("cell A { on f() { + } }", f"expected {STATEMENT}, found '+'"),
        ("cell A { on f() { let = 1 } }", "expected identifier, found '='"),
        ("cell A { on f() { let x 1 } }", "expected '=', found number '1'"),
        ("cell A { on f() { let x = } }", "expected expression, found '}'"),
        ("cell A { on f() { a && return b } }", "expected expression, found 'return'"),
        ("cell A { on f() { let match = 1 } }", "expected identifier, found 'match'"),
        ("cell A { on f() { a = 2 => 1 } }", f"expected {STATEMENT}, found '=>'"),
        ("cell A { on f() { if a b } }", "expected '{', found 'b'"),
        ("cell A { on f() { state let } }", "expected identifier, found '}'"),
        ("cell A { on f(a) { } }", "expected ':', found ')'"),
        ("cell A { on f(a: 5) { } }", "expected type name, found number '5'"),
        ("cell A { on f( { } }", "expected ')', found '{'"),
        ("cell A { on state { } }", "expected '(', found '{'"),
        ("cell A { memory { a } }", "expected ':', found '}'"),
        ("cell A { memory { a: Int [x(])] } }", "expected ')', found ']'"),
        ("cell A { scale { size: 1 } }", "expected replicas, shard, consistency, tolerance, cpu, "
         "memory, or disk, found 'size'"),
        ("cell A { scale { consistency: weak } }", "expected strong, causal, or eventual, found "
         "'weak'"),
        ("cell A { scale { replicas: many } }", "expected integer, found 'many'"),
        ("cell A { face { on } }", "expected promise, signal, or await, found 'on'"),
        ("cell A { state m { a -> b { x } } }", "expected 'guard', 'effect', or '}', found 'x'"),
        ("cell type A { variants { b } }", "expected PascalCase variant name, found 'b'"),
        ("cell A { every x { } }", "expected interval (e.g., 30s, 5min, 1h), found 'x'"),
        ("cell A { after x { } }", "expected delay (e.g., 5s, 1min, 500ms), found 'x'"),
        ("cell A { state { a -> } }", "expected name, found '}'"),
    ],
)  # fmt: skip
def test_first_error_message(text: str, message: str) -> None:
    assert errors_of(text)[0] == message


def test_contextual_keywords_are_shown_as_words() -> None:
    assert errors_of("state") == ["expected 'cell', found State"]


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("cell A { memroy { } }", "did you mean 'memory'?"),
        ("cell A { on f(day: Date = today()) { } }", "a default is a literal or a capitalized "
         'constant: `since: Date = "2028-01-31"`'),
        ("cell A { memory { a: Map<Int, B> [references((x, y) -> b)] } }", "a foreign key has one "
         "field: for several, write an `[enforced]` rule with `has`"),
        ("cel A { }", "did you mean 'cell'?"),
        *((f"cell A {{ on f() -> {result} {{ }} }}", "only the key of a Map slot can have a tuple "
           "type: declare a record, or write `List`") for result in ("(A, B)", "List<(A, B)>")),
        ("let hits = 0", "there are no global variables: declare a `const`, or a slot in a cell's "
         "`memory`"),
        ("cell type A extends B { }", "a type includes another's fields: "
         "`cell type Admin { ...User, level: Int }`"),
        ("cell A { on f() { let if = 1 } }", "`if` is a keyword and cannot be a name"),
        ("cell A { on f() { a < b < c } }", "comparisons cannot be chained: use `&&`"),
        ("cell A {\n on f() {\n 1 }", "the `{` in line 1 is not closed"),
        ("cell A { on f() { print(7%3) } }", "a `%` directly after a number is a percentage: "
         "write `7 % 3`"),
        ("cell A { on f() { a; } }", "statements need no semicolon"),
        ("cell A { on f() { each x in xs { } } }", "`each` needs a batch size (items per "
         "transaction): `each 1000 row in rows`"),
    ],
)  # fmt: skip
def test_hints(text: str, hint: str) -> None:
    assert parse_text(text).diagnostics[0].hint == hint


MANY = """cell A {
  memory { a: Map<String, Int> [persistent }
  on f(a: Int) {
    let match = 5
    let x =
    foo(1, 2
  }
  on g(a) { return 1 }
  onn h() { 1 }
}
cel B { }
cell C { on k() { a < b < c } on l() { let = 3 } }
cell D { on ok() { 1 } }
"""


def test_each_error_gets_its_own_diagnostic() -> None:
    parsed = parse_text(MANY)
    assert parsed.module is None
    places = [(d.span.line, d.message.split(",")[0]) for d in parsed.diagnostics if d.span]
    assert places == [
        (2, "expected ']'"),
        (4, "expected identifier"),
        (7, "expected ')'"),
        (8, "expected ':'"),
        (9, "expected face"),
        (11, "expected 'cell'"),
        (12, "expected statement (let"),
    ]


def test_lexical_errors_do_not_hide_syntax_errors_elsewhere() -> None:
    found = errors_of("cell A {\n on f() {\n let a = 1;\n let = 2\n }\n}")
    assert found == ["unexpected character ';'", "expected identifier, found '='"]


def test_missing_brace_does_not_affect_the_next_cell() -> None:
    found = parse_text(
        "cell A { on f() { 1 \n}\ncell B { on f() { 2 } }\ncell C { on f() { let } }"
    )
    assert [d.span.line for d in found.diagnostics if d.span] == [3, 4]


def test_at_most_twenty_diagnostics() -> None:
    bad = "\n".join(f"cell A{i} {{ on f() {{ let = {i} }} }}" for i in range(50))
    assert len(parse_text(bad).diagnostics) == 20
    assert len(parse_text("cell A { " + "€" * 50).diagnostics) == 20


@pytest.mark.parametrize("value", ["/ab/ + 1", "1 + /a b/", "g(x, /a/)"])
def test_patterns_between_slashes(value: str) -> None:
    """These are not arguments of a known function, so no foreign-syntax suggestion applies."""
    found = parse_text(f"cell A {{ on f() {{ let a = {value} }} }}")
    assert "found '/'" in found.diagnostics[0].message
