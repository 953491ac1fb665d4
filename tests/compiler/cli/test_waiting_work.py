"""The metrics and the dashboard report work that waits, and each series starts at zero."""

import socket
import threading
from functools import partial

import pytest
from prometheus_client.parser import text_string_to_metric_families

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from somart.core.operations.status.node_overview import state_of
from tests.support.nodes import ServedNode
from tests.support.programs import compile_text
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """scale { replicas: 1 }
cell Shop [public] {
    memory { sent: Map<Int, Int> [persistent] }
    on order(id: Int) [POST "/orders"] { later mail(id)  later remind(id) [in 30d] }
    on mail(id: Int) { sent.set(id, 1) }
    on remind(id: Int) { sent.set(id, 2) }
    on newsletter() [POST "/newsletter"] {
        for id in range(0, 5) { later send(id) [rate 1 per 1h] }
    }
    on send(id: Int) { sent.set(id, 1) }
    on charges() [POST "/charges"] { later charge()  later charge_outside() }
    on charge() { response(402, "declined") }
    on charge_outside() [outside] { response(402, "declined") }
    on show() [GET "/sent"] { sent[1] }
    on pay(port: Int) [POST "/pay", effects] {
        let options = { json: sent[1], untrusted: false }
        let _ = http_request("POST", "http://127.0.0.1:{port}/", options)
        sent.set(1, 3)
    }
    on begin() [POST "/begin"] { ship("r1") }
    workflow ship(id: String) {
        undo { step unpacking: pack(id) [tries 1]  end unpacked }
        step packing: pack(id) [tries 1]
        end shipped
    }
    on pack(id: String) [outside] { idiv(1, len(id) - 2) }
    every day at 02:00 { sent.set(0, 0) }
    after 1ms { sent.set(0, idiv(1, sent[-1] ?? 0)) }
}
"""
NIGHTLY = 'every day at 02:00 in "UTC"'


def start(folder, url, *options):
    (folder / "shop.cell").write_text(PROGRAM)
    manifest = '[package]\nname = "shop"\n[serve]\nqueue_timeout = 1\n'
    (folder / "soma.toml").write_text(manifest)
    options = ("--dashboard-behind-proxy", "--metrics-port", "0", *options)
    return ServedNode(folder, "n1", url, *options, program=folder / "shop.cell")


def metric(node, name, **labels):
    """Return the highest value of the matching series, of which there must be one."""
    families = text_string_to_metric_families(node.get("/__soma/metrics"))
    samples = [sample for family in families for sample in family.samples if sample.name == name]
    return max(sample.value for sample in samples if labels.items() <= sample.labels.items())


def waiting(state):
    return [item for item in state["attention"] if item["kind"] == "waiting"]


def test_series_start_at_zero_and_follow_timers_and_runs(tmp_path):
    with start(tmp_path, None) as node:
        node.wait_ready()
        for handler in ("order", "mail", "ship.packing", "ship.packing (done)", NIGHTLY):
            assert metric(node, "soma_calls_total", handler=handler, result="failed") == 0
        assert metric(node, "soma_http_requests_total", route="/orders", status="500") == 0
        for name in ("due_jobs", "oldest_due_job_seconds", "retried_jobs", "parked_runs"):
            assert metric(node, f"soma_{name}") == 0
        failure = "soma_timer_last_failure_timestamp_seconds"
        wait_until(lambda: metric(node, failure, timer="after 1ms"), "the timer has failed")
        assert metric(node, "soma_timer_last_success_timestamp_seconds", timer="after 1ms") == 0
        node.request("POST", "/begin")
        wait_until(lambda: metric(node, "soma_parked_runs", workflow="ship") == 1, "a run parks")


def test_due_jobs_are_told_from_later_ones_on_every_worker(tmp_path, database_url):
    with start(tmp_path, database_url, "--role", "web", "--workers", "2") as node:
        node.wait_ready()
        for number in range(3):
            assert node.request("POST", "/orders", {"id": number})[0] == 200
        wait_until(lambda: metric(node, "soma_due_jobs", handler="mail") == 3, "the jobs are due")
        assert metric(node, "soma_oldest_due_job_seconds", handler="mail") > 0
        assert metric(node, "soma_due_jobs", handler="remind") == 0
        port = int(node.wait_for_log(r"metrics: http://localhost:(\d+)")[1])
        with socket.create_connection(("127.0.0.1", port), 30) as scraper:
            scraper.sendall(b"GET /metrics HTTP/1.1\r\nHost: node\r\n\r\n")
            with scraper.makefile() as response:
                assert 'soma_worker_up{worker="2"}' in response.read()


def test_overdue_jobs_degrade_the_verdict(monkeypatch):
    spec = compile_text(PROGRAM, path="shop.cell")
    with App(spec, StandaloneEngine()) as app:
        app.call("Shop", "order", [1])
        assert state_of(app, {}, None)["verdict"]["word"] == "Healthy"
        later = app.engine.clock() + 61_000
        monkeypatch.setattr(app.engine, "clock", lambda: later)
        state = state_of(app, {}, None)
    assert state["verdict"]["word"] == "Degraded"
    [item] = waiting(state)
    assert item["message"].startswith("Shop.mail has 1 job overdue, and no node runs any")


def test_a_new_job_does_not_hide_an_overdue_one(monkeypatch):
    spec = compile_text(PROGRAM, path="shop.cell")
    with App(spec, StandaloneEngine()) as app:
        app.call("Shop", "order", [1])
        now = app.engine.clock() + 61_000
        monkeypatch.setattr(app.engine, "clock", lambda: now)
        app.call("Shop", "order", [2])
        now += 5_000
        [item] = waiting(state_of(app, {}, None))
    assert item["message"].startswith("Shop.mail has 2 jobs overdue")


def test_a_declined_request_of_a_job_is_no_failure(tmp_path):
    with start(tmp_path, None) as node:
        node.wait_ready()
        assert node.request("POST", "/charges")[0] == 200
        for handler in ("charge", "charge_outside"):
            refused = partial(metric, node, "soma_calls_total", handler=handler, result="refused")
            wait_until(refused, f"{handler} is declined")
            assert metric(node, "soma_calls_total", handler=handler, result="failed") == 0


def test_jobs_that_wait_for_their_rate_are_not_late(tmp_path):
    with start(tmp_path, None) as node:
        node.wait_ready()
        assert node.request("POST", "/newsletter")[0] == 200
        wait_until(lambda: metric(node, "soma_due_jobs", handler="send") == 4, "one has run")
        assert metric(node, "soma_oldest_due_job_seconds", handler="send") == 0


def test_the_call_that_blocks_a_cell_is_named_until_it_ends(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as provider, start(tmp_path, None) as node:
        node.wait_ready()
        provider.settimeout(30)
        order = {"port": provider.getsockname()[1]}
        payer = threading.Thread(target=node.request, args=("POST", "/pay", order))
        payer.start()
        with provider.accept()[0]:
            assert node.request("GET", "/sent")[0] == 503
            assert metric(node, "soma_blocking_call_seconds", cell="Shop") >= 1
            assert metric(node, "soma_oldest_call_seconds", kind="request") >= 1
            messages = sorted(item["message"] for item in waiting(node.get("/__soma/state")))
            assert messages[0] == "1 request got status 503 because the node is overloaded"
            assert messages[1].startswith("Shop.pay blocks the other calls of Shop")
        payer.join()
        assert metric(node, "soma_blocking_call_seconds") == 0
