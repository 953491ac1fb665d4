"""Sentry's SDK, with only its `init`, learns of each kind of failure and of no secret."""

import json

import pytest

from tests.support.nodes import ServedNode
from tests.support.sentry_receiver import TRACKING, SentryReceiver
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """setting SENTRY_DSN: String
setting API_KEY: String [secret]
cell Shop {
    memory {
        notes: Map<Int, String> [persistent]
        cards: Map<Int, String> [persistent, encrypted]
    }
    on track(dsn: String) -> Bool [python("tracking:start"), pure]
    on price(key: String) -> Int [python("prices:price"), pure]
    on far_price(key: String) -> Int [python("prices:price"), pure, process]
    on init() { track(SENTRY_DSN)  notes.set(1, "a private " + "note")  cards.set(1, "4242") }
    on _share(n: Int) { let note = notes[1]  idiv(len(note ?? ""), n) }
    on share(req: Request, n: Int) [GET "/share/{n}", user] { _share(n) }
    on login() [POST "/login", public] { sign_in("ann") }
    on refuse() [GET "/refuse", public] { fail(404, "no such thing") }
    on quote() [GET "/quote", public] { price(API_KEY) }
    on far_quote() [GET "/far", public] { far_price(API_KEY) }
    on card() [GET "/card", public] { idiv(len(cards[1] ?? ""), notes.len - 1) }
    on order() [POST "/order", public] { later mail(0) [tries 3, pause 1ms..2ms] }
    on mail(n: Int) { _share(n) }
    on begin() [POST "/begin", public] { ship("run-7") }
    workflow ship(id: String) {
        step packing: pack(id) [tries 1]
        end shipped
    }
    on pack(id: String) [outside] { idiv(1, len(id) - 5) }
    every 20ms { let _ = _share(0) }
    on pay(port: Int) [POST "/pay", public] { later charge(port) [tries 2, pause 1ms..2ms] }
    on charge(port: Int) [outside] {
        let url = "http://127.0.0.1:{port}/hook/{API_KEY}?note={notes[1]}"
        http_request("GET", url, { untrusted: false })
    }
    on charge_failed(port: Int, error: Map) { notes.set(2, "failed") }
}
"""
PRICES = """def price(key):
    try:
        return {}[key]
    except KeyError as error:
        raise RuntimeError("failed with url: /list/t0ken or list?key=t0ken") from error
"""
KEY = "a-secret-of-twenty-six-ch."


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    files = {"shop.cell": PROGRAM, "tracking.py": TRACKING, "prices.py": PRICES}
    for name, text in (files | {"soma.toml": '[package]\nname="shop"\n'}).items():
        (folder / name).write_text(text)
    with SentryReceiver() as sentry, pytest.MonkeyPatch.context() as patch:
        patch.setenv("SENTRY_DSN", sentry.dsn)
        patch.setenv("API_KEY", KEY)
        option = "--dashboard-behind-proxy"
        with ServedNode(folder, "n1", None, option, program=folder / "shop.cell") as node:
            patch.undo()
            yield node.wait_ready(), sentry


def reported(sentry, text):
    return wait_until(lambda: sentry.about(text), f"Sentry has an event about {text}")[0]


def frames_of(exception):
    return [(frame["lineno"], frame["function"]) for frame in exception["stacktrace"]["frames"]]


def test_a_request_is_reported_with_its_line_route_user_and_id(shop):
    node, sentry = shop
    cookie = node.request("POST", "/login")[2]["Set-Cookie"].partition(";")[0]
    assert node.request("GET", "/refuse")[0] == 404
    headers = {"Cookie": cookie, "X-Forwarded-For": "203.0.113.9", "X-Request-Id": "edge-1"}
    status, body, _ = node.request("GET", "/share/0", headers=headers)
    assert status == 500
    event = reported(sentry, "GET /share/{n} failed: division by zero")
    assert frames_of(event["exception"]["values"][-1]) == [(13, "share"), (12, "_share")]
    expected = {"user": "ann", "request_id": body["request_id"], "client_request_id": "edge-1"}
    assert expected.items() <= event["extra"].items()
    assert "shop.cell:12:" in event["extra"]["place"]
    assert "a private note" not in json.dumps(event)
    assert not sentry.about("no such thing")
    node.wait_for_log(rf"request {body['request_id']} failed: .*GET /share/{{n}} at \S*cell:12")


@pytest.mark.parametrize("path", ["/quote", "/far"])
def test_a_python_exception_keeps_its_causes_but_no_secret(shop, path):
    node, sentry = shop
    assert node.request("GET", path)[0] == 500
    event = reported(sentry, f"GET {path} failed")
    cause, raised, error = event["exception"]["values"]
    assert [cause["type"], raised["type"], error["type"]] == [
        "KeyError",
        "RuntimeError",
        "SomaError",
    ]
    assert (raised["value"], frames_of(raised)) == ("failed with url: … or list…", [(5, "price")])
    assert KEY not in json.dumps(event) + node.log
    assert "caused by KeyError: '[secret]'" in node.log


def test_encrypted_data_stays_out_of_a_report(shop):
    node, sentry = shop
    assert node.request("GET", "/card")[0] == 500
    event = reported(sentry, "GET /card failed: the call failed while it used encrypted data")
    assert not [x for x in event["exception"]["values"] if "division" in x["value"]]


def test_a_job_is_reported_at_its_first_and_its_last_attempt(shop):
    node, sentry = shop
    assert node.request("POST", "/order")[0] == 200
    wait_until(lambda: len(sentry.about("job Shop.mail")) >= 2, "the job has stopped")
    extras = [event["extra"] for event in sentry.about("job Shop.mail")]
    assert [(x["attempt"], x["outcome"]) for x in extras] == [(1, "retried"), (3, "dead letter")]


def test_a_timer_and_a_run_are_reported(shop):
    node, sentry = shop
    assert "shop.cell:12:" in reported(sentry, "timer Shop.every 20ms failed")["extra"]["place"]
    wait_until(lambda: node.log.count("tick error") > 5, "the timer fails again")
    assert node.request("POST", "/begin")[0] == 200
    assert reported(sentry, "ship.packing")["extra"]["run"] == "run-7"
    assert len(sentry.about("timer Shop")) == 1


def test_a_provider_that_is_down_is_counted_logged_and_reported_without_its_url(shop):
    node, sentry = shop  # The receiver responds to a GET with 501.
    assert node.request("POST", "/pay", {"port": sentry.server_port})[0] == 200
    node.wait_for_log("Shop.charge has given up: status code 501")
    assert 'handler="charge",result="failed"} 2' in node.get("/__soma/metrics")
    assert 'handler="charge",result="ok"} 0' in node.get("/__soma/metrics")
    assert [x for x in node.get("/__soma/state")["attention"] if x.get("handler") == "charge"]
    wait_until(lambda: len(sentry.about("job Shop.charge failed: status code 501")) == 2, "reports")
    event = json.dumps(sentry.about("job Shop.charge")[-1])
    assert f"127.0.0.1:{sentry.server_port}" in event
    assert not [text for text in (KEY, "private", "/hook") if text in event]
