"""Type-based advice is given only where the types are known."""

import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest


def advised(body: str) -> list[tuple[str, str | None]]:
    program = load_text(
        "cell type User { age: Int, town: String }\n"
        "cell A { memory { on_sale: Map<String, Bool> users: Map<String, User> [ephemeral] }\n"
        f"on f(name: String, n: Int, xs: List<Int>, any: Any) {{\n{body}\n}} }}",
    ).program
    assert program is not None
    return [(d.code, d.fix) for d in check(program, Manifest())]


@pytest.mark.parametrize(
    ("body", "code", "instead"),
    [
        ('"Hello ${name}"', "A343", '"Hello {name}"'),
        ('for x in xs { print("no. " + x) }', "A370", "to_string(x)"),
        ("!on_sale.get(name)", "A440", "on_sale.get(name) == true"),
        ("!n", "A440", "n != 0"),
        ("users.get(name).twon", "A341", "users.get(name).town"),
        ("for u in users.values { print(u.twon) }", "A341", "u.town"),
        ("if n > 0 { push(xs, n) }\nxs", "A372", "xs = push(xs, n)"),
    ],
)
def test_the_diagnostic_suggests_a_fix(body: str, code: str, instead: str) -> None:
    assert advised(body) == [(code, f"write `{instead}`")]


@pytest.mark.parametrize(
    ("body", "instead"),
    [
        ("let half = n // 2\nhalf", "idiv(n, 2)"),
        ("n //= 10", "n = idiv(n, 10)"),
        ("let mean = 12 // len(xs)\nmean", "idiv(12, len(xs))"),
        ("let mid = (n + 1) // 2\nmid", "idiv(n + 1, 2)"),
    ],
)
def test_a_comment_that_reads_as_a_division_is_an_error(body: str, instead: str) -> None:
    assert advised(body) == [("A342", f"write `{instead}`; if it is a comment, write it in words")]


@pytest.mark.parametrize(
    "body",
    [
        "n // the count",
        "let port = 80 // 443\nport",
        "pow(n, 2) // 9",
        "name // 3",
        '"costs ${n}"',
        '"no. " + any',
        'let v = 1\nv = "one"\n"no. " + v',
        "push(xs, n)",
        "if n > 0 { push(xs, n) } else { xs }",
        "for line in name { print(line) }\nfor entry in ({ a: 1 }) { print(entry.key) }",
    ],
)
def test_plausible_code_gets_no_warning(body: str) -> None:
    assert advised(body) == []


def test_a_negated_record_is_told_how_to_test_for_absence() -> None:
    found = advised("let u = users.get(name)\n!u")
    assert found == [("A342", "write `u == ()`"), ("A440", "write `u != ()`")]
