"""Each property has one verdict, which every output format and the exit code agree on."""

import json
import re
import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
lazy import missing_library  # noqa: F401 (stands for a z3 that cannot be loaded)

from somac.cli.commands import invoke
from somac.cli.verify_commands.verify import Wanted, verify_files
from somac.cli.verify_commands.verify_summary import summary_from_report
from somac.load import load
from somac.manifest import load_manifest
from somac.verify.model_checker.results.finding_messages import ReportSummary
from somac.verify.model_checker.results.findings import TIMED_OUT, Finding
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.prover.goals.program_proofs import ProgramProofs
from somac.verify.prover.results import Obstacle, Proof
from somac.verify.prover.smt import workers
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.scheduler.rule_search import RuleSearch
from somac.verify.search import SearchBudget
from somart.core.operations.dashboard.proof_panels import proofs_line
from tests.support.commands import soma_exit_code
from tests.support.paths import ROOT

EXAMPLES = ROOT / "examples"
SMALL = SearchBudget(600, 600, states=60)
TILL = """cell Till {
    memory { cash: Map<String, Int> [persistent] }
    rule "no debt" MARK(cash.get(_id) ?? 0) >= 0
    on give(id: String, n: Int) { require n > 0 else 400 "none"  cash.set(id, n) }
    MORE
}"""
TAKE = "on take(id: String) { cash.set(id, (cash.get(id) ?? 0) - 1) }"
SQUARE = "on square(id: String, n: Int) { cash.set(id, floor(sqrt(n * n))) }"
HIDDEN = 'on open(id: String) { if sha256(id) == "0" { cash.set(id, -1) } }'


def till(more="", mark=""):
    return TILL.replace("MORE", more).replace("MARK", mark and f"[{mark}] ")


