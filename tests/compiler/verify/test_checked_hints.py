"""A hint shows a state only if its call breaks the rule on the runtime, and otherwise the cause."""

import re

import pytest

from somac.explore import SearchBudget
from somac.load import load_text
from somac.manifest import Manifest
from somac.reports.verdicts import with_verdicts
from somac.verify.results.report import VerifyReport

pytestmark = pytest.mark.slow

PROGRAM = """cell type Kind { variants { Plain, Gift } }
cell type Line { id: Int, cart: String, kind: Kind, due: Date, price: Decimal, count: Int }
cell Shop {
    memory {
        lines: Map<Int, Line> [persistent]
        totals: Map<String, Int> [persistent]
        tiers: Map<(String, Int), Int> [persistent]
    }
    on tier(cart: String, x: Int [ge(0), le(900)]) { tiers.set((cart, 1), floor(sqrt(x))) }
    on add(cart: String, kind: Kind, due: Date, x: Int [ge(0), le(900)]) {
        let id = next_id()
        lines.set(id, { id, cart, kind, due, price: decimal(1), count: floor(sqrt(x)) })
    }
    %s
}"""
POSITIVE = 'rule "r" for total in totals { total >= 0 }\n'
COPY = 'on copy(id: Int) { let l = lines[id] ?? fail(404, "no")\n%s }'

# The code of a true rule without a proof, and a pattern for its hint.
CONFIRMED = {
    "record": (
        POSITIVE + COPY % "totals.set(l.cart, l.count)",
        r"`copy\(\d\)` at app.cell:16 breaks it from a state where .*lines.get\(\d\).count = -\d;",
    ),
    "variant": (
        POSITIVE + COPY % "if l.kind == Gift { totals.set(l.cart, l.count) }",
        r'lines.get\(\d\).kind = "Gift"',
    ),
    "guard": (
        POSITIVE + 'on copy(id: Int) { let l = lines[id] ?? fail(404, "no")\n'
        'require l.count < 0 else 409 "no"  totals.set("a", -1) }',
        r"lines.get\(\d\).count = -\d;",
    ),
    "tuple key": (
        POSITIVE + "on copy(cart: String) { totals.set(cart, tiers[(cart, 1)] ?? 0) }",
        r'tiers.get\(\("id1", 1\)\) = -\d;',
    ),
    "loop": (
        POSITIVE + "on copy() { for l in lines.values { totals.set(l.cart, l.count) } }",
        r"`copy\(\)` .* lines.get\(\d\).count = -\d;",
    ),
    "sum": (
        POSITIVE + 'on copy() { totals.set("all", lines.values |> sum_by("count")) }',
        r"where lines.get\(\d\).count = -\d;",
    ),
    "List argument": (
        POSITIVE
        + 'on copy(ids: List<Int>) { for id in ids { totals.set("a", lines[id]?.count ?? 0) } }',
        r"`copy\(\[\d\]\)` .* lines.get\(\d\).count = -\d;",
    ),
    "large number": (
        'rule "r" for total in totals { total < 7001 }\n' + COPY % "totals.set(l.cart, l.count)",
        r"`copy\(\d\)` .*count = 7001;",
    ),
    "job": (
        POSITIVE + COPY % "totals.set(l.cart, l.count)" + " on go(id: Int) { later copy(id) }",
        r"`copy\(\d\)` at app.cell:16 breaks it",
    ),
    "enforced rule": (
        POSITIVE.replace(" for", " [enforced] for") + 'on put(x: Int) { totals.set("a", x) }',
        r"`put\(-\d\)` at app.cell:15 breaks it .*; a node rejects that call",
    ),
}
OF_THE_MODEL = {
    "product": (
        POSITIVE + 'on put(x: Int, y: Int) {\n totals.set("a", x * x - 2 * (x * y) + y * y) }',
        r"a product of two variables \(app.cell:16\)",
    ),
    "function": (
        POSITIVE + 'on put(s: String) {\n totals.set("a", len(s + s) - len(s)) }',
        r"the result of `len` \(app.cell:16\)",
    ),
    "loop": (
        POSITIVE + "on put(xs: List<Int>) { let a = 0  let b = 0\n"
        'for x in xs { a = a + 2 * x  b = b + x  tiers.set(("a", 2), a - 2 * b) }\n'
        'for x in xs { totals.set("a", tiers[("a", 2)] ?? 0) } }',
        r"no invariant for this loop \(app.cell:1[67]\)",
    ),
    "another rule": (
        POSITIVE
        + 'rule "counts" for l in lines { l.count >= 0 }\n'
        + COPY % "totals.set(l.cart, l.count)",
        r'it would follow from "counts", which is not proved \(app.cell:15\)',
    ),
}


def remarks_on(code):
    program = load_text(PROGRAM % code, "app.cell", edition="2028").program
    report = with_verdicts(VerifyReport(), program, Manifest(), SearchBudget(0.1))
    return next(dict(finding.remarks) for finding in report.findings if finding.prop == "r")


@pytest.mark.parametrize("name", CONFIRMED)
def test_a_confirmed_state_is_shown_with_small_values(name):
    code, pattern = CONFIRMED[name]
    hint = remarks_on(code)["hint"]
    assert re.search(pattern, hint), hint
    assert ".due" not in hint
    assert ".price" not in hint


@pytest.mark.parametrize("name", OF_THE_MODEL)
def test_without_such_a_state_the_cause_is_named(name):
    code, pattern = OF_THE_MODEL[name]
    hint = remarks_on(code)["hint"]
    assert re.search(pattern, hint), hint
    assert "from a state" not in hint


def test_no_rule_is_advised_that_is_not_proved_to_suffice():
    remarks = remarks_on(CONFIRMED["record"][0])
    assert "add a rule" not in remarks["hint"]
    assert remarks["add"].endswith("[enforced] for row in lines { row.count >= 0 }")
    assert "add" not in remarks_on(OF_THE_MODEL["product"][0])


def test_a_rule_that_holds_only_at_commit_is_no_premise_inside_a_loop():
    code = POSITIVE + (
        'rule "tiers" [enforced] for x in tiers { x >= 0 }\n'
        'on put(xs: List<Int>) { for x in xs { totals.set("a", tiers[("a", 1)] ?? 0)\n'
        'tiers.set(("a", 1), if x == 7919 * 4001 { -1 } else { 0 }) } }'
    )
    assert "would follow" not in str(remarks_on(code))
