"""Errors and the dashboard reveal nothing to remote clients, and secrets to no client."""

import json

import pytest
import trio

from somart.core.base.dashboard_token import dashboard_token
from somart.core.base.url_credentials import redacted, without_url_paths
from somart.core.errors import UNAVAILABLE, SomaError
from somart.core.http.messages.message import Request
from somart.core.node.options import ServeOptions
from somart.core.node.startup_banner import banner
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import attempt, respond, socket_of

PROGRAM = """cell A {
    memory {
        plain: Map<String, Any>
        vault: Map<String, Any> [encrypted]
    }
    on fill() { plain.set("k", { note: "row-1" })  vault.set("k", { note: "row-2" }) }
    on fail() { plain.get("k") + 1 }
    on ws(message: String) { fail() }
    on secret() { vault.get("k") + 1 }
    on parse() { decimal(vault.get("k").note) }
    on batch() { each 10 row in vault.values { plain.set("x", row + 1) } }
    on busy() { require vault.get("k") == () else 503 "closed for today" }
    MORE
}"""
REMOTE = {
    "another machine": (False, {}),
    "forwarding proxy": (True, {"headers": {b"x-forwarded-for": b"192.0.2.1"}}),
    "bare proxy": (True, {"http10": True}),
    "public name": (True, {"headers": {b"host": b"shop.example"}}),
}


def serve(more=""):
    served = Served(PROGRAM.replace("MORE", more))
    served.app.call("A", "fill")
    return served.site


def get(site, target, local=True, **options):
    return trio.run(respond, site, Request("GET", target, **options), local)


@pytest.mark.parametrize("client", REMOTE)
def test_a_remote_client_gets_a_fixed_text_and_the_id_of_a_log_line(client, capsys):
    site, (local, options) = serve(), REMOTE[client]
    request = Request("GET", "/fail", **options)
    bodies = (
        get(site, "/fail", local, **options).body,
        attempt(site, request, local).body,
        trio.run(socket_of(site, request, "", local).handle_message, "hello"),
    )
    log = capsys.readouterr().err.splitlines()
    for body in map(json.loads, bodies):
        request_id = body.pop("request_id")
        assert body == {"error": "internal server error"}
        assert any(request_id in line and "row-1" in line for line in log)


def test_local_errors_and_deliberate_rejections_keep_their_messages():
    site = serve()
    assert b"row-1" in get(site, "/fail").body
    assert get(site, "/busy", False).body == b'{"error": "closed for today"}'


def test_an_error_handler_gets_the_text_of_the_default_response():
    site = serve("on shape(e: Map) [error_handler] { [e.message] }")
    assert get(site, "/busy", False).body == b'["closed for today"]'
    response = get(site, "/fail", False)
    assert response.body == b'["internal server error"]'
    assert "Soma-Request-Id" in dict(response.headers)


@pytest.mark.parametrize(("target", "status"), [("/secret", 500), ("/parse", 422), ("/batch", 500)])
def test_encrypted_values_reach_neither_local_clients_nor_the_dashboard(target, status, capsys):
    site = serve()
    response = trio.run(respond, site, Request("POST", target), True)
    dashboard = get(site, f"/__soma/state?token={dashboard_token()}")
    assert (response.status, dashboard.status) == (status, 200)
    assert b"row-2" not in response.body + dashboard.body
    assert "row-2" in capsys.readouterr().err


@pytest.mark.parametrize("local", [True, False])
def test_an_outage_keeps_its_retry_fields_and_hides_the_database(local, monkeypatch):
    site, request = serve(), Request("POST", "/fill")
    reason = 'the database postgresql://db7:5432/shop is unavailable: no route to "db7"'
    error = SomaError(reason, UNAVAILABLE)
    error.stored = 3
    body = json.loads(attempt(site, request, local, failure=error).body)
    assert body["error"] == ("the database is unavailable" if local else "service unavailable")
    assert (body["definite"], body["stored"]) == (True, 3)
    monkeypatch.setattr(site.app, "start_failure", reason)
    ready = get(site, "/__soma/ready", local)
    assert (ready.status, b"db7" in ready.body) == (503, False)


@pytest.mark.parametrize("page", ["", "state", "cluster", "entity/k", "events"])
def test_the_dashboard_needs_the_token(page):
    site, path, query = serve(), f"/__soma/{page}", f"?token={dashboard_token()}"
    cookie = dict(get(site, f"/__soma/{query}").headers)["Set-Cookie"].partition(";")[0]
    assert get(site, path, headers={b"cookie": cookie.encode()}).status == 200
    assert get(site, path).status == get(site, f"{path}?token=%C3%A9").status == 403
    assert get(site, path + query, local=False).status == 403


@pytest.mark.parametrize(
    ("path", "shown"),
    [
        ("/v1/orders/17?page=2", "/v1/orders/17?page=2"),
        ("/services/T0/AAbbCCddEEffGGhhIIjjKKll", "/services/T0/…"),
        ("/api/webhooks/17/abc", "/api/webhooks/…"),
        ("/bot12345:AAbbCCddEEffGGhh/send?token=t", "/…/send?token=…"),
    ],
)
def test_urls_lose_their_secrets(path, shown):
    url = f"https://ann:pw@api.example{path}"
    assert redacted(url) == f"https://api.example{shown}"
    assert without_url_paths(f"{url}: status code 500") == "https://api.example/…: status code 500"


def test_the_banner_says_who_sees_error_details(capsys):
    site = serve()
    banner(site.log, site.app, site.app.spec.all_cells[0], ServeOptions(), 8080, "none")
    assert "error details: shown to" in capsys.readouterr().err
