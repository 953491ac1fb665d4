"""No `undo` overtakes a call that a provider is still working on."""

import json
from collections import Counter
from contextlib import contextmanager, suppress
from functools import cache
from random import Random

import httpx
import pytest

from somart.core.errors import SomaError
from somart.core.jobs import job_admin, running_job
from somart.core.txn.outbox import job_failures
from somart.http_client import client
from somart.testing import TestApp
from tests.project.docs.pages import fences
from tests.runtime.migrations.migration_programs import spec_of
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

RUNS = 40
DELAYS = (0, 0, 0, 45, 200, 3 * 3600)
"""The seconds that the provider needs. The last exceeds all attempts of a step."""


class IdempotentProvider:
    """Follows Stripe: a key in use gets 409, and afterwards its first response again."""

    def __init__(self, clock, seed):
        self._clock, self._rng = clock, Random(seed)
        self._pending, self._statuses = {}, {}
        self.charged, self.provisioned = set(), set()

    def respond(self, request):
        self.catch_up()
        key, draw = request.headers["idempotency-key"], self._rng.random
        if draw() < 0.1:
            return self._rng.choice([429, 503])
        if key in self._pending:
            return 409
        if key not in self._statuses:
            action, run = request.url.path[1:], json.loads(request.read())["id"]
            delay = 0 if action == "refund" else self._rng.choice(DELAYS)
            self._pending[key] = self._clock.now.timestamp() + delay, action, run
            self.catch_up()
        if key in self._pending or draw() < 0.2:
            raise httpx.ReadTimeout("no response")
        return self._statuses[key]

    def catch_up(self):
        for key, (end, action, run) in sorted(self._pending.items(), key=lambda pair: pair[1]):
            if end <= self._clock.now.timestamp():
                del self._pending[key]
                self._statuses[key] = self._perform(action, run)

    def _perform(self, action, run):
        if action == "refund":
            self.charged.discard(run)
        elif self._rng.random() < 0.15:
            return 402
        else:
            (self.charged if action == "charge" else self.provisioned).add(run)
        return 200


@cache
def recipe():
    """Return the manual's program, with handlers to cancel a run and to read its state."""
    page = ROOT / "docs" / "recipes" / "workflows.md"
    [source] = (block.body for block in fences(page) if block.title == "billing.cell")
    more = "on withdraw(id: String) { cancel upgrade(id) }  on state(id: String) { get_status(id) }"
    return spec_of(source.replace("    on order(", f"    {more}\n    on order(", 1))


def operate(app, action, run):
    """Retry or abort a run as the dashboard does."""
    running = app.portal.value
    [cell] = running.top_level
    target = (cell,) if action is job_admin.abort_run else ()
    app.portal.call(app.clock.step, action, running, *target, cell.soma_workflows[0], run, "ann")


