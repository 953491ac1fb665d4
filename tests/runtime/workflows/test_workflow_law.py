"""A workflow has the effects of its sequential reading, whatever happens to its nodes."""

import re

import pytest
import trio

from somart.core.executor.continued_runs import ContinuedRuns
from somart.core.schema.step_change import StepChange
from somart.core.workflows.run_jobs import RunJobs
from somart.core.workflows.watches import Watches
from somart.core.workflows.workflow import Workflow
from tests.runtime.migrations.migration_programs import one_quick
from tests.runtime.workflows.workflow_law import check_law
from tests.runtime.workflows.workflow_programs import CELL, RETRIES
from tests.runtime.workflows.workflow_trial import (
    POLL_SECONDS,
    Provider,
    call,
    fault,
    run_on_backend,
)
from tests.support.postgres import needs_postgres

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("seed", "backend"), [(9, "memory"), (2, "sqlite"), (8, "raft-3")])
def test_the_law_holds(seed, backend):
    check_law(seed, backend)


@needs_postgres
def test_the_law_holds_on_postgresql():
    check_law(7, "postgres-3")


def do_nothing(*_):
    pass


def with_random_key(jobs, job, record, *purpose, enqueue=RunJobs.enqueue):
    enqueue(jobs, job, record, *purpose, jobs._app.new_key())


REVERTED_FIXES = {
    "variables": (18, Workflow, "assign", do_nothing, "differs from its reading"),
    "refusal": (24, Workflow, "accept", do_nothing, "are stuck"),
    "foreign key": (6, Workflow, "check", do_nothing, "are stuck"),
    "abort": (6, RunJobs, "withdraw", do_nothing, "has started after an abort"),
    "restore": (6, RunJobs, "enqueue", with_random_key, "a call has two keys"),
    "signal": (18, Watches, "signal", do_nothing, "are stuck"),
    "inserted step": (6, ContinuedRuns, "admit", do_nothing, "are stuck"),
    "callee": (23, StepChange, "has_other_call", False, "wrong verdict"),
}
"""A seed, the attribute to replace, its replacement, and the symptom."""


@pytest.mark.parametrize("seed", sorted({seed for seed, *_ in REVERTED_FIXES.values()}))
def test_the_law_holds_where_it_needs_a_fix(seed):
    check_law(seed, "standalone", seeds_per_program=3)


@pytest.mark.soak
@pytest.mark.parametrize("fix", REVERTED_FIXES)
def test_the_law_fails_without_a_fix(fix, monkeypatch):
    seed, *replacement, symptom = REVERTED_FIXES[fix]
    check_law(seed, "standalone", seeds_per_program=3)
    monkeypatch.setattr(*replacement)
    with pytest.raises((AssertionError, ExceptionGroup)) as failure:
        check_law(seed, "standalone", seeds_per_program=3)
    assert re.search(symptom, repr(failure.value))


@pytest.mark.parametrize("parts", one_quick(100, 2000))
def test_compensation_starts_once_after_all_parts_have_ended(parts):
    body = f"""undo {{ step undoing: act(id, "u", 0) {RETRIES} }}
        step parts: let sizes = all act(id, "p", n) for n in range(0, {parts}) [at_once 20]"""
    provider = Provider(0, lambda _run, _name, n: None if n in (3, 70) else 1, lost_share=0)

    async def script(cluster):
        await call(cluster, 0, "begin", 1)
        while len(provider.effects) < parts // 2:  # noqa: ASYNC110
            await trio.sleep(POLL_SECONDS)
        await cluster.inject(fault("crash"))
        while (await call(cluster, 0, "report", 1))[0] != "failed":  # noqa: ASYNC110
            await trio.sleep(POLL_SECONDS)

    run_on_backend("sqlite", lambda *_: CELL.format(scale="", body=body), 0, provider, script)
    assert [name for _, name, _ in provider.effects.values()] == ["p"] * (parts - 2) + ["u"]
