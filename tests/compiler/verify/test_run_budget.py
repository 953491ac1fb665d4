"""One budget bounds a run, a required proof has its own, and no run loses an earlier proof."""

import json
import shlex
from pathlib import Path

import pytest

from somac.cli import run_command
from somac.load import load_text
from somac.verify.model_checker import verify
from somac.verify.model_checker.logic.model_cache import ModelCache
from somac.verify.prover import budget
from somac.verify.prover.goals import prover
from somac.verify.prover.invariants.lemmas import Lemmas
from somac.verify.prover.smt import workers
from somac.verify.scheduler import options, policy_verification
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.scheduler.progress import Progress, Stage
from somart.core.protocols.capabilities import delivers
from tests.compiler.prove.shop_rules import SEATS
from tests.compiler.verify.verify_programs import manifest_of

pytestmark = pytest.mark.slow

SOURCE = SEATS.replace(
    "    on open(", '    rule "cheap" for q in quotas { q.size >= 0 }\n    on open('
)
TOO_LITTLE = 60_000
UNPROVABLE = 'if sha256("{id}") == "0" { quotas.set(id, { id, size: 0, taken: 7 }) }'


@pytest.fixture
def small_budget(monkeypatch):
    """Leave a plain run too little for the rule "r", and a thorough one enough."""
    monkeypatch.setattr(options, "RUN_RESOURCES", TOO_LITTLE)
    monkeypatch.setattr(budget, "RESOURCES_PER_EVALUATION", 0.001)


def findings_on(source, toml="", cache=None, progress=None):
    program, manifest = load_text(source).program, manifest_of(toml)
    report = verify([program], manifest, delivers)
    run = RunOptions(cache=cache, is_short=True, decides_liveness=True)
    return {x.prop: x for x in with_verdicts(report, program, manifest, run, progress).findings}


def test_what_needs_no_lemma_is_decided_before_any_is_guessed(monkeypatch):
    events, filter_ = [], Lemmas._filter

    def noted(*args, **named):
        events.append(progress.stage)
        return filter_(*args, **named)

    monkeypatch.setattr(workers, "WORKERS", 1)
    monkeypatch.setattr(Lemmas, "_filter", noted)
    progress = Progress(lambda *verdict: events.append(verdict))
    findings_on(SOURCE, progress=progress)
    assert events[:2] == [("cheap", "proved"), Stage.RULES]
    assert ("r", "proved") in events[2:]


