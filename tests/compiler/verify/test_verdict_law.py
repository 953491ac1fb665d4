"""A sample of tests/soak/verdict_campaign.py, and false verdicts that the campaign must catch."""

from itertools import count

import pytest

from somac.plan import costs
from somac.plan.amounts import Amount, Amounts
from somac.plan.verdicts import Cost
from somac.typecheck.rules import calls
from somac.verify.prover.goals import liveness, policy_comparison
from somac.verify.prover.goals.access import AccessProver
from somac.verify.prover.goals.liveness import MachineLiveness
from somac.verify.prover.memory_model.tables import Tables
from somac.verify.prover.symbolic import conversions, keys, request_values, steps
from somac.verify.prover.symbolic.callers import job_caller
from somac.verify.prover.symbolic.execution import Execution
from somac.verify.prover.symbolic.interpreter import Interpreter
from somac.verify.scheduler import policy_verification
from somac.verify.search.counterexamples.confirmation import Confirmation
from somac.verify.search.searches import search
from somac.verify.verdicts import policy_verdicts
from somart.core.migrations import runner
from somart.core.rules.registry import Rules
from tests.compiler.verify import verdict_trial
from tests.compiler.verify.verdict_hidden_programs import generate_with_hidden_rows
from tests.compiler.verify.verdict_pages import PageTrial
from tests.compiler.verify.verdict_programs import generate
from tests.compiler.verify.verdict_requests import RequestTrial, generate_with_requests
from tests.compiler.verify.verdict_trial import Trial
from tests.compiler.verify.verdict_user_programs import NOBODY, generate_with_users
from tests.support.soak_cases import ci_keeps

pytestmark = pytest.mark.slow


async def unchecked(*_):
    pass


def returning(value):
    return lambda *_, **__: value


USER_NUMBERS = count()


def chosen_user(machine, body):
    """Return a new caller each time, with a name that lets the proof choose it."""
    run = Execution(f"probe user {next(USER_NUMBERS)}", machine._context.types)
    return job_caller(run, machine._context.program, body)


GRAPH_ONLY = verdict_trial, "with_liveness", lambda report, *_: report
NO_HIDDEN_WORK = costs, "_hidden_work", returning(Cost())
STAYS = "eventually is proved"

# The patch, a part of the programs that it affects, and a part of the contradiction.
REVERTED = {
    "failing timeout": (GRAPH_ONLY, 'paying { require notes.has("order', STAYS),
    "idle timeout": (GRAPH_ONLY, "paying { if orders[_id]", STAYS),
    "refusing callback": (GRAPH_ONLY, "Int) { require notes.len", STAYS),
    "cancel route": (GRAPH_ONLY, '"/drop"] {\n transition', STAYS),
    "cancelled job": ((liveness, "_cancels", returning(liveness.FALSE)), "(id)\n \n }", STAYS),
    "skipped job": ((MachineLiveness, "_entry_without_job", returning(None)), "{ later", STAYS),
    "import": ((Rules, "check_unenforced", unchecked), '"books"', "after an import"),
    "migration": ((runner, "affected_rules", returning([])), "b, refunded: b.refunded *", "deploy"),
    "respelled key": ((keys, "_has_spellings", returning(False)), "UUID", "'books' is false"),
    "two processes": ((Tables, "per_process", returning(())), "ephemeral", "'one ticket' is false"),
    "count": (NO_HIDDEN_WORK, "|> count", "query reads"),
    "client limit": (NO_HIDDEN_WORK, "take(x)", "query reads"),
    "unique list": (NO_HIDDEN_WORK, "List<Item> [persistent, unique", "query reads"),
    "take": ((costs._QueryCost, "_may_read_all", returning(False)), "contains(", "hides a scan"),
    "callback with ?": ((Interpreter, "_returns_to_runtime", returning(False)), "0 > 1", STAYS),
    "spread": ((Amounts, "_is_validated", returning(True)), "wider", "query reads"),
    "negative count": ((Amount, "is_natural", True), "0, -1", "query reads"),
}
AS_CALLER = search, "call_as", lambda _caller, _cause, check: check()
NO_REPLAY = Confirmation, "of_violation", returning("")
NO_COMPARISON = AccessProver, "compare_outcomes", returning([])
NO_CHECKS = policy_verification, "absence_checks", returning([])
ANY_PARTS = (liveness, "parts_are_valid", returning(liveness.TRUE))
REVERTED_FOR_USERS = {
    "rule under a policy": ([AS_CALLER, NO_REPLAY], "top_up", "does not replay"),
    "check in a bypass": ([NO_COMPARISON, NO_CHECKS], "_grant_unless", "the policy is proved"),
    "check of a read": ([NO_COMPARISON], "if bans.has(req.user) {", "the policy is proved"),
    "default": (
        [(conversions, "default_of", lambda x, _: NOBODY)],
        "sha256",
        "'no owner' is false",
    ),
    "impossible call": ([(MachineLiveness, "blocked_routes", returning(None))], "decided", STAYS),
    "invalid argument": (
        [(steps, "passes_checks", returning(liveness.TRUE)), ANY_PARTS],
        '== "yes"',
        STAYS,
    ),
    "function of a pattern": ([ANY_PARTS], "lowercase(code)", STAYS),
}
REVERTED_FOR_HIDDEN_ROWS = {
    "argument of a job": (
        [(policy_comparison._Recorder, "_hands_over", returning(False))],
        "later admit",
        "the policy is proved",
    ),
    "query behind an import": (
        [(policy_verdicts, "_proved_statement", returning("no check is switched off"))],
        "b.n == 0",
        "the policy is proved",
    ),
    "user of a run": ([(MachineLiveness, "_user_of", chosen_user)], "decisions { contains", STAYS),
}
ANY_VALUE = steps, "can_be_sent", returning(liveness.TRUE)
REVERTED_FOR_REQUESTS = {
    "empty id": (ANY_VALUE, 'name: String ) [POST "/orders"]'),
    "header": (ANY_VALUE, "[header]"),
    "cookie": (ANY_VALUE, "[cookie]"),
    "more specific route": ((request_values, "_rival_segments", returning([])), "approve_all"),
    "route with a suffix": ((request_values, "_lacks", returning(liveness.TRUE)), "export"),
    "second variable": ((request_values, "_lacks", returning(liveness.TRUE)), "{by}-{id}"),
    "variant in a path": ((request_values, "_words", returning([])), 'Kind ) [POST "/approvals/'),
    "variant in a cookie": ((request_values, "_words", returning([])), "Kind [cookie]"),
    "() beside a default": (ANY_VALUE, "[query] = "),
    "path of the runtime": ((request_values, "_rival_segments", returning([])), '"/{id}/yes"'),
}
FIRST_SEEDS = {
    "refusing callback": 79,
    "cancel route": 84,
    "cancelled job": 153,
    "skipped job": 243,
    "migration": 22,
    "idle timeout": 55,
    "rule under a policy": 8,
    "check in a bypass": 35,
    "impossible call": 52,
    "invalid argument": 204,
    "function of a pattern": 12,
    "callback with ?": 80,
}
"""Where to begin, to save time."""


