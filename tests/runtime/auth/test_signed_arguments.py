"""A signed handler gets its arguments from the signed body alone, on every route."""

import hmac

import pytest

from somac.manifest import Manifest, WebhookSection
from tests.runtime.auth.served_programs import Served

PROGRAM = """
cell Pay {
    on paid(event: Map) [signed(github)] { event }
    on refund(order: String, cents: Int = 1) [signed(github)] { [order, cents] }
    on noted(event: Map, req: Request) [signed(github)] { event }
    on raw(text: String) [signed(github)] { [text] }
}
cell Other {
    on paid(event: Map) [signed(github)] { event }
}
"""
MANIFEST = Manifest(webhooks={"github": WebhookSection(secret="env:HOOK")})
SECRET = "the secret of the webhook"
EVENT = b'{"order": "o1"}'
FORGED = "%7B%22order%22:%22o2%22%7D"
ROUTES = ["/paid", "/noted", "/signal/paid", "/signal/noted", "/Pay/paid", "/Other/paid"]


def sender(program):
    served = Served(program, MANIFEST, {"HOOK": SECRET})

    def send(method, target, body=EVENT, **headers):
        signature = "sha256=" + hmac.new(SECRET.encode(), body, "sha256").hexdigest()
        return served.ask(method, target, body, {"X-Hub-Signature-256": signature, **headers})

    return send


@pytest.fixture(scope="module")
def send():
    return sender(PROGRAM)


@pytest.mark.parametrize("method", ["POST", "GET"])
@pytest.mark.parametrize("route", ROUTES)
def test_the_url_cannot_replace_the_body(send, method, route):
    assert send(method, route).json == {"order": "o1"}
    assert send(method, f"{route}?x={FORGED}").json == {"order": "o1"}
    rejected = send(method, f"{route}?event={FORGED}")
    assert (rejected.status, "signed body" in rejected.body) == (422, True)
    assert send(method, f"{route}/{FORGED}").status >= 400


def test_the_url_cannot_fill_an_optional_parameter(send):
    assert send("POST", "/refund").json == ["o1", 1]
    assert send("POST", "/refund?cents=500").status == 422


def test_an_unsigned_character_set_cannot_change_the_text(send):
    charset = {"Content-Type": "text/csv; charset=utf-16"}
    assert send("POST", "/raw", b"abcd", **charset).json == ["abcd"]


def test_the_catch_all_handler_gets_no_unsigned_query():
    send = sender("cell A { on request(m: T, p: T, body: T, query: T) [signed(github)] { body } }")
    assert send("POST", "/any").json == {"order": "o1"}
    assert send("POST", "/any?order=o2").status == 422


def test_a_signed_handshake_does_not_vouch_for_websocket_messages(send):
    assert send("GET", "/raw", b"", Upgrade="websocket").status == 401


def test_an_event_may_have_a_field_named_like_the_parameter(send):
    body = b'{"type": "event_callback", "event": {"type": "message"}}'
    assert send("POST", "/paid", body).json["type"] == "event_callback"