@pytest.mark.usefixtures("small_budget")
def test_what_the_budget_cuts_off_names_the_command_that_continues(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.cell").write_text(SOURCE, "utf-8")
    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n', "utf-8")
    assert run_command(["verify", "app.cell", "--full"]) == 0
    page = capsys.readouterr().out
    assert (page.count("(checked)"), page.count("(proved)")) == (1, 1)
    [command] = (x.partition("continue: soma ")[2] for x in page.splitlines() if "continue:" in x)
    assert run_command(shlex.split(command)) == 0
    assert "r (proved)" in capsys.readouterr().out


@pytest.mark.usefixtures("small_budget")
@pytest.mark.parametrize(
    ("source", "toml"),
    [(SOURCE.replace('"r"', '"r" [proved]'), ""), (SOURCE, "[verify]\nrequire_proof = true\n")],
    ids=["marked", "manifest"],
)
def test_a_required_proof_has_its_own_budget(source, toml):
    assert findings_on(source, toml)["r"].verdict == "proved"


@pytest.mark.usefixtures("small_budget")
def test_the_budget_ends_at_the_same_place_with_a_cache_and_on_any_number_of_cores(monkeypatch):
    cold = findings_on(SOURCE, cache=(cache := ModelCache()))["r"]
    assert (cold.verdict, "continue" in dict(cold.remarks)) == ("checked", True)
    warm = findings_on(SOURCE, cache=ModelCache(json.loads(json.dumps(cache.results))))["r"]
    monkeypatch.setattr(workers, "WORKERS", 1)
    alone = findings_on(SOURCE, cache=ModelCache())["r"]
    assert cold.remarks == warm.remarks == alone.remarks


LEDGER = """cell Ledger {
    memory { limits: Map<String, Int>  used: Map<String, Int>  notes: Map<String, Int> }
    rule "limits" LIMITS for n in limits { n >= 0 }
    rule "r" MARK for n in used { n >= 0 }
    rule "notes" for n in notes { n >= 0 }
    on grant(id: String, x: Int [ge(0)]) { limits.set(id, floor(sqrt(x))) }
    on use(id: String) { used.set(id, limits[id] ?? 0) }
    on note(id: String) { notes.set(id, 1) }
}"""


def ledger(mark="", limits=""):
    return LEDGER.replace("MARK", mark).replace("LIMITS", limits)


def verdicts_on(source):
    return {name: finding.verdict for name, finding in findings_on(source).items()}


def test_only_a_required_proof_assumes_the_rules_that_commits_check():
    assert verdicts_on(ledger())["r"] == "checked"
    required = findings_on(ledger("[proved]"))["r"]
    assert (required.verdict, dict(required.remarks)["lemmas"]) == ("proved", 'rule "limits"')
    assert verdicts_on(ledger("[proved]", "[unchecked]"))["r"] == "checked"


def test_two_required_proofs_do_not_excuse_each_other():
    both = "{ if sha256(id) == sha256(id + id) { limits.set(id, -1)  used.set(id, -1) } }"
    source = ledger("[proved]", "[proved]").replace("{ limits.set(id, floor(sqrt(x))) }", both)
    assert verdicts_on(source) == {"limits": "checked", "r": "checked", "notes": "proved"}


@pytest.mark.usefixtures("small_budget")
def test_a_required_proof_lifts_no_other_and_ends_with_its_reason(monkeypatch):
    neighbour = SOURCE.replace('"cheap"', '"cheap" [proved]')
    assert [verdicts_on(neighbour)[name] for name in ("cheap", "r")] == ["proved", "checked"]
    monkeypatch.setattr(prover, "REQUIRED_RESOURCES", TOO_LITTLE)
    failed = findings_on(SOURCE.replace('"r"', '"r" [proved]'))["r"]
    assert failed.status == "fail"
    assert "may break it" in dict(failed.remarks)["hint"]
    assert "stopped early" in dict(failed.remarks)["budget"]


def test_the_translation_leaves_out_what_the_budget_does_not_cover(monkeypatch):
    long = "  ".join(f"used.set(id, (used[id] ?? 0) + {n})" for n in range(60))
    source = ledger().replace("used.set(id, limits[id] ?? 0)", long)
    assert verdicts_on(source)["r"] == "proved"
    monkeypatch.setattr(options, "RUN_RESOURCES", 400_000)
    findings = findings_on(source)
    assert (findings["notes"].verdict, findings["r"].verdict) == ("proved", "checked")
    assert "does not cover `use`" in dict(findings["r"].remarks)["hint"]


def test_a_failure_names_the_budget_if_that_has_left_out_the_writer_of_a_lemma(monkeypatch):
    long = "  ".join(f"limits.set(id, (limits[id] ?? 0) + {n})" for n in range(60))
    source = ledger().replace("limits.set(id, floor(sqrt(x)))", long)
    assert verdicts_on(source)["r"] == "proved"
    monkeypatch.setattr(options, "RUN_RESOURCES", 400_000)
    assert "--thorough" in dict(findings_on(source)["r"].remarks)["continue"]


@pytest.fixture
def verified(tmp_path, monkeypatch, capsys):
    """Return a function that runs `soma verify` on a source, and returns the proved rules."""
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)

    def run(source, *words):
        (tmp_path / "app.cell").write_text(source, "utf-8")
        run_command(["verify", "app.cell", "--json", *words])
        rules = json.loads(capsys.readouterr().out)["rules"]
        return {rule["demand"] for rule in rules if rule["verdict"] == "proved"}

    return run