@pytest.mark.parametrize("generator", [generate, generate_with_users])
@pytest.mark.parametrize("seed", ci_keeps(range(10), *range(4)))
def test_no_run_contradicts_a_verdict(seed, generator):
    trial = Trial(seed, generator)
    assert not trial.contradictions, trial.sample.text()


@pytest.mark.parametrize("seed", range(6))
def test_no_hidden_row_contradicts_a_verdict(seed):
    trial = Trial(seed, generate_with_hidden_rows)
    assert not trial.contradictions, trial.sample.text()


@pytest.mark.parametrize("seed", range(10))
def test_requests_reach_every_entity_that_a_proof_covers(seed):
    trial = RequestTrial(seed)
    assert not trial.contradictions, trial.sample.text()


@pytest.mark.parametrize("seed", ci_keeps(range(10), *range(3)))
def test_no_button_contradicts_a_verdict(seed):
    trial = PageTrial(seed)
    assert not trial.contradictions, trial.sample.text()
    assert trial.counts["rules proved"]
    assert trial.counts["buttons pressed"] + trial.counts["buttons rejected"]


@pytest.mark.soak
def test_the_law_for_pages_finds_a_button_that_is_not_validated(monkeypatch):
    monkeypatch.setattr(calls, "_has_constrained_fields", returning(False))
    assert any("after the button" in " ".join(PageTrial(x).contradictions) for x in range(10))


def check_reverted(monkeypatch, name, generator, patches, part, symptom, trial=Trial):
    def shows(seed):
        return symptom in " ".join(trial(seed, generator).contradictions)

    seeds = (x for x in range(FIRST_SEEDS.get(name, 0), 300) if part in generator(x).text())
    with monkeypatch.context() as reverted:
        for patch in patches:
            reverted.setattr(*patch)
        seed = next(filter(shows, seeds))
    assert not shows(seed)


@pytest.mark.soak
@pytest.mark.parametrize("name", REVERTED)
def test_the_law_finds_a_reverted_fix(name, monkeypatch):
    patch, *signs = REVERTED[name]
    check_reverted(monkeypatch, name, generate, [patch], *signs)


@pytest.mark.soak
@pytest.mark.parametrize("name", REVERTED_FOR_USERS)
def test_the_law_for_several_users_finds_a_reverted_fix(name, monkeypatch):
    check_reverted(monkeypatch, name, generate_with_users, *REVERTED_FOR_USERS[name])


@pytest.mark.soak
@pytest.mark.parametrize("name", REVERTED_FOR_HIDDEN_ROWS)
def test_the_law_for_hidden_rows_finds_a_reverted_fix(name, monkeypatch):
    check_reverted(monkeypatch, name, generate_with_hidden_rows, *REVERTED_FOR_HIDDEN_ROWS[name])


@pytest.mark.soak
@pytest.mark.parametrize("name", REVERTED_FOR_REQUESTS)
def test_the_law_for_requests_finds_a_reverted_fix(name, monkeypatch):
    patch, part = REVERTED_FOR_REQUESTS[name]
    check_reverted(monkeypatch, name, generate_with_requests, [patch], part, STAYS, RequestTrial)
