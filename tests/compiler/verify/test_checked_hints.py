"""A hint shows a state only if its call breaks the rule on the runtime, and else the handler."""

import re

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.search import SearchBudget
from somac.verify.verdicts.property_verdicts import _with_short_ids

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
        r"the effect of a loop \(app.cell:1[67]\)",
    ),
    "another rule": (
        POSITIVE
        + 'rule "counts" for l in lines { l.count >= 0 }\n'
        + COPY % "totals.set(l.cart, l.count)",
        r'it would follow from "counts", which is not proved \(app.cell:15\)',
    ),
}


def findings_on(source, is_short=False):
    program = load_text(source, "app.cell").program
    budget = SearchBudget(0.1, is_short=is_short)
    return with_verdicts(VerifyReport(), program, Manifest(), RunOptions(budget)).findings


def remarks_on(code):
    return next(dict(x.remarks) for x in findings_on(PROGRAM % code) if x.prop == "r")


@pytest.mark.parametrize("name", CONFIRMED)
def test_a_confirmed_state_is_shown_with_small_values(name):
    code, pattern = CONFIRMED[name]
    hint = remarks_on(code)["hint"]
    assert re.search(pattern, hint), hint
    assert ".due" not in hint
    assert ".price" not in hint


@pytest.mark.parametrize("name", OF_THE_MODEL)
def test_without_such_a_state_the_handler_is_named(name):
    code, pattern = OF_THE_MODEL[name]
    hint = remarks_on(code)["hint"]
    assert re.search(pattern, hint), hint
    assert "from a state" not in hint
    if name != "another rule":
        assert hint.startswith("no proof, because `put` may break it (app.cell:")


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


NOTES = """cell type Note { stars: Int }
cell Notes {
    memory { notes: Map<Int, Note> [persistent]  owners: Map<String, Map> [persistent] }
    %s
}"""
# False, but only beyond the rows of an example and the calls of a search.
FEW_NOTES = """rule "r" len(notes.values) <= 5000
    on add() { require len(notes.values) <= 5000 else 409 "no"  notes.set(next_id(), { stars: 1 }) }
"""
UNREACHED = 'on clear(key: String) { if sha256(key) == "0" { notes.delete(1) } }'


def test_a_real_fault_is_blamed_on_its_handler():
    [finding] = findings_on(NOTES % (FEW_NOTES + UNREACHED), is_short=True)
    assert dict(finding.remarks)["hint"] == "no proof, because `add` may break it (app.cell:5)"


def test_a_stubbed_function_does_not_take_the_blame_from_the_handler():
    quoted = """on _quote() -> Int [python("absent:quote")]
        on trim() { if _quote() > 0 { notes.delete(1) } }"""
    [finding] = findings_on(NOTES % (FEW_NOTES + quoted), is_short=True)
    assert "`add` may break it" in dict(finding.remarks)["hint"]
    assert "absent:quote" in finding.sentence


def test_long_ids_get_short_names():
    first, second = 10**26 + 7, -(10**26)
    hint = f"`sign({first})` where a.get({first}).org = {second}, b = {2**63}, c = 0.{first}"
    shortened = f"`sign(ID1)` where a.get(ID1).org = ID2, b = {2**63}, c = 0.{first}"
    assert _with_short_ids(hint) == shortened


def test_a_hint_shows_only_the_fields_that_an_argument_has():
    code = """rule "r" [enforced, proved] for note in notes { note.stars >= 0 }
    on own(name: String) { owners.set(name, { role: name }) }
    on edit(name: String, change: Patch<Note>) {
        require owners[name]?.role == "admin" else 403 "no"
        notes.set(1, { stars: 0, ...change })
    }"""
    hint = dict(findings_on(NOTES % code)[0].remarks)["hint"]
    assert re.search(r"`edit\([^{]*\{ stars: -\d, … \}\)`", hint), hint
