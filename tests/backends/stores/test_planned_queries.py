"""Properties of the planner on random pipelines: results, verdicts and refactorings."""

import os
from functools import partial
from random import Random

import pytest

from somac.check.storage.query_costs import cost_verdicts
from somac.reports.query_plans import plans
from somart.core.base import limits
from somart.core.model.query_plan import Plan
from somart.core.storage.index_ranges import IndexUnusable
from somart.core.txn.slots.slot_queries import SlotQueries
from somart.core.txn.transaction import CURRENT, Transaction
from tests.backends.stores.engine_hosts import BACKENDS, host_of, run, standalone
from tests.backends.stores.query_programs import call, loaded
from tests.support.programs import compile_program
from tests.system.simulation.random_pipelines import (
    ENDS,
    FORMS,
    REPORTS,
    WORDS,
    RandomQuery,
    program_text,
)

pytestmark = pytest.mark.slow

SEED = os.environ.get("TEST_SEED", "")
KEY_TYPES = ["String", "Int"]


def compare_with_naive(host, rng, key_type, scale, count, has_indexes=True):
    queries = [RandomQuery(rng, REPORTS if at % 3 == 2 else ENDS) for at in range(count)]
    texts = [one.handlers(f"q{at}", rng.choice(FORMS)) for at, one in enumerate(queries)]
    naive = [one.handlers(f"naive{at}", "naive") for at, one in enumerate(queries)]
    program = loaded(program_text(texts + naive, key_type, scale))
    costs = {one.name: one.cost for one in cost_verdicts(program)}
    assert sum(not costs[f"q{at}"].growth for at in range(count)) >= count // 12

    async def measured(cell, name, args, is_first):
        transaction, cost = CURRENT.get(), costs[name]
        before = transaction.rows_read
        result = await call(cell, name, *args)
        if has_indexes and not cost.growth:
            assert transaction.rows_read - before <= cost.rows.constant, (name, cost)
            assert not is_first or transaction.round_trips <= cost.round_trips.constant, name
        return result

    async def compare(cell, at, args, writes):
        for write in writes:
            await measured(cell, "put", write, write is writes[0])
        try:
            found = await measured(cell, f"q{at}", args, not writes)
            assert repr(found) == repr(await call(cell, f"naive{at}", *args))
        except AssertionError as error:
            raise AssertionError(f"{texts[at]} with {args}: {error}") from None

    async def test(calls):
        for number in range(40):
            await calls.at(0, "put", number, rng.randrange(10**6))
        app = calls.apps[0]
        cell = app.cells["Shop"]
        for at in range(count):
            for written in (0, 0, 3):
                args = rng.randrange(4), rng.choice([None, 1]), rng.choice(WORDS)
                writes = [(rng.randrange(45), rng.randrange(10**6)) for _ in range(written)]
                await app.run(cell, True, partial(compare, cell, at, args, writes))

    run(host, compile_program(program), test, seconds=120)


@pytest.mark.parametrize("backend", BACKENDS)
def test_plans_give_naive_results_within_their_verdicts(backend, request):
    scale = BACKENDS[backend][1]
    scale = f"scale {{ replicas: 3, {scale.replace('brief, kept', 'marks')}, tolerance: 1 }}"
    rng = Random(SEED + backend)
    compare_with_naive(host_of(backend, request), rng, rng.choice(KEY_TYPES), scale, 24)


@pytest.fixture
def only_packaged_plans(monkeypatch):
    """Fail if the runtime chooses indexes, or reads other ones than the planner would choose."""
    find_plan, unpackaged = SlotQueries.plan, []

    def checked(queries, steps, clauses):
        paths = Plan(queries.layout, steps, clauses).paths
        with monkeypatch.context() as patch:
            patch.setattr(
                Plan, "_choose_paths", lambda _: unpackaged.append((steps, clauses)) or paths
            )
            plan = find_plan(queries, steps, clauses)
        assert plan.paths == paths
        return plan

    monkeypatch.setattr(SlotQueries, "plan", checked)
    yield
    shapes = [f"{steps} {clauses}" for steps, clauses in unpackaged if clauses]
    assert not shapes, "\n".join(shapes)


@pytest.mark.usefixtures("only_packaged_plans")
@pytest.mark.parametrize("key_type", KEY_TYPES)
def test_short_pages_change_no_result(key_type, monkeypatch):
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 7)
    monkeypatch.setattr(limits, "QUERY_PROBE_KEYS", 4)
    compare_with_naive(standalone, Random(f"{SEED}{key_type}"), key_type, "", 50)


def test_queries_scan_while_their_indexes_are_unusable(monkeypatch):
    def unusable(*_):
        raise IndexUnusable

    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 7)
    monkeypatch.setattr(Transaction, "read_index", unusable)
    compare_with_naive(standalone, Random(SEED), "Int", "", 50, has_indexes=False)


@pytest.mark.parametrize("key", KEY_TYPES)
def test_extracting_a_let_or_a_helper_keeps_the_plan(key):
    rng = Random(SEED + key)
    queries = [RandomQuery(rng) for _ in range(40)]

    def planned(form):
        handlers = [one.handlers(f"q{at}", form) for at, one in enumerate(queries)]
        program = loaded(program_text(handlers, key))
        found = {plan.body.name.strip("_"): plan.lines for plan in plans(program)}
        costs = {one.name: one.cost for one in cost_verdicts(program)}
        return {name: (found[name], costs[name].growth or str(costs[name])) for name in found}

    plain = planned("plain")
    for form in FORMS[1:]:
        for name, found in planned(form).items():
            assert found == plain[name], queries[int(name[1:])].handlers(name, form)