@pytest.mark.usefixtures("small_budget")
@pytest.mark.parametrize("words", [["--thorough"], ["--thorough", "--rule", "r"]])
def test_a_proof_of_any_run_is_shown_until_an_edit_affects_it(verified, words):
    def with_handler(code):
        return SOURCE.replace("    on open(", f"    on extra(id: Int) {{ {code} }}\n    on open(")

    assert "r" not in verified(with_handler("id"))
    assert "r" in verified(with_handler("id"), *words)
    assert "r" in verified(with_handler("id"))
    assert "r" in verified(with_handler("let q = quotas[id] ?? fail(404, 1)  quotas.set(id, q)"))
    assert "r" not in verified(with_handler(UNPROVABLE))
    assert "r" in verified(with_handler("id + 2"))


TWINS = """cell Twins {
    memory { a: Map<String, Int>  b: Map<String, Int> }
    rule "a" MARK for n in a { n >= 0 }
    rule "b" MARK for n in b { n >= 0 }
    on put(k: String, n: Int [ge(0)]) { a.set(k, n)  b.set(k, n) }
    on to_a(k: String) { a.set(k, b[k] ?? 0) }
    on to_b(k: String) { b.set(k, a[k] ?? 0) }
}"""


@pytest.mark.parametrize(
    ("mark", "toml"), [("[proved]", ""), ("", "[verify]\nrequire_proof = true")]
)
def test_the_proofs_of_separate_runs_do_not_excuse_each_other(verified, tmp_path, mark, toml):
    (tmp_path / "soma.toml").write_text(f'[package]\nname = "app"\n{toml}', "utf-8")
    source = TWINS.replace("MARK", mark)
    assert [verified(source, "--rule", name) for name in "ab"] == [{"a"}, {"b"}]
    assert verified(source.replace(" [ge(0)]", "")) == set()


def test_no_proof_outlives_the_last_handler_that_stores_a_row(verified):
    source = """cell Prices {
        memory { prices: Map<String, Int> [persistent] }
        rule "r" for n in prices { n >= 0 }
        on change(k: String, n: Int [ge(0)]) { prices.set(k, n) }
    }"""
    assert verified(source) == {"r"}
    assert verified(source.replace("set(k, n)", "delete(k)")) == set()


NOTES = """cell Notes {
    memory { notes: Map<String, String> }
    policy "own notes" MARK for (user, note) in notes { user == caller.user }
    on add(req: Request, text: String) [POST "/notes", user] { notes.set(req.user, text) }
}"""


def test_a_default_run_proves_only_the_policies_that_require_it():
    proved = [findings_on(NOTES.replace("MARK", x))['policy "own notes"'] for x in ("", "[proved]")]
    assert [(x.verdict, bool(x.proved)) for x in proved] == [
        ("enforced", False),
        ("enforced", True),
    ]


def test_the_search_for_leaks_is_repeated_only_for_the_handlers_that_it_runs(verified, monkeypatch):
    searches, search = [], policy_verification.find_faults
    monkeypatch.setattr(
        policy_verification, "find_faults", lambda *x: searches.append(1) or search(*x)
    )
    more = """on size() [GET "/size", user, bypass_policies] { notes.len >= 0 }
    on ping() [GET "/ping", public] { "pong" }
    on add("""
    source = NOTES.replace("MARK", "").replace("on add(", more)
    counts = []
    for version in (
        source,
        source.replace("pong", "yes"),
        source.replace(", text)", ", trim(text))"),
    ):
        verified(version)
        counts.append(len(searches))
    assert counts == [1, 1, 2]


@pytest.mark.parametrize("login", ['sign_in(name, ["author"])', "name"])
@pytest.mark.usefixtures("verified")
def test_the_search_for_leaks_is_repeated_for_other_callers(login):
    source = """cell type Note { owner: String, text: String }
    cell Notes [user] {
        memory { notes: Map<Int, Note> }
        policy "private" for note in notes { note.owner == caller.user }
        on login(name: String) [POST "/login", public] { sign_in(name) }
        on add(req: Request, text: String) [POST "/notes", role("author")] {
            notes.set(next_id(), { owner: req.user, text })
        }
        on peek(id: Int) [GET "/peek/{id}", bypass_policies] { notes[id]?.text }
    }"""
    Path("app.cell").write_text(source, "utf-8")
    assert run_command(["verify", "app.cell"]) == 0
    Path("app.cell").write_text(source.replace("sign_in(name)", login), "utf-8")
    assert run_command(["verify", "app.cell"]) == 1
