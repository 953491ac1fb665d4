"""After an edit, `soma verify` repeats only the work that depends on it, with the same report."""

import json
import os
import threading
from collections import Counter
from dataclasses import replace

import pytest

from somac.check import check
from somac.cli.pipeline import result_cache
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.verify.model_checker import verify
from somac.verify.model_checker.logic.model_cache import ModelCache
from somac.verify.model_checker.results.json_report import json_report
from somac.verify.model_checker.results.report import verdict_of
from somac.verify.prover.goals import program_model
from somac.verify.prover.goals.access import AccessProver
from somac.verify.prover.goals.program_proofs import ProgramProofs
from somac.verify.prover.invariants import queries
from somac.verify.prover.invariants.induction import Induction
from somac.verify.prover.smt import workers
from somac.verify.prover.smt.solver import Solver
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.search import SearchBudget
from somac.verify.search.access_search import find_faults
from somac.verify.search.model import compilation
from somac.verify.search.searches.guided_search import GuidedSearch
from somart.core.protocols.capabilities import delivers
from somart.operator_commands.status_line import StatusLine
from tests.compiler.verify.verify_programs import manifest_of

pytestmark = pytest.mark.slow

SHOP = """
const FEE = 0
cell type Payment { cents: Int [ge(0)] }
cell Shop {
    memory {
        paid: Map<String, Int> [persistent]
        bans: Map<String, Bool> [persistent]
        notes: Map<String, Int> [persistent]
        cards: Map<String, String> [persistent]
    }
    state order [rows(paid)] { initial: new  new -> paying -> done }
    rule "positive" for cents in paid { cents >= 0 }
    policy "own ban" [read] for (user, ban) in bans { user == caller.user }
    policy "admins ban" [write] for ban in bans { contains(caller.roles, "admin") }
    policy "anybody pays" [any_caller] for cents in paid { true }
    policy "own note" for (user, note) in notes { user == caller.user }
    policy "own card" for owner in cards { owner == caller.user }
    on issue(user: String) [POST "/cards", role(admin), bypass_policies] { cards.set(user, user) }
    on request_card(req: Request) [POST "/requests", user] {
        require !cards.has(req.user) else 409 "issued"
        notes.set(req.user, 1)
    }
    on ban(user: String) [POST "/bans", role(admin)] { bans.set(user, true) }
    on pay(id: String, payment: Payment, req: Request) [POST "/orders/{id}", user] {
        require !bans.has(req.user) else 403 "banned"
        paid.set(id, _net(payment.cents))
        transition(id, "paying")
    }
    on _net(cents: Int) -> Int { cents - FEE }
    after 1min in paying { _check(_id)  _close(_id) }
    on _check(id: String) { require (notes[id] ?? 1) > 0 else 409 "noted" }
    on _close(id: String) { transition(id, "done") }
    on note(req: Request) [POST "/notes", user] { notes.set(req.user, 1) }
    on version() [GET "/version", public] { 1 }
}
"""
TOML = '[verify]\neventually = ["done"]\n'
RULE, POLICY, LIVENESS = "positive", 'policy "own ban"', "eventually"


@pytest.fixture(scope="module", autouse=True)
def short_searches_on_one_core():
    def of_policies(*args):
        return find_faults(*args[:-1], replace(args[-1], seconds=0.1))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            "somac.verify.scheduler.order.SearchBudget",
            lambda **_: SearchBudget(600, 600, states=60),
        )
        patch.setattr("somac.verify.scheduler.policy_verification.find_faults", of_policies)
        patch.setattr(workers, "WORKERS", 1)
        yield


def verified(source, cache, toml=TOML):
    """Return the JSON report, and the names of the properties that are not proved."""
    program, manifest = load_text(source, "shop.cell").program, manifest_of(toml)
    # W129 is the error for the plain forms of hidden rows, which `verify` must find too.
    found = (x for x in check(program, manifest) if x.code != "W129")
    assert not [x.message for x in found if x.severity is Severity.ERROR]
    report = verify([program], manifest, delivers)
    report = with_verdicts(
        report, program, manifest, RunOptions(cache=cache, decides_liveness=True)
    )
    # A policy that only restricts writes hides no rows, so there is nothing to prove about it.
    provable = [x for x in report.findings if x.prop not in ("", 'policy "admins ban"')]
    unproved = {x.prop for x in provable if x.verdict != "proved" and not x.proved}
    unproved |= {x.prop.kind for x in report.verdicts if x.prop and verdict_of(x) != "proved"}
    return json_report(report), unproved


