"""Expiry must not break a rule, nor the merging of replicas an invariant."""

import pytest

from somac.formatter import format_text
from tests.compiler.access.check_errors import codes_of, errors_of

INVOICES = """cell type Invoice { cents: Int, is_draft: Bool }
cell A {
    memory { invoices: Map<String, Invoice> %s  log: Map<String, Int> }
    on _is_kept(row: Invoice?) -> Bool { row != () }
    rule "r" %s for (id, old -> new) in invoices %s
}"""


@pytest.mark.parametrize("removal", ["[ttl(30d)]", "[capacity(9), evict(lru)]"])
@pytest.mark.parametrize(
    "condition",
    [
        "{ new != () }",
        "where old != () { _is_kept(new) }",
        "where new == () { false }",
        "where old != () && new == () { old.is_draft }",
        "where new == () { log.has(id) }",
        "{ (new?.cents ?? 0) >= (old?.cents ?? 0) }",
    ],
)
def test_expiry_must_not_remove_rows_that_a_rule_keeps(removal, condition):
    (error,) = errors_of(INVOICES % (removal, "", condition))
    assert (error.code, error.edits) == ("E616", ())
    assert codes_of(INVOICES % ("", "", condition)) == []
    for marks in ("[except_expiry]", "[enforced, except_expiry]", "[unchecked]"):
        assert codes_of(INVOICES % (removal, marks, condition)) == []


@pytest.mark.parametrize(
    "condition",
    [
        "where old != () && new != () { new.cents >= old.cents }",
        "where old == () && new != () { new.is_draft }",
        "{ new == () || old == () || new.cents == old.cents }",
        "{ (new?.cents ?? 0) >= 0 }",
        "{ new?.is_draft != false || old?.is_draft == true }",
        "{ len(id) < 9 }",
    ],
)
def test_a_rule_that_allows_any_deletion_survives_expiry(condition):
    assert codes_of(INVOICES % ("[ttl(30d)]", "", condition)) == []


STOCK = """cell A {
    memory { stock: Map<String, Int>  caps: Map<String, Int>  invariant %s }
    scale { replicas: 3, consistency: %s }
    on change(item: String, n: Int) { stock.set(item, %s) }
}"""
POSITIVE, OLD = "(stock[_key] ?? 0) >= 0", "(stock[item] ?? 0)"


@pytest.mark.parametrize("level", ["eventual", "causal"])
@pytest.mark.parametrize(
    ("invariant", "value"),
    [
        ("stock.len <= 9", "n"),
        ("_slot_len <= 9", "n"),
        ("sum(stock.values) <= 9", "n"),
        ("(stock[_key] ?? 0) <= (caps[_key] ?? 0)", "n"),
        ('(stock["a"] ?? 0) <= (stock["b"] ?? 0)', "n"),
        (POSITIVE, f"{OLD} - n"),
        (POSITIVE, f"{OLD} + n"),
        ("(stock[_key] ?? 0) <= 9", f"{OLD} + 1"),
        ("stock.values |> all(units => units >= 0)", f"{OLD} - 1"),
    ],
)
def test_replicas_must_not_break_an_invariant(level, invariant, value):
    (error,) = errors_of(STOCK % (invariant, level, value))
    assert (error.code, error.edits) == ("E617", ())
    assert codes_of(STOCK % (invariant, "strong", value)) == []
    assert codes_of(STOCK % (f"[local] {invariant}", level, value)) == []


@pytest.mark.parametrize(
    ("invariant", "value"),
    [
        (POSITIVE, "n"),
        (POSITIVE, f"{OLD} + 1"),
        (f"{POSITIVE} && (caps[_key] ?? 0) >= 0", "n"),
        ("stock.values |> all(units => units >= 0)", "n"),
        ('_key != "root"', f"{OLD} - n"),
        ('!stock.has("root")', f"{OLD} - n"),
    ],
)
def test_an_invariant_that_the_last_write_keeps_is_accepted(invariant, value):
    assert codes_of(STOCK % (invariant, "eventual", value)) == []


@pytest.mark.parametrize("condition", ["stock.len <= 9", POSITIVE, "!stock.has(_key)"])
def test_the_mark_of_an_invariant_is_formatted(condition):
    text = "cell A {\n    memory {\n        stock: Map<String, Int>\n        %s\n    }\n}\n"
    written = text % f"invariant [local] {condition}"
    assert format_text(written.replace(" [local] ", "  [ local ]  ")).text == written
