"""A hint names the handler at which a proof has failed, and what the prover approximates in it."""

import re

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.search import SearchBudget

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
HINTS = {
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


@pytest.mark.parametrize("name", HINTS)
def test_the_handler_and_the_approximation_are_named(name):
    code, pattern = HINTS[name]
    hint = remarks_on(code)["hint"]
    assert re.search(pattern, hint), hint
    if name != "another rule":
        assert hint.startswith("no proof, because `put` may break it (app.cell:")


def test_a_job_is_named_with_the_line_of_its_write():
    code = POSITIVE + COPY % "totals.set(l.cart, l.count)" + " on go(id: Int) { later copy(id) }"
    assert remarks_on(code)["hint"].startswith(
        "no proof, because `copy` may break it (app.cell:16)"
    )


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
# False, but only beyond the calls of a search.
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