@pytest.fixture(scope="module")
def first_run(short_searches_on_one_core):
    report, unproved = verified(SHOP, cache := ModelCache())
    assert not unproved
    return report, json.dumps(cache.results)


@pytest.fixture
def warm(first_run):
    return ModelCache(json.loads(first_run[1]))


def calls_of(monkeypatch, owner, name):
    """Return a list that gets the arguments of each call of a function."""
    calls, original = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args: calls.append(args) or original(*args))
    return calls


EDITS = {
    "handler": ("_net(payment.cents)", "_net(payment.cents) - 1", RULE),
    "helper": ("cents - FEE", "FEE - cents", RULE),
    "type": ("Int [ge(0)]", "Int [ge(-1)]", RULE),
    "constant": ("FEE = 0", "FEE = 1", RULE),
    "policy": ("in bans { user == caller.user }", "in bans { user != caller.user }", POLICY),
    "handler under a policy": ("bans.has(req.user)", "bans.has(id)", POLICY),
    "helper of a timeout": (
        '{ transition(id, "done") }',
        '{ if id != "a" { transition(id, "done") } }',
        LIVENESS,
    ),
    "lemma of a timeout": ("notes.set(req.user, 1) }", "notes.set(req.user, 0) }", LIVENESS),
    "lemma of a policy": ("cards.set(user, user)", 'cards.set(user, "z")', 'policy "own card"'),
    "rule in soma.toml": (
        "[verify]",
        '[verify]\nonce = ["* -> paying"]\nat_most_one = ["done"]',
        "at most one done",
    ),
    "property in soma.toml": ('eventually = ["done"]', 'never = ["done"]', "never"),
}


@pytest.mark.parametrize("edit", EDITS)
def test_an_edit_gets_the_report_of_a_cold_run(edit, warm):
    old, new, broken = EDITS[edit]
    source, toml = SHOP.replace(old, new), TOML.replace(old, new)
    report, unproved = verified(source, warm, toml)
    assert unproved == {broken}
    assert report == verified(source, ModelCache(), toml)[0]


def test_an_edit_of_a_query_needs_no_solver(warm, first_run, monkeypatch):
    monkeypatch.delattr(Solver, "_send")
    assert verified(SHOP.replace("{ 1 }", "{ [1] }"), warm)[0] == first_run[0]


def test_the_solver_sees_only_the_edited_handler(warm, monkeypatch):
    sent = calls_of(monkeypatch, Solver, "_send")
    either = "if 7001 > len(_id) { _close(_id) } else { _close(_id) }"
    assert not verified(SHOP.replace("_close(_id)", either), warm)[1]
    assert {"7001" in commands for _, commands in sent if "(pop 2)" in commands} <= {True}


def test_an_obligation_that_has_held_is_built_again_only_for_the_edited_handler(warm, monkeypatch):
    obligations = calls_of(monkeypatch, Induction, "_counterexamples")
    formulas = calls_of(monkeypatch, queries, "script_of")
    edited = SHOP.replace(
        "notes.set(req.user, 1) }", 'if req.user != "a" { notes.set(req.user, 1) } }'
    )
    assert not verified(edited, warm)[1]
    names = {induction._steps[query].name for induction, query, _ in obligations}
    assert names == {"note", "request_card"}  # whose attempt without lemmas fails, as it did before
    assert not formulas


def test_the_cheap_facts_are_filtered_once_for_rules_policies_and_liveness(monkeypatch):
    inductions = calls_of(monkeypatch, Induction, "survivors")
    assert not verified(SHOP, None)[1]
    guesses = Counter(
        fact.statement
        for (induction,) in inductions
        for fact in induction._facts
        if not fact.is_given and fact.home == "paid"
    )
    assert set(guesses.values()) == {1}


def test_a_program_is_translated_and_compiled_once_and_proved_rules_are_searched_once(monkeypatch):
    translations = calls_of(monkeypatch, program_model, "translate_steps")
    compilations = calls_of(monkeypatch, compilation, "modules_of")
    searches = calls_of(monkeypatch, GuidedSearch, "run")
    source = SHOP.replace(
        '{ transition(id, "done") }', '{ if id != "a" { transition(id, "done") } }'
    )
    source = source.replace(
        "    rule ", '    rule "ones" for note in notes { note == 1 }\n    rule ', 1
    )
    assert verified(source, None, TOML)[1] == {LIVENESS}
    assert (len(translations), len(compilations), len(searches)) == (1, 1, 1)