@pytest.fixture
def small_search(tmp_path, monkeypatch, capsys):
    """Runs a command on a program, with a small search. Returns the exit code and stdout."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr("somac.verify.scheduler.order.SearchBudget", lambda **_: SMALL)

    def run(source, *arguments, settings=""):
        Path("app.cell").write_text(source)
        Path("soma.toml").write_text(f'[package]\nname = "app"\n[verify]\n{settings}')
        if arguments != ("page",):
            return soma_exit_code(*arguments, "app.cell"), capsys.readouterr().out
        with monkeypatch.context() as patch:
            patch.setattr(Wanted, "form", lambda *_: "page")
            return verify_files(["app.cell"], Wanted()), capsys.readouterr().out

    return run


def pretend(monkeypatch, **proof):
    proofs = {"no debt": Proof("rule", "no debt", **proof)}
    monkeypatch.setattr(ProgramProofs, "finish", lambda *_: proofs)


def rule_in_json(small_search, source, **more):
    return json.loads(small_search(source, "verify", "--json", **more)[1])["rules"][0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "mark", "verdict", "codes"),
    [
        (till(), "✓", "proved", (0, 0)),
        (till(SQUARE, "unchecked"), "~", "unchecked", (0, 0)),
        (till(TAKE), "✗", "violated", (1, 1)),
        (till(HIDDEN), "~", "checked", (0, 0)),
        (till().replace("(cash.get", "(cahs.get"), "✗", "inconclusive", (1, 1)),
        (till(TAKE, "enforced"), "~", "checked", (0, 0)),
        (till(SQUARE, "proved"), "✗", "checked", (1, 1)),
        (till("", "proved"), "✓", "proved", (0, 0)),
        (till("", "enforced").replace(">= 0", "> 0"), "✗", "violated", (1, 1)),
    ],
    ids=range(9),
)
def test_all_formats_agree(small_search, monkeypatch, source, mark, verdict, codes):
    code, piped = small_search(source, "verify", "--full")
    line = next(line for line in piped.splitlines() if "no debt" in line)
    assert line.startswith(f"  {mark} no debt — ")
    assert line.endswith(f"({verdict})") if mark in "✓~" else f"  verdict: {verdict}\n" in piped
    assert ("proved" in line) == (verdict == "proved")
    assert (code, small_search(source, "verify", "--strict")[0]) == codes
    assert rule_in_json(small_search, source)["verdict"] == verdict
    page_code, page = small_search(source, "page")
    assert page_code == code
    assert re.search(rf"{mark} no debt[^(]*\({verdict}", page)


@pytest.mark.slow
def test_a_build_records_the_verdicts_and_keeps_a_proved_check(small_search, monkeypatch):
    source = till('rule "small" (cash.get(_id) ?? 0) < 1', "enforced")
    assert small_search(source, "build", "-o", "dist", "--verify") == (1, "")
    assert not Path("dist").exists()
    # Behind that refusal, the certificate must still tell the truth.
    monkeypatch.setattr("somac.cli.build_commands.build.report_verification", lambda _: False)
    code, output = small_search(source, "build", "-o", "dist", "--verify")
    assert code == 0
    assert output.startswith("built ")
    generated = Path("dist/app/_till_base.py").read_text()
    assert re.search(r'"no debt",(?!(?:(?!RuleSpec).)*enforced=False)', generated, re.S)
    found = json.loads(Path("dist/app/certificate.json").read_text())["verify"]
    assert [one["verdict"] for one in found["rules"]] == ["proved", "violated"]
    line = proofs_line(SimpleNamespace(folder=Path("dist/app")))
    assert line["level"] == "bad"
    assert line["text"].endswith("1 proved, 1 violated. `soma verify` fails: small")


def test_a_checked_rule_states_its_bounds_and_why_it_has_no_proof(small_search, monkeypatch):
    obstacle = Obstacle("induction", "of `give`", None, 'give("a")', ('cash["a"] = 1',))
    pretend(monkeypatch, obstacle=obstacle)
    remarks = rule_in_json(small_search, till())
    assert re.fullmatch(
        r"no violation in samples of .* steps, with ids .*sampled values; committed .*",
        remarks["message"],
    )
    assert remarks["hint"] == "no proof, because of `give`"  # No node has confirmed that state.
    assert small_search(till(), "verify", settings="require_proof = true")[0] == 1


def test_a_search_that_times_out_says_so_and_is_not_cached(small_search, monkeypatch):
    pretend(monkeypatch, obstacle=Obstacle("induction", "", None))
    with monkeypatch.context() as patch:
        patch.setattr("somac.verify.search.model.progress.GRACE", -1000)
        report = json.loads(small_search(till(), "verify", "--json")[1])
    assert report["rules"][0]["verdict"] == "checked"
    assert TIMED_OUT in report["notes"]
    assert TIMED_OUT not in small_search(till(), "verify", "--json")[1]


def test_a_violation_wins_over_a_proof(small_search, monkeypatch):
    small_search(till(TAKE), "check")
    pretend(monkeypatch)
    manifest, deep = load_manifest("app.cell")[0], replace(SMALL, is_deep=True)
    [found] = with_verdicts(
        VerifyReport(), load("app.cell").program, manifest, RunOptions(deep)
    ).findings
    assert (found.verdict, found.remarks[0][0]) == ("violated", "bug")


def test_duplicate_findings_share_a_number():
    fault = Finding("warning", "a check may pass", "a", verdict="enforced")
    summary = ReportSummary((), (fault, replace(fault, prop="b")), (), ())
    assert [(x.number, x.see) for x in summary_from_report(summary).entries] == [(1, 0), (0, 1)]


def test_a_checked_rule_takes_one_line_unless_it_is_requested(small_search):
    page = small_search(till(HIDDEN), "verify")[1]
    assert re.search(
        r"^  ~ no debt, searched \w+ steps deep, committed .* \(checked\)\n  →", page, re.M
    )
    assert "hint:" not in page
    assert "hint: no proof, because" in small_search(till(HIDDEN), "verify", "--rule", "debt")[1]


def test_the_report_names_the_proved_rules_that_need_the_mark(small_search):
    marks = {"marked": "unchecked, proved", "bare": "unchecked"}
    others = " ".join(f'rule "{x}" [{mark}] for n in cash {{ n > 0 }}' for x, mark in marks.items())
    assert 'if a proof is lost: "bare"\n' in small_search(till(others), "verify")[1]


def test_a_build_needs_no_proof_of_a_rule_that_a_node_checks(small_search):
    source = till(HIDDEN, "proved")
    assert small_search(source, "verify")[0] == 1
    assert small_search(source, "build", "-o", "dist", "--runtime", "shared")[0] == 0


def test_a_blocked_entity_makes_liveness_inconclusive_in_both_reports(small_search):
    source = (Path(__file__).parent / "elusive/release-never-succeeds/app.cell").read_text()
    run = partial(small_search, source, settings='after.held.eventually = ["free"]')
    assert re.search("⚠ after.* — an entity remains in 'held'", run("verify", "--full")[1])
    assert "eventually free (inconclusive, see 1)" in run("page")[1]
    assert (run("verify")[0], run("verify", "--strict")[0]) == (0, 1)


SEATS = """cell Seats {
    memory { taken: Map<String, Bool> [persistent] }
    scale { replicas: 3, consistency: LEVEL }
    rule "r" [unchecked] RULE
    on take(id: String) { require taken.len < 1 else 409 "full"  taken.set(id, true) }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("level", "rule", "wanted", "has_note"),
    [
        ("eventual", "taken.len <= 1", "does not survive `consistency: eventual`", False),
        ("causal", "taken.get(_id) != false", "survives `consistency: causal`", False),
        ("strong", "taken.len <= 1", "survives `consistency: strong`", False),
        ("strong", "taken.get(_id) != false", "survives `consistency: strong`, and would", True),
    ],
)
def test_a_rule_is_checked_against_the_consistency_level(
    small_search, level, rule, wanted, has_note
):
    source = SEATS.replace("LEVEL", level).replace("RULE", rule)
    report = json.loads(small_search(source, "verify", "--json")[1])
    found = report["rules"][0]
    assert found["replicas"].startswith(wanted)
    assert any("# on n2" in call for call in found.get("calls", ())) == ("not" in wanted)
    assert any("would also survive" in note for note in report.get("notes", ())) == has_note