def outcomes(monkeypatch):
    """Count how runs end, if an operator retries the parked ones once a day."""
    runs, rng, counts = [f"u{number}" for number in range(RUNS)], Random(0), Counter()
    with TestApp(recipe(), None) as app:
        provider = IdempotentProvider(app.clock, seed=1)

        def respond(request):
            return httpx.Response(provider.respond(request), stream=httpx.ByteStream(b""))

        mock = httpx.AsyncClient(transport=httpx.MockTransport(respond), trust_env=False)
        monkeypatch.setattr(client, "_stub_for", lambda _: mock)
        for run in runs:
            app.Billing.order(run, 500)
            app.Billing.decide(run, rng.random() < 0.8)
        app.clock.move(seconds=5)
        for run in rng.sample(runs, RUNS // 4):
            app.Billing.withdraw(run)
        for _ in range(4):
            try:
                app.clock.move(days=1)
            except SomaError as dead_letters:
                counts["parked"] += str(dead_letters).count("its run is parked")
            for run in runs:
                operate(app, job_admin.retry_run, run)
        provider.catch_up()
        for run in runs:
            counts[app.Billing.state(run)] += 1
            counts["kept for nothing"] += run in provider.charged - provider.provisioned
    return counts


def test_the_recipe_keeps_no_money_for_nothing(monkeypatch):
    counts = outcomes(monkeypatch)
    assert counts["kept for nothing"] == 0
    assert counts["done"] + counts["failed"] == RUNS
    assert min(counts["done"], counts["failed"], counts["parked"]) > 0


@pytest.mark.parametrize("is_409_final", [True, False])
def test_it_does_if_a_call_in_flight_counts_as_failed(monkeypatch, is_409_final):
    monkeypatch.setattr(running_job, "is_settled", lambda *_: True)
    if is_409_final:
        monkeypatch.setattr(job_failures, "is_in_progress", lambda _: False)
    assert outcomes(monkeypatch)["kept for nothing"] > 0


CELL = """cell Shop {{
    workflow flow(id: String) {{
        undo {{ step undoing: refund() }}
        step calling: {step}
    }}
    on send(method: String) [outside] {{ http_request(method, "https://pay.example/", {{}}) }}
    on refund() [outside] {{ true }}
    on withdraw() {{ cancel flow("r") }}
    on state() {{ get_status("r") }}
}}"""
LOST = ConnectionError("reset")
POST = 'send("POST") [tries 2]'
program = cache(lambda step: spec_of(CELL.format(step=step)))


@contextmanager
def started(step, *statuses, data=None):
    with TestApp(program(step), data) as app:
        app.stub("* *", *(x if x is LOST else {"status": x} for x in statuses))
        with suppress(SomaError):  # a restarted node has the run already
            app.Shop.flow("r")
        yield app


def state_after(app, **span):
    """Return the run's state after some time, or "parked" if the log reports that."""
    try:
        app.clock.move(**span)
    except SomaError as error:
        return "parked" if "may still take effect" in str(error) else str(error)
    return app.Shop.state()


@pytest.mark.parametrize(
    ("step", "statuses", "state"),
    [
        (POST, [LOST], "parked"),
        (POST, [504], "parked"),
        (POST, [503, 409], "parked"),
        (POST, [LOST, 503], "parked"),
        (POST, [LOST, 401], "parked"),
        (POST, [LOST, 404], "parked"),
        (POST, [524], "parked"),
        (POST, [LOST, 402], "failed"),
        (POST, [500], "failed"),
        (POST, [409], "failed"),
        ('send("GET") [tries 2]', [LOST], "failed"),
        (POST + " else { abort }", [LOST], "parked"),
        (POST + " else { end unclear }", [LOST], "unclear"),
        ('all send(method) for method in ["POST", "PUT"] [tries 1]', [LOST, 200], "parked"),
    ],
)
def test_a_step_that_gives_up_parks_only_while_in_flight(step, statuses, state):
    with started(step, *statuses) as app:
        assert state_after(app, hours=1) == state


@pytest.mark.parametrize("step", [POST, 'send("POST") [tries forever]'])
def test_a_cancelled_run_is_parked_until_an_operator_aborts_it(step):
    with started(step, LOST) as app:
        app.clock.move(seconds=0.1)
        app.Shop.withdraw()
        assert state_after(app, days=1) == "parked"
        app.Shop.withdraw()
        assert state_after(app, days=1) == "parked"
        assert app.calls("refund") == []
        operate(app, job_admin.abort_run, "r")
        assert state_after(app, seconds=1) == "failed"
        assert len(app.calls("refund")) == 1


def test_a_restarted_node_knows_that_a_call_is_in_flight(tmp_path):
    step = 'send("POST") [tries 3]'
    with started(step, LOST, data=tmp_path) as app:
        app.clock.move(seconds=0.1)
    with started(step, 409, 200, data=tmp_path) as app:
        assert state_after(app, hours=1) == "done"
        assert len(app.calls("* *")) == 2
