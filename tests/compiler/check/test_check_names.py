"""Name errors are reported only for code that is certain to fail."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.check import check
from somac.frontend.catalogue.builtins import BUILTINS
from somac.load import load_text
from somac.manifest import Manifest


def codes(text: str) -> list[str]:
    loaded = load_text(text)
    assert loaded.program is not None, loaded.diagnostics
    return [d.code for d in check(loaded.program, Manifest())]


def body(text: str, more: str = "") -> list[str]:
    memory = "memory { jobs: Map<String, Int> [persistent] }"
    machine = "state job { initial: Open Open -> Solved }"
    return codes(f"cell A {{ {memory} {machine} on f(p: Int) {{ {text} }} {more} }}")


@pytest.mark.parametrize(
    "text",
    [
        "let x = 1 x + p",
        "if p > 1 { y = 2 } y",
        "for v in [1] { print(v) }",
        "[1] |> map(x => x + p) |> len",
        "match p { 1 -> 2 other -> other }",
        "match {} { {a: q, b} -> q + b _ -> 0 }",
        'match "ab" { "a" + rest -> rest _ -> "" }',
        "let g = x => x + 1 g(2)",
        "let xs = [] xs = append(xs, 1) xs",
        "ys = append(ys, 1) ys",
        "jobs.len + jobs.len()",
        'jobs.set("a", 1) jobs.keys |> len',
        "let jobs = {} jobs.title",
        "transition(p, Solved)",
        'require p else "Oops"',
        "other(p)",
        "p |> other",
        "p |> other()",
        'delegate("A", "other", p)',
        "emit nobody(1, 2, 3)",
    ],
)
def test_code_that_may_succeed_is_not_an_error(text: str) -> None:
    assert [c for c in body(text, "on other(x: Int) { x }") if c[0] == "E"] == []


def test_names_are_checked_inside_try() -> None:
    assert body("try { nothing(zz) }", "") == ["E202", "E201"]


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("zz", "E201"),
        ("zz += 1", "E201"),
        ('require anything else "Oops"', "E201"),
        ("Zz", "E201"),
        ("jobs", "E201"),
        ("let g = jobs  g", "E201"),
        ('"{zz}"', "E208"),
        ("if true { zz }", "E201"),
        ("[1] |> map(x => zz)", "E201"),
        ("missing(1)", "E202"),
        ("p |> missing", "E202"),
        ("sin(1.0)", "E202"),
        ("len()", "E203"),
        ("append(p, 1)", "E202"),
        ("other()", "E203"),
        ("p |> other(1)", "E203"),
        ("jobs.get()", "E203"),
        ("jobs.set(1)", "E203"),
        ("jobs.clear()", "E204"),
        ("jobs.title", "E204"),
        ("p |> (x => x)", "E206"),
        ('delegate("B", "f", 1)', "E207"),
        ("break", "E210"),
    ],
)
def test_code_that_must_fail_is_an_error(text: str, code: str) -> None:
    assert body(text, "on other(x: Int) { x }") == [code]


def test_handlers_of_other_cells_and_of_interiors_are_known() -> None:
    text = (
        "cell A { on f() { [g(1), h()] } interior { cell C { face { signal h() } on h() { 1 } } } }"
        " cell B { on g(x: Int) { x } }"
    )
    assert codes(text) == []


def test_local_handler_takes_precedence() -> None:
    text = "cell A { on g() { 1 } } cell B { on g(x: Int) { x } on f() { g(1) } }"
    assert codes(text) == []


def test_assertions_of_test_cells_are_checked() -> None:
    text = 'cell A { on f() { 1 } } cell test T { test "t" { assert zz == missing() } }'
    assert codes(text) == ["E201", "E202"]


@pytest.mark.parametrize("name", sorted(n for n, b in BUILTINS.items() if not b.lambda_only))
def test_builtins_are_known(name: str) -> None:
    info = BUILTINS[name]
    least = 2 if info.pairs == 0 else max(info.min_args, 1)
    needs = ["E405"] if name == "issue_token" else []  # a section in soma.toml
    given = {"markup": '"p"', "new_form": "Note"}.get(name, "p")  # only a literal; only a type
    args = ", ".join([given] * min(least, least if info.max_args is None else info.max_args))
    note = "} cell type Note { title: String" if name == "new_form" else ""
    assert [c for c in body(f"{name}({args})", note) if c[0] == "E"] == needs


@pytest.mark.slow
@given(st.text("abcdefgh(){}[]\"'.|>=+-*/<!?:, \n0123456789ifletmachornw_", max_size=60))
@settings(max_examples=60, deadline=None)
def test_checking_never_raises(text: str) -> None:
    loaded = load_text(f"cell A {{ memory {{ jobs: List }} on f(p: Int) {{ {text} }} }}")
    if loaded.program is not None:
        assert isinstance(check(loaded.program, Manifest()), tuple)