@pytest.mark.slow
def test_a_cached_result_does_not_load_the_solver(small_search):
    small_search(till(), "check")
    code = (
        "import sys; from somac.cli.commands import invoke; invoke(['verify', 'app.cell']);"
        " print('z3' in sys.modules)"
    )
    root = {"PYTHONPATH": str(EXAMPLES.parent), "SOMA_CACHE_DIR": "cache"}
    run = partial(subprocess.check_output, [sys.executable, "-c", code], env=root, text=True)
    assert [run().split()[-1] for _ in range(2)] == ["True", "False"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["orders", "../tests/programs/inventory", "jobqueue"])
def test_the_business_rules_of_the_examples_are_proved(name):
    path = EXAMPLES / name / "app.cell"
    manifest = load_manifest(path)[0]
    report = with_verdicts(VerifyReport(), load(path).program, manifest, RunOptions(SMALL))
    assert {found.verdict for found in report.findings if found.prop} == {"proved"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "mark", "code"),
    [
        ("(pop 2)", "proved, scan", 0),
        (None, "proved", 1),
        ("(check-sat", "proved", 1),
    ],
)
def test_a_solver_failure_fails_a_build_only_if_a_proof_is_required(
    small_search, monkeypatch, capsys, command, mark, code
):
    import z3

    evaluate = z3.Z3_eval_smtlib2_string

    def failing(context, text):
        if command in text:
            raise z3.Z3Exception("push canceled")
        return evaluate(context, text)

    monkeypatch.setattr(z3, "Z3_eval_smtlib2_string", failing)
    if command is None:
        monkeypatch.setattr("somac.verify.prover.smt.solver.z3", globals()["missing_library"])
    total = f'rule "total" [{mark}] for a in cash, b in cash {{ a + b >= 0 }}'
    Path("app.cell").write_text(till(total))
    assert invoke(["build", "app.cell", "-o", "dist", "--runtime", "shared"]) == code
    assert ('"total" requires a proof' in capsys.readouterr().err) == (mark == "proved")
    assert Path("dist/app").exists() == (code == 0)


@pytest.mark.parametrize(
    "more",
    [
        'rule "r" nothing(_id)',
        'rule "r" _few()  on _few() { cahs.len < 9 }',
        'rule "r" for n in cash where n < 0 { n > cahs }',
    ],
)
def test_a_rule_that_names_something_unknown_fails(small_search, more):
    code, piped = small_search(till(more), "verify", "--full")
    assert code == 1
    assert "✗ r — not explored: undefined " in piped


def test_a_vacuous_rule_is_a_warning(small_search, monkeypatch):
    pretend(monkeypatch, vacuous="it never applies")
    assert "⚠ no debt — it never applies" in small_search(till(), "verify", "--full")[1]
    assert (small_search(till(), "verify")[0], small_search(till(), "verify", "--strict")[0]) == (
        0,
        1,
    )


@pytest.mark.slow
def test_verdicts_arrive_before_the_report_in_which_rules_come_first(
    small_search, monkeypatch, capsys
):
    small_search(
        till('rule "few" cash.len < 1  scale { replicas: 3, consistency: strong }'), "check"
    )

    def last_rounds(*args, original=RuleSearch.last_rounds):
        result = original(*args)
        out, err = capsys.readouterr()
        assert (out, sorted(err.splitlines())) == ("", ["proved: no debt", "violated: few"])
        return result

    monkeypatch.setattr(workers, "WORKERS", 1)
    monkeypatch.setattr(RuleSearch, "last_rounds", last_rounds)
    assert invoke(["verify", "app.cell", "--full"]) == 1
    out, err = capsys.readouterr()
    assert out.startswith("\n  Rules:\n")
    assert "cluster 'Till/scale'" in err
    assert "proved: no debt" not in err
