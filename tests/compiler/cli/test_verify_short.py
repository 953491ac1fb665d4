"""`soma verify` searches briefly by default, says so, and searches long on request."""

import json

import pytest

from somac.verify.prover.invariants.induction import Induction
from somac.verify.prover.smt import workers
from somac.verify.search.explorer import ProgramExplorer
from tests.support.commands import call_soma

pytestmark = pytest.mark.slow

NOTE = "searches for counterexamples were short; `--thorough` runs the long ones"
PROGRAM = """cell Till {
    memory { cash: Map<String, Int> [persistent]  float: Map<String, Int> [persistent] }
    rule "no debt" for x in cash { x >= 0 }
    on fill(x: Int [ge(0)]) [POST "/fill"] { float.set("a", x) }
    on open() [POST "/open"] { cash.set("a", float["a"] ?? 0) }
}
"""


@pytest.fixture
def output_of(tmp_path, monkeypatch):
    """Runs a command on one core, and returns its output."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr(workers, "WORKERS", 1)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (tmp_path / "app.cell").write_text(PROGRAM)

    def run(*arguments):
        return call_soma(*arguments, "app.cell").check().output

    return run


def calls_of(monkeypatch, owner, name):
    calls, original = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args: calls.append(args) or original(*args))
    return calls


@pytest.mark.parametrize("form", [[], ["--full"], ["--json"]])
@pytest.mark.parametrize("option", ["--thorough", "--strict"])
def test_only_the_default_search_is_short_and_says_so(output_of, monkeypatch, form, option):
    searches = calls_of(monkeypatch, ProgramExplorer, "search")
    assert NOTE in output_of("verify", *form)
    assert NOTE not in output_of("verify", option, *form)
    assert [budget.is_short for _, budget, _ in searches] == [True, False]


def test_a_program_without_rules_or_policies_has_no_long_search(output_of, tmp_path):
    (tmp_path / "app.cell").write_text(PROGRAM.replace("rule", "// rule"))
    assert NOTE not in output_of("verify")


def test_the_full_report_has_the_lemmas_of_the_run_before(output_of, monkeypatch):
    assert "✓ no debt (proved)" in output_of("verify")
    attempts = calls_of(monkeypatch, Induction, "proves")
    assert "lemmas: !float.has(_id) || float.get(_id) >= 0\n" in output_of("verify", "--full")
    assert not attempts


def test_a_build_does_not_certify_the_proof_of_a_short_run(output_of, tmp_path):
    output_of("verify")
    output_of("build", "--verify", "-o", "dist")
    [certificate] = (tmp_path / "dist").rglob("certificate.json")
    [rule] = json.loads(certificate.read_text())["verify"]["rules"]
    assert len(json.loads(rule["facts"])["lemmas"]) == 1
