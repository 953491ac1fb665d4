"""The order of search and proof, and the cache of the solver's replies."""

import json
import sys

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.model_checker.logic.model_cache import ModelCache
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.prover.goals import program_proofs
from somac.verify.prover.goals.prover import Prover
from somac.verify.prover.smt.solver import Solver
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.search import SearchBudget, explore
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

PROGRAM = """cell C {
    memory { n: Map<String, Int> [persistent]  m: Map<String, Int> [persistent] }
    rule "r" MARK for x in n { x >= 0 }
    %s
}"""
COPY = 'on put(x: Int [ge(0)]) { m.set("a", %s) } on copy() { n.set("a", m["a"] ?? 0) }'
SECRET = """on open(id: String) {
        require id != "a" else 404 "reserved"
        require sha256(id) == "0" else 403 "wrong code"
        n.set(id, -1)
    }"""


@pytest.fixture(autouse=True)
def short_searches(monkeypatch):
    def budget(**_):
        return SearchBudget(600, 600, states=60)

    monkeypatch.setattr("somac.verify.scheduler.order.SearchBudget", budget)


def program_of(body, mark=""):
    return load_text(PROGRAM.replace("MARK", mark) % body).program


def verdict_on(body, cache=None, mark=""):
    options = RunOptions(cache=cache)
    return with_verdicts(VerifyReport(), program_of(body, mark), Manifest(), options).findings[0]


def test_a_violated_rule_gets_no_search_for_lemmas(monkeypatch):
    monkeypatch.delattr(Prover, "_search")
    monkeypatch.delattr(Prover, "_with_guesses")
    assert verdict_on(COPY % "-x").verdict == "violated"


@pytest.mark.parametrize(
    ("body", "verdict"),
    [
        (COPY % "x", "proved"),
        (COPY % "floor(sqrt(x))", "checked"),
        (COPY % "-x", "violated"),
        (SECRET, "checked"),
    ],
)
def test_each_verdict_outlasts_an_edit_of_other_code(body, verdict):
    first = verdict_on(body, cache := ModelCache())
    cache = ModelCache(json.loads(json.dumps(cache.results)))
    second = verdict_on(f"{body} on size(x: Int) {{ len(to_string(x)) }}", cache)
    for finding in (first, second):
        assert (finding.verdict, finding.location.line) == (verdict, first.location.line)
    assert (first.sentence, first.remarks) == (second.sentence, second.remarks)
    assert verdict_on(body + ' on lose() { n.set("b", -1) }', cache).verdict == "violated"


def test_a_failing_call_is_reported_until_it_is_fixed():
    def sentences(sign):
        body = COPY % "floor(sqrt(x))" + f' on share() {{ 6 / ((n["a"] ?? 2) {sign} 1) }}'
        report = with_verdicts(
            VerifyReport(), program_of(body), Manifest(), RunOptions(cache=cache)
        )
        return [(finding.sentence, finding.calls) for finding in report.findings]

    cache = ModelCache()
    rule, failure = sentences("-")
    cache = ModelCache(json.loads(json.dumps(cache.results)))
    assert sentences("-") == [rule, failure]
    assert sentences("+") == [rule]


def test_a_verdict_follows_its_python_code(monkeypatch, tmp_path):
    def verdict(sign):
        (tmp_path / "cached_sign.py").write_text(f"SIGN = {sign}")
        for name in ("cached_sign", "cached_scale"):
            sys.modules.pop(name, None)
        return verdict_on(body, cache).verdict

    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    code = "from cached_sign import SIGN\ndef f(x): return SIGN * x"
    (tmp_path / "cached_scale.py").write_text(code)
    body = COPY % "_f(x)" + ' on _f(x: Int) -> Int [python("cached_scale:f"), pure]'
    cache = ModelCache()
    assert verdict(1) == "checked"
    assert verdict(-1) == "violated"


def test_only_the_queries_about_an_edited_handler_reach_the_solver(monkeypatch):
    def send(self, commands, original=Solver._send):
        sent.append(commands)
        return original(self, commands)

    cache, sent, body = ModelCache(), [], COPY % "x" + ' on f(x: Int [ge(%d)]) { n.set("b", x) }'
    verdict_on(body % 7001, cache)
    monkeypatch.setattr(Solver, "_send", send)
    assert verdict_on(body % 7002, cache).verdict == "proved"
    assert {"7002" in commands for commands in sent if "(pop 2)" in commands} == {True}


def test_a_cached_hint_follows_its_line():
    cache, body = ModelCache(), COPY % "floor(sqrt(x))"
    hints = [dict(verdict_on(gap + body, cache).remarks)["hint"] for gap in ("", "\n")]
    assert hints[0].replace(":4)", ":5)") == hints[1] != hints[0]


@pytest.mark.parametrize("mark", ["", "[enforced]"])
def test_only_a_rule_that_is_not_enforced_is_advised_to_be(mark):
    hint = dict(verdict_on('on get() { n["a"] }', mark=mark).remarks)["hint"]
    assert "an import into `n` may break it" in hint
    assert ("mark it `[enforced]`" in hint) == (not mark)


def test_a_required_proof_gets_the_full_budget(monkeypatch):
    monkeypatch.setattr(program_proofs, "RULE_RESOURCES", 0)
    assert "--deep" in dict(verdict_on(COPY % "x").remarks)["budget"]
    assert verdict_on(COPY % "x", mark="[proved]").verdict == "proved"


@pytest.mark.parametrize(
    ("time", "condition"),
    [
        ("Date", "a >= today() + 30d && days_between(a, b) == 14"),
        ("Date", "days > 5 && b == add_days(a, days)"),
        ("DateTime", "a > utc_now() && b - a == 45min"),
    ],
)
def test_the_search_relates_times_to_each_other(time, condition):
    body = (
        f'on f(days: Int, a: {time}, b: {time}) {{ require {condition} else "no"  n.set("a", -1) }}'
    )
    assert explore(program_of(body), Manifest(), SearchBudget(600, states=400)).findings[0].trace


@pytest.mark.soak
@pytest.mark.parametrize(
    ("rule", "right", "wrong"),
    [
        ("G3", "min(card.balance, due)", "min(card.balance, order.subtotal - discount)"),
        ("G3", "min(cents, order.subtotal)", "cents"),
        ("G6", "coupon.used < coupon.limit else 409", "true else 409"),
        ("G2", "card.balance + r.amount", "card.balance"),
    ],
)
def test_the_bugs_of_the_gift_cards_are_found_among_all_rules(rule, right, wrong, monkeypatch):
    monkeypatch.undo()
    text = (ROOT / "bench/proofs/giftcards/main.cell").read_text()
    program = load_text(text.replace(right, wrong)).program
    findings = with_verdicts(VerifyReport(), program, Manifest()).findings
    assert [one.prop[:2] for one in findings if one.verdict == "violated"] == [rule]
