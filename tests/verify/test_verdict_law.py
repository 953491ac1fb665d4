"""A sample of tests/soak/verdict_campaign.py, and false verdicts that the campaign must catch."""

import pytest
import verdict_trial
from verdict_programs import generate
from verdict_trial import Trial

from somac.plan import costs
from somac.plan.verdicts import Cost
from somac.prove import keys, liveness
from somac.prove.liveness import MachineLiveness
from somac.prove.tables import Tables
from somart.core.migrations import runner
from somart.core.rules.registry import Rules

pytestmark = pytest.mark.slow


async def unchecked(*_):
    pass


def returning(value):
    return lambda *_, **__: value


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
}
FIRST_SEEDS = {
    "refusing callback": 79,
    "cancel route": 83,
    "cancelled job": 153,
    "skipped job": 243,
    "migration": 22,
}
"""Where to begin, to save time."""


@pytest.mark.parametrize("seed", range(10))
def test_no_run_contradicts_a_verdict(seed):
    trial = Trial(seed)
    assert not trial.contradictions, trial.sample.text()


@pytest.mark.parametrize("name", REVERTED)
def test_the_law_finds_a_reverted_fix(name, monkeypatch):
    patch, part, symptom = REVERTED[name]
    seeds = (seed for seed in range(FIRST_SEEDS.get(name, 0), 600) if part in generate(seed).text())
    with monkeypatch.context() as reverted:
        reverted.setattr(*patch)
        seed = next(seed for seed in seeds if symptom in " ".join(Trial(seed).contradictions))
    assert symptom not in " ".join(Trial(seed).contradictions)
