"""Generated services behave the same under every law, and the comparison notices when not."""

from copy import deepcopy
from functools import cache
from itertools import count
from random import Random

import pytest

from somart.core.values.scalars import SCALARS
from tests.support.postgres import needs_postgres
from tests.system.model.laws.constructs import MISTAKES
from tests.system.model.laws.coverage import TRAITS, PairCoverage
from tests.system.model.laws.deployment import Deployment, expect_success
from tests.system.model.laws.transformations import LAWS, Law
from tests.system.model.laws.trial import LawTrial
from tests.system.model.laws.value_types import TYPES

pytestmark = pytest.mark.slow

SEEDS = range(14)
REWRITES = ["moved_cell", "helper", "let", "qualified_slots"]
INTERRUPTIONS = [name for name, law in LAWS.items() if law.interrupts]
RARE_LAWS = [name for name, law in LAWS.items() if law.share < 0.2]

drawn_trial = cache(LawTrial)


def first_trial(laws, *traits):
    """Return the trial of the first program that admits the laws and has the traits."""
    trials = (LawTrial(seed, laws) for seed in count())
    return next(t for t in trials if {*laws, *traits} <= {*t.admitted_laws(), *t.program.traits})


def assert_holds(trial):
    if mismatch := trial.mismatch():
        pytest.fail(trial.report(mismatch), pytrace=False)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_drawn_laws_hold(seed):
    assert_holds(drawn_trial(seed))


@pytest.mark.parametrize(
    "law",
    [
        pytest.param(name, marks=[needs_postgres] if LAWS[name].needs_postgres else [])
        for name in RARE_LAWS
    ],
)
def test_a_rare_law_holds_across_all_interruptions(law):
    assert_holds(first_trial([law, "moved_cell", *INTERRUPTIONS], "drawn_ids", "jobs"))


def test_a_tenant_may_be_in_another_file_and_its_data_may_move():
    assert_holds(first_trial([*REWRITES, "export_import"], "tenants"))


def test_a_waiting_run_may_hold_a_type_that_has_a_namesake():
    assert_holds(LawTrial(1798861659, ["namesakes"]))


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_is_reported_wherever_the_code_is(mistake):
    LawTrial(1, REWRITES).compare_with_mistake(mistake)


def test_the_short_run_has_every_trait_and_most_pairs():
    coverage = PairCoverage()
    for seed in SEEDS:
        coverage.add(drawn_trial(seed))
    assert {trait for trait in TRAITS if not coverage.trials[trait]} <= set(RARE_LAWS)
    assert 0 < len(coverage.missing()) < len(coverage.pairs), coverage.report()


def test_every_scalar_is_generated():
    assert set(SCALARS) <= set(TYPES)


def test_every_route_succeeds_in_some_program():
    statuses = {}
    for seed in SEEDS:
        for _, call, status, *_ in drawn_trial(seed).plain_run["responses"]:
            statuses.setdefault(call.target.partition("?")[0], set()).add(status)
    assert {path: seen for path, seen in statuses.items() if min(seen) >= 300} == {}
    assert {401, 403, 404, 409, 422} <= set().union(*statuses.values())


@pytest.mark.parametrize("law", REWRITES)
def test_a_rewrite_changes_the_source(law):
    program = drawn_trial(0).program
    with Deployment(deepcopy(program)) as deployment:
        LAWS[law].apply(deployment, Random(0))
        assert deployment.program.files() != program.files()


def miscount_edits(deployment, rng):
    for route in deployment.program.routes:
        route.body = route.body.replace("edits: 0,", "edits: -1,")


def add_a_warning(deployment, rng):
    deployment.program.add_section("on trim(text: String) { 1 }")


def store_an_unread_row(deployment, rng):
    expect_success("eval", *deployment.endpoint, "--write", "unread.append(1)")


@pytest.mark.soak
@pytest.mark.parametrize(
    ("false_law", "subject"),
    [
        (Law(miscount_edits, 0), "responses"),
        (Law(add_a_warning, 0), "diagnostics"),
        (Law(store_an_unread_row, 0, interrupts=True), "stored data"),
    ],
)
def test_a_false_law_is_found_and_singled_out(false_law, subject, monkeypatch):
    monkeypatch.setitem(LAWS, "false_law", false_law)
    trial = LawTrial(1, ["let", "false_law"])
    trial.program.add_slot("unread", "List<Int>")
    mismatch = trial.mismatch()
    assert mismatch.startswith(f"{subject}:")
    assert trial.report(mismatch).endswith("law_campaign 1 1 --laws false_law")
