"""Only a request may rely on the rejection by an `[enforced]` rule, since only it has a client."""

import pytest

from somac.load import load
from somac.manifest import Manifest
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.search import explorer
from somac.verify.search.model.change_monitor import ChangeMonitor
from somac.verify.search.model.program_state import ModelWorld
from somac.verify.search.replay import broken_after
from somart.core.rules.incremental import Violation

PROGRAM = """cell Seats {
    memory { taken: Map<String, Int> }
    rule "one seat" [enforced] RULE
    on _take() { taken.set("a", (taken["a"] ?? 0) + 1) }
    CODE
}"""
OF_ROWS = "for n in taken { n <= 1 }"
OF_CHANGES = "for old -> new in taken { old == () }"
WITHOUT_CLIENT = {
    "job": "on book() { later _take() }",
    "job with few tries": "on book() { later _take() [tries 2] }",
    "callback": """on book() { later _charge() }
        on _charge() -> Bool [outside] { true }
        on _charge_done(paid: Bool) { _take() }""",
    "step": "workflow book(id: String) {\nstep wait: sleep 1h\nstep seat: _take()\n}",
    "timer": "every 1h { _take() }",
    "state timeout": """state seat { initial: free  free -> held  held -> free }
        on hold(id: String) { transition(id, "held") }
        after 1h in held { _take()  transition(_id, "free") }""",
}


@pytest.fixture
def findings_on(tmp_path):
    def findings(code, rule=OF_ROWS):
        (tmp_path / "app.cell").write_text(PROGRAM.replace("RULE", rule).replace("CODE", code))
        program, options = load(tmp_path / "app.cell").program, RunOptions(is_short=True)
        report = with_verdicts(VerifyReport(), program, Manifest(), options)
        return {finding.prop: finding for finding in report.findings}

    return findings


@pytest.mark.parametrize("kind", WITHOUT_CLIENT)
def test_a_rejection_without_a_client_is_a_violation(kind, findings_on, tmp_path):
    finding = findings_on(WITHOUT_CLIENT[kind])["one seat"]
    assert finding.verdict == "violated"
    assert "which has no client" in finding.sentence
    assert broken_after(tmp_path / "app.cell", "one seat", [step.title for step in finding.trace])


def test_so_is_the_rejection_of_a_change(findings_on):
    assert findings_on(WITHOUT_CLIENT["job"], OF_CHANGES)["one seat"].verdict == "violated"


@pytest.mark.parametrize(
    ("rule", "extent"), [(OF_ROWS, "only requests can reach its check"), (OF_CHANGES, "searched")]
)
def test_a_request_may_rely_on_the_rejection(rule, extent, findings_on):
    careful_job = 'every 1h { if !taken.has("a") { _take() } }'
    finding = findings_on(f"on book() {{ _take() }}  {careful_job}", rule)["one seat"]
    assert finding.verdict == "checked"
    assert finding.extent.startswith(extent)


ATTEMPT = 'try { taken.set("a", (taken["a"] ?? 0) + 1) }'


def with_attempt(kind, statement):
    return f"on _try() {{ {statement} }}\n" + WITHOUT_CLIENT[kind].replace("_take()", "_try()")


@pytest.mark.parametrize("rule", [OF_ROWS, OF_CHANGES])
@pytest.mark.parametrize("kind", WITHOUT_CLIENT)
def test_a_rejection_that_a_try_handles_is_no_violation(kind, rule, findings_on):
    code = with_attempt(kind, f"let outcome = {ATTEMPT}  outcome.error == ()")
    finding = findings_on(code, rule)["one seat"]
    assert (finding.status, finding.verdict) == ("pass", "checked"), finding.sentence


@pytest.mark.parametrize("rule", [OF_ROWS, OF_CHANGES])
@pytest.mark.parametrize("kind", ["job", "job with few tries", "callback", "step", "timer"])
def test_a_rejection_that_is_passed_on_is_a_violation(kind, rule, findings_on):
    finding = findings_on(with_attempt(kind, f"{ATTEMPT}?"), rule)["one seat"]
    assert finding.verdict == "violated", finding.sentence


def test_a_node_does_not_confirm_a_rejection_that_the_search_has_miscounted(
    findings_on, monkeypatch
):
    worlds, check = [], ChangeMonitor._check_enforced
    monkeypatch.setattr(ModelWorld, "never_reuse_job_keys", lambda world: worlds.append(world))
    monkeypatch.setattr(explorer, "keeps_job_keys", lambda _: True)

    async def counting_every_failed_check(*args):
        try:
            await check(*args)
        except Violation as violation:
            worlds[-1]._note_unhandled(violation)
            raise

    monkeypatch.setattr(ChangeMonitor, "_check_enforced", counting_every_failed_check)
    finding = findings_on(with_attempt("job", f"let outcome = {ATTEMPT}  outcome.error == ()"))
    assert finding["one seat"].status == "warning"
    assert "its calls do not show it on a node" in finding["one seat"].sentence


def test_a_rejected_job_stores_nothing(findings_on):
    """A node does reject that job, so no state violates a rule whose proof could assume that."""
    other = 'rule "few" for n in taken { n <= 5 }'
    findings = findings_on(f"{other}  {WITHOUT_CLIENT['job']}")
    assert [findings[name].verdict for name in ("one seat", "few")] == ["violated", "checked"]


def test_the_check_of_a_plain_rule_hides_no_violation_of_another(findings_on):
    rules = """memory { paid: Map<String, Int> }
        rule "one" for n in paid { n <= 1 }
        rule "two" for n in paid { n <= 2 }
        on pay() { paid.set("a", (paid["a"] ?? 0) + 1) }"""
    findings = findings_on(rules)
    assert [findings[name].verdict for name in ("one", "two")] == ["violated", "violated"]
