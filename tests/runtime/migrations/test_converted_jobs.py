"""`convert jobs` runs beside requests, and each job runs once with the arguments that it means."""

import pytest
import trio

from somac.data.migration_check import compare
from somart.core.base import limits
from somart.core.executor.job_binding import missing_for
from somart.core.jobs.job_admin import retry_jobs
from somart.core.model.migration_spec import MigrationSpec
from somart.core.schema.start import check_schema_blocking
from somart.core.storage.rows import TableEntry
from somart.core.txn.outbox.job_outbox import ATTEMPT, decode_job, ledger_key
from somart.testing import TestApp
from tests.runtime.migrations.deploy_law import SHORTER_SECONDS, compiled
from tests.runtime.migrations.deployments import SIZES, Deployment, request, wait_for
from tests.runtime.migrations.migration_programs import spec_of
from tests.runtime.migrations.migration_steps import (
    MANIFEST,
    call,
    finish,
    opened,
    started,
    step,
    stored,
)
from tests.runtime.migrations.version_pairs import SCALE

pytestmark = pytest.mark.slow

# Both forms have the same types, so a job that is converted twice, or not at all, goes unnoticed
# by validation.
SHOP = """cell Shop {
    SCALE
    memory { bills: List<Int> [persistent]  gates: Map<Int, Bool> [persistent] }
    STEPS
    on plan(euros: Int) [POST "/plan"] {
        later bill(euros * FACTOR) [tries forever, pause 200ms..200ms, unique "bill {euros}"]
        later quote(euros * FACTOR) [tries forever, pause 200ms..200ms]
    }
    on bill(amount: Int) { _record(amount) }
    on quote(amount: Int) -> Int [outside] { round(amount * 1000 / FACTOR) }
    on quote_done(amount: Int, millis: Int) { _record(amount)  bills.append(millis) }
    on _record(amount: Int) {
        require gates.has(1) else 503 "closed"
        bills.append(round(amount * 1000 / FACTOR))
    }
    on open_gate() [POST "/open"] { gates.set(1, true) }
    on report() [GET "/report"] { sort(bills.list) }
    on status(euros: Int) { job_status("bill {euros}")?.state }
}"""
TIMES_TEN = "convert jobs NAME(amount: Int) { { amount: amount * 10 } }"
STEPS = " ".join(TIMES_TEN.replace("NAME", name) for name in ("bill", "quote"))


def shop(version, scale=""):
    steps = "\n".join(f"migrate {number + 1} {{ {STEPS} }}" for number in range(version))
    return SHOP.replace("SCALE", scale).replace("STEPS", steps).replace("FACTOR", str(10**version))


def billed(count):
    return sorted(3 * [1000 * euros for euros in range(1, count + 1)])


def run_jobs(source, data):
    with TestApp(spec_of(source), data) as app:
        app.Shop.open_gate()
        app.clock.move(minutes=1)
        assert app.Shop.status(1) == "done"
        return app.Shop.report()


def amounts(app):
    return sorted({job["args"][0] for job in stored(app, "#outbox").values()})


@pytest.mark.parametrize("backend", SIZES)
def test_both_versions_enqueue_and_retry_during_a_deploy(backend, tmp_path, monkeypatch, request):
    for name, seconds in SHORTER_SECONDS.items():
        monkeypatch.setattr(limits, name, seconds)
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    old, new = (compiled(MANIFEST + shop(x, SCALE if backend == "raft" else "")) for x in (0, 1))
    assert {finding.weight for finding in compare(old, new)} == {"adds"}
    nodes = Deployment(backend, tmp_path, url)
    try:
        _roll_out(nodes, old, new)
    finally:
        nodes.stop(range(len(nodes.ports)))


def _roll_out(nodes, old, new):
    indexes, planned = range(len(nodes.ports)), []

    def plan_on_each_node():
        for port in nodes.ports:
            wait_for(lambda port=port: request(port, "/report")[0] == 200, nodes.logs)
            planned.append(request(port, "/plan", {"euros": len(planned) + 1})[0])

    assert not nodes.start(old, indexes)
    plan_on_each_node()
    for index in reversed(indexes):
        assert not nodes.replace(new, [index])
        plan_on_each_node()
    wait_for(lambda: "migration 1 of Shop: done" in nodes.logs(), nodes.logs)
    plan_on_each_node()
    assert {*planned, request(nodes.ports[0], "/open", {})[0]} == {200}
    wanted = billed(len(planned))
    wait_for(lambda: len(request(nodes.ports[0], "/report")[1]) >= len(wanted), nodes.logs)
    assert request(nodes.ports[0], "/report")[1] == wanted