@pytest.fixture
def two_cores(monkeypatch):
    monkeypatch.setattr(workers, "WORKERS", 2)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 1})
    others = threading.active_count() - 1  # of the test runner
    monkeypatch.setattr(threading, "active_count", lambda: len(threading.enumerate()) - others)


@pytest.mark.usefixtures("two_cores")
def test_a_second_core_gives_the_same_report_and_cache(first_run, monkeypatch):
    proofs = calls_of(monkeypatch, AccessProver, "prove")
    searches = calls_of(monkeypatch, GuidedSearch, "run")
    assert verified(SHOP, cache := ModelCache())[0] == first_run[0]
    assert json.loads(json.dumps(cache.results)) == json.loads(first_run[1])
    assert not proofs  # Those of the policies ran in another process.
    assert not searches


@pytest.mark.usefixtures("two_cores")
def test_a_required_policy_fails_on_a_second_core_too():
    source = SHOP.replace('"own ban" [read]', '"own ban" [read, proved]')
    assert '"required"' in verified(source.replace("bans.has(req.user)", "bans.has(id)"), None)[0]


@pytest.mark.usefixtures("two_cores")
def test_background_work_runs_beside_a_status_line_and_survives_a_crash():
    parent = os.getpid()
    with StatusLine(60), workers.in_background([]) as background:
        assert background.submit(note_process)() != [parent]
    with workers.in_background([]) as background:
        background.submit(note_process)
        assert background.submit(crash_elsewhere, parent)() == [parent]


def note_process(processes):
    processes.append(os.getpid())
    return processes


def crash_elsewhere(processes, parent):
    return processes if os.getpid() == parent else os._exit(1)


def test_a_full_cache_drops_its_oldest_results(monkeypatch, tmp_path):
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path))
    monkeypatch.setattr(result_cache, "ENTRY_BYTES_MAX", 100)
    result_cache.store_model_results("app.cell", dict.fromkeys("abc", "x" * 40))
    assert list(result_cache.load_model_results("app.cell")) == ["b", "c"]


@pytest.mark.parametrize("fault", ["others may write", "another owner", "damaged"])
def test_results_that_another_user_could_have_written_are_ignored(fault, monkeypatch, tmp_path):
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path))
    result_cache.store_model_results("app.cell", {"rule": "violated"})
    assert result_cache.load_model_results("app.cell") == {"rule": "violated"}
    [entry] = tmp_path.glob("check-models-*")
    if fault == "others may write":
        entry.chmod(0o666)
    elif fault == "another owner":
        monkeypatch.setattr(result_cache, "user_id", lambda: entry.stat().st_uid + 1)
    else:
        entry.write_bytes(entry.read_bytes().replace(b"violated", b"proved"))
    assert result_cache.load_model_results("app.cell") == {}


def test_programs_do_not_evict_the_results_of_each_other(monkeypatch, tmp_path):
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path))
    with result_cache.model_cache("a/main.cell") as a, result_cache.model_cache("b/main.cell") as b:
        a.store("proof", "of a")
        b.store("proof", "of b")
    assert result_cache.load_model_results("a/main.cell") == {"proof": "of a"}
    assert result_cache.load_model_results("b/main.cell") == {"proof": "of b"}


def test_an_interruption_keeps_each_proof_that_was_shown(monkeypatch, tmp_path):
    def interrupt(_proof):
        raise KeyboardInterrupt

    def prove(on_proof):
        program = load_text(SHOP, "shop.cell").program
        with result_cache.model_cache("shop.cell") as cache:
            return ProgramProofs(program, manifest_of(""), cache).prove(on_proof)

    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path))
    with pytest.raises(KeyboardInterrupt):
        prove(interrupt)
    monkeypatch.delattr(Solver, "_send")
    assert prove(None)[RULE].proved


def test_a_search_depends_on_the_literals_of_other_handlers():
    source = """cell Words {
        memory { kept: Map<Int, String> [persistent]  other: Map<Int, String> [persistent] }
        rule "r" for word in kept { !starts_with(uppercase(word), "CAD") }
        on keep(word: String) [POST "/a"] { kept.set(1, replace(word, "b", "c")) }
        on store(word: String) [POST "/b"] { if word == "WORD" { other.set(1, word) } }
    }"""
    before, _ = verified(source, cache := ModelCache(), "")
    edited = source.replace("WORD", "bad")
    assert before != verified(edited, cache, "")[0] == verified(edited, ModelCache(), "")[0]
