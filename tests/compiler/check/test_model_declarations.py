"""Constraints, wire names, shared variant names and derived records."""

import pytest

from somac.check import check
from somac.frontend.syntax.printer import params_text
from somac.load import load_text
from somac.manifest import Manifest

ENUMS = "cell type A { variants { On, Off } } cell type B { variants { On, Lit } }"


def messages(text):
    loaded = load_text(text)
    found = check(loaded.program, Manifest()) if loaded.program else loaded.diagnostics
    return [one.message for one in found]


@pytest.mark.parametrize(
    ("declarations", "message"),
    [
        ("cell type R { a: Int [min(1)] }", "unknown constraint 'min'"),
        ("cell type R { a: Int [email] }", "`email` does not apply to Int"),
        ("cell type R { a: String [max_length(-1)] }", "invalid argument"),
        ("cell type R { a: String [pattern(NONE)] }", "invalid argument"),
        ('cell type R { a: String [pattern("(?=a)")] }', "invalid pattern"),
        ("cell type R { a: Int [gt(1), le(1)] }", "no value satisfies"),
        ("cell type R { a: Int [ge(1)] = 0 } cell type S { ...R }", "expected Int >= 1, got 0"),
        ('cell type R { a: Date = "2028-13-01" }', "invalid default for 'a'"),
        ("cell C { on f(n: Int [ge(1)] = 0) { n } }", "invalid default for 'n'"),
        ("cell type R { ...S } cell type S { ...R }", "recursive"),
        ("cell type T<X> { a: T<List<X>>? } cell type R { t: T<Int> }", "recursive"),
        ("cell type R { ...Int }", "'Int' is not a record type"),
        ("cell type R { a: Int } cell type S { ...Patch<R> }", "cannot be shared"),
        (
            "cell type R { a: Int } cell type S { ...R } cell type T { ...Int }"
            " cell C { memory { s: Map<Int, S> [references(a -> s)] } }",
            "not a record type",
        ),
        ("cell type R { a: Int } cell type S { a: Bool } cell type U { ...R, ...S }", "twice"),
        (ENUMS + " cell C { on f() { On } }", "'On' is ambiguous"),
        (ENUMS + " cell C { on f() { A.Lit } }", "'A' has no variant 'Lit'"),
        (ENUMS + " cell type R { a: A = Lit }", "invalid default for 'a'"),
        (ENUMS + " cell C { on f(a: A = B.On) { a } }", "invalid default for 'a'"),
    ],
)
def test_an_invalid_declaration_is_reported_once(declarations, message):
    (found,) = messages(declarations + " cell M { }")
    assert message in found


@pytest.mark.parametrize(
    "text",
    [
        ENUMS + " cell C { on f(a: A = On) { match a { On -> B.On  Off -> Lit } } }",
        "cell C { on f(due: Date) -> Date { add_months(due, 1) + 2d } }",
    ],
)
def test_a_correct_program_gets_no_message(text):
    assert messages(text) == []


def test_derived_records_are_expanded():
    text = """
        cell type Base { a: Int = 1, b: String }
        cell type Own { ...Base, b: Bool }
        cell type Tree<T> { value: T?, children: List<Tree<T>> }
        cell C { on f(tree: Tree<Own>, change: Patch<Own>) { } }"""
    records = load_text(text).program.records
    assert {name: (params_text(one.fields), one.partial) for name, one in records.items()} == {
        "Base": ("a: Int = 1, b: String", False),
        "Own": ("a: Int = 1, b: Bool", False),
        "TreeOfOwn": ("value: Own?, children: List<TreeOfOwn>", False),
        "PatchOfOwn": ("a: Int, b: Bool", True),
    }


def test_an_unknown_constraint_of_a_decimal_says_how_to_limit_its_places():
    text = "cell type R { a: Decimal [decimal_places(2)] } cell M { }"
    [diagnostic] = check(load_text(text).program, Manifest())
    assert "places" in diagnostic.fix
