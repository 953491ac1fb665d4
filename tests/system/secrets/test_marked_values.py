"""Marked values pass through a program. No secret one may be found where it must not be.

A marker's name says what it is: `masked…` has a secret's name, `sealed…` belongs to an encrypted
slot, and `open…` is unprotected. Each search must find the open ones, or it would prove nothing.
"""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from somart.core.base import limits
from tests.support.waiting import wait_until
from tests.system.secrets.markers import marked, markers_in

pytestmark = pytest.mark.slow

PROGRAM = """cell type Login { name: String, password: String }
cell Accounts {
    memory {
        logins: Map<String, Login>
        approved: Map<String, Bool>
        photos: Map<String, Bytes>
    }
    STRONG
    on link(token: String, page: String) [GET "/links/{token}/{page}", public] { len(token) }
    on save(login: Login) [POST "/slot", public] {
        logins.set("a", login)
        print(login)
        return login
    }
    on photo(photo: Bytes [body]) [POST "/photo", public] { photos.set("a", photo) }
    on queue(login: Login, token: String) [POST "/job", public] {
        later sync(login, token) [tries forever, pause 1h]
    }
    on sync(login: Login, token: String) [outside] {
        return { error: "{login.name} may not use {token} or {login.password}" }
    }
    on start(login: Login) [POST "/run", public] { onboard("a", [login]) }
    workflow onboard(id: String, forms: List<Login>) {
        step review: until approved.has(id) [timeout 3d]
        step creating: create(forms)
    }
    on create(forms: List<Login>) [outside] { len(forms) }
    on zqxopenmetricxqz(note: String, password: String) [POST "/error", public] {
        fail(500, "{note} is not {password}")
    }
    on reject(note: String, password: String) [POST "/rejection", public] {
        require note == password else 403 "{note} is not {password}"
    }
    on quote(login: Any) [POST "/quote", public, embed] { from_json(to_json(login)) + 1 }
}
cell Vault {
    memory { cards: Map<String, String> [encrypted, versioned] }
    STRONG
    on put(card: String) [POST "/card", public] { cards.set("a", card) }
    on card() -> String { cards["a"] ?? "" }
    on get() [POST "/card/read", public] { { card: cards["a"] } }
    on charge() [POST "/card/job", public] { later bill(cards["a"] ?? "") [in 1d] }
    on bill(card: String) [outside] { len(card) }
    on announce() [POST "/card/event", public] { publish("card", cards["a"]) }
    on listen() [GET "/card/events", public] { sse("card") }
    on begin() [POST "/card/run", public] { renew("b") }
    workflow renew(id: String) {
        let card = cards["a"] ?? ""
        step waiting: until cards.has(id) [timeout 3d]
        step billing: bill(card)
    }
}
cell Billing {
    STRONG
    on retry() [POST "/card/foreign", public] { later collect(Vault.card()) [in 1d] }
    on collect(card: String) { len(card) }
    on tell() [POST "/card/progress", public] { later report() }
    on report() [outside] { progress("card", Vault.card()) }
    on decline() [POST "/card/declined", public] { later refuse(Vault.card()) [tries 1] }
    on refuse(card: String) { fail(500, "declined {card}") }
}
cell Notes {
    memory { notes: Map<String, String> [encrypted] }
    EVENTUAL
    on note(note: String) [POST "/note", public] {
        notes.set("a", note)
        later file(note) [in 1d]
    }
    on file(note: String) { len(note) }
}
"""


class Traces(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.received += self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        """Suppress request logging."""


@pytest.fixture
def collector(monkeypatch):
    with ThreadingHTTPServer(("127.0.0.1", 0), Traces) as server:
        server.received = b""
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "100")
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def post(node, path, body=None, status=200, **headers):
    response = node.request("POST", path, body or {}, headers)
    assert response.status == status, response.body
    return response


def login(place):
    return {"name": marked(f"open{place}"), "password": marked(f"masked{place}")}