@pytest.mark.parametrize("steps", [0, 9, 14, 99])
def test_jobs_of_every_version_run_however_far_the_migrations_are(tmp_path, steps):
    for version in range(3):
        started(shop(version), tmp_path, "plan", version + 1)
    with opened(shop(2), tmp_path) as app:
        for _ in range(steps):
            step(app, size=4)
        call(app, "plan", 4)
    # A held migration stays where it is, so the jobs must be converted on read.
    assert run_jobs(shop(2).replace("migrate 2", "migrate 2 [hold]"), tmp_path) == billed(4)


def test_a_finished_migration_can_be_emptied(tmp_path):
    started(shop(0), tmp_path, "plan", 1)
    started(shop(1), tmp_path, "plan", 2)
    with opened(shop(1), tmp_path) as app:
        finish(app)
    assert run_jobs(shop(1).replace(STEPS, ""), tmp_path) == billed(2)


def test_the_previous_version_leaves_the_new_jobs_alone(tmp_path):
    started(shop(0), tmp_path, "plan", 1)
    started(shop(1), tmp_path, "plan", 2)
    with opened(shop(0), tmp_path) as app:
        check_schema_blocking(app, print)
        jobs = map(decode_job, stored(app, "#outbox").values())
        assert {(job.args[0], missing_for(app, job)) for job in jobs} == {
            (1, ""),
            (20, "its arguments have the form of migration 1 of Shop"),
        }
    assert run_jobs(shop(1), tmp_path) == billed(2)


def test_a_running_job_is_converted_after_its_attempt(tmp_path):
    started(shop(0), tmp_path, "plan", 1)
    with opened(shop(1), tmp_path) as app:
        app.migrations.cells[0].is_serving = True
        outbox = app.outboxes[app.Shop]
        key = next(key for key, x in stored(app, "#outbox").items() if x["handler"] == "quote")
        attempt = app.attempt_tables[outbox], ledger_key(ATTEMPT, outbox, key)
        with app.transaction() as transaction:
            transaction.write(*attempt, TableEntry(["runner"]))
        assert all(step(app) for _ in range(30))
        assert amounts(app) == [1, 10]
        with app.transaction() as transaction:
            transaction.write(*attempt, None)
        finish(app)
        assert amounts(app) == [10]


@pytest.mark.parametrize("steps", range(8, 24, 2))
def test_a_conversion_that_an_earlier_release_has_begun_offline(tmp_path, monkeypatch, steps):
    for euros in (1, 2, 3):
        started(shop(0), tmp_path, "plan", euros)
    with monkeypatch.context() as released:
        released.setattr(MigrationSpec, "is_offline", True)
        with opened(shop(1), tmp_path) as app:
            for _ in range(steps):
                step(app, size=2)
    assert run_jobs(shop(1), tmp_path) == billed(3)


def test_jobs_that_the_program_cancels_are_converted_before_it_serves(tmp_path):
    new = shop(1).replace("on report", "on stop() { cancel bill(10) }\non report")
    (finding,) = (x for x in compare(spec_of(shop(0)), spec_of(new)) if x.weight == "stop")
    assert "since its jobs are cancelled" in finding.text
    started(shop(0), tmp_path, "plan", 1)
    with TestApp(spec_of(new), tmp_path) as app:
        app.Shop.stop()
        assert app.Shop.status(1) == "cancelled"


def test_a_job_that_cannot_be_converted_waits_for_a_corrected_conversion(tmp_path):
    started(shop(0), tmp_path, "plan", 1)
    failing = shop(1).replace("amount * 10 }", "10 % (amount - 1) }")
    with TestApp(spec_of(failing), tmp_path) as app, pytest.raises(Exception, match="convert job"):
        app.clock.move(minutes=1)
    with opened(shop(1), tmp_path) as app:
        jobs = [decode_job(row) for row in stored(app, "#outbox").values()]
        assert [(job.stage, job.tried, job.stopped) for job in jobs] == [("call", 1, True)] * 2
        trio.run(retry_jobs, app, "")
    assert run_jobs(shop(1), tmp_path) == billed(1)