def send_masked_values(node):
    link = f"/links/{marked('maskedpath')}/{marked('openpath')}"
    node.get(f"{link}?api_key={marked('maskedquery')}&q={marked('openquery')}")
    assert node.request("GET", f"{link}/mistyped").status == 404
    assert node.request("DELETE", link).status == 405
    post(node, "/slot", login("slot"))
    assert node.exchange("POST", "/photo", marked("openbytes").encode()).status == 200
    post(node, "/job", {"login": login("job"), "token": marked("maskedargument")})
    post(node, "/run", login("run"))
    post(node, "/quote", {"login": login("quote")}, 500)
    for name, status in ("rejection", 403), ("error", 500):
        body = {"note": marked(f"open{name}"), "password": marked(f"masked{name}")}
        for _ in range(limits.REFUSALS_LEAST):  # the dashboard shows only frequent rejections
            post(node, f"/{name}", body, status)


def send_sealed_values(node, listener):
    """Each secret is the card for one step, so that a finding names the step that has leaked."""
    post(node, "/note", {"note": marked("sealednote")})
    for step in "job", "run", "foreign", "progress", "declined":
        post(node, "/card", {"card": marked(f"sealed{step}")})
        post(node, f"/card/{step}")
    post(node, "/card", {"card": marked("sealedresponse")})
    for _ in range(2):
        response = post(node, "/card/read", **{"Idempotency-Key": "k"})
        assert response.body == {"card": marked("sealedresponse")}
    assert response.headers["Idempotent-Replayed"]
    post(node, "/card", {"card": marked("sealedevent")})
    with listener.connect() as connection:
        connection.request("GET", "/card/events")
        stream = connection.getresponse()
        post(node, "/card/event")
        assert marked("sealedevent").encode() in next(line for line in stream if b"zq" in line)


def findings(content, expected, forbidden):
    """Return the secrets that a place has, and the open values that it lacks."""
    names = markers_in(content)
    missing = {f"open{name}" for name in expected.split()} - names
    return sorted(missing.union(name for name in names if name.startswith(forbidden)))


@pytest.mark.parametrize("log_format", ["json", pytest.param("text", marks=pytest.mark.soak)])
def test_no_secret_is_shown_or_stored(service, collector, log_format):
    count = 1 if service.backend == "one node" else 2
    with service.running(PROGRAM, "--verbose", "--log-format", log_format, count=count) as node:

        def page(path, body=None):
            method = "POST" if body else "GET"
            response = node.request(method, f"/__soma/{path}", body, service.operator)
            assert response.status == 200, response.body
            return json.dumps(response.body).encode()

        def jobs():
            return service.soma("calls", "list", "NODE")

        send_masked_values(node)
        wait_until(lambda: b"may not use" in page("state"), "the job has failed")
        # The verbose log has the arguments of a request, which are in no slot yet.
        logs = "".join(one.log for one in service.nodes).encode()
        send_sealed_values(node, service.nodes[-1])
        wait_until(lambda: b"POST /card/event" in collector.received, "the spans are exported")
        slots = page("slots?slot=Accounts.logins") + page("slots?slot=Vault.cards")
        rows = ({"do": "show", "slot": x, "key": "a"} for x in ("Accounts.logins", "Vault.cards"))
        shown = {
            "support page": (b"".join(page("rows", row) for row in rows), "slot"),
            "logs": (logs, "path query slot job run error rejection quote"),
            "traces": (collector.received, "path query error quote"),
            "dashboard": (page("state"), "job error rejection quote"),
            "entities": (page("entity/a") + page("entity/b"), "slot run"),
            "slots": (slots, "slot"),
            "metrics": (page("metrics"), "metric"),
            "soma calls": (jobs(), "job"),
            "soma show": (service.soma("show", node.address, "a"), "slot run"),
        }
        stored = {"files or dump": service.stored(), "backup": service.backup()}
        later_logs = "".join(one.log for one in service.nodes).encode()
    results = {place: findings(*shown[place], ("masked", "sealed")) for place in shown}
    results |= {place: findings(stored[place], "slot bytes job run", "sealed") for place in stored}
    results["later logs"] = findings(later_logs, "job", "masked")
    assert {place: names for place, names in results.items() if names} == {}
