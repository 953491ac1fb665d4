"""`[authenticate]` handlers with guards, policies, streams and the runtime's own credentials."""

from base64 import b64encode
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote

import httpx
import pytest
import trio
from openapi_spec_validator import validate
from trio.testing import MemoryReceiveStream, MockClock, wait_all_tasks_blocked

from somac.check import check
from somac.codegen import generate
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest, parse_manifest
from somart.asgi import AsgiApp
from somart.core.http.access.exchange import Exchange
from somart.core.http.messages.message import Request
from somart.core.http.servers.sse import EventStream
from somart.core.http.servers.websocket import SocketAccess
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import respond, stream_check

PROGRAM = """
cell type Claims { team: String }
cell type Note { team: String, text: String }
cell A {
    memory {
        tokens: Map<String, String> [persistent]
        notes: Map<Int, Note> [persistent]
    }
    policy "own tokens" for owner in tokens { owner == caller.user }
    policy "team notes" for note in notes { note.team == caller.claims.team }

    on by_token(token: String [max_length(20)]) -> Caller? [authenticate("Token")] { _find(token) }
    on by_header(key: String [header("X-Key")]) -> Caller? [authenticate] { _find(key) }
    on by_cookie(sid: String [cookie]) -> Caller? [authenticate] { _find(sid) }
    on by_password(name: String, password: String) -> Caller? [authenticate("Basic")] {
        _find("{password}-{name}")
    }
    on by_request(req: Request) -> Caller? [authenticate] { _find(req.query.key ?? "") }
    on _find(token: String) -> Caller? {
        require token != "locked" else 403 "the account is locked"
        if token == "broken" { return { user: "" } }
        let user = tokens[token]
        if user == () { return () }
        return { user, roles: [user, "soma:operator"], claims: { team: "of {user}" } }
    }

    on grant(name: String) [POST "/grant/{name}", public, bypass_policies] {
        tokens.set("t-{name}", name)
    }
    on revoke() [POST "/revoke", user] { tokens.delete("t-ann") }
    on login() [POST "/login", public] {
        sign_in("eve", [], { team: "x" })
        issue_token("jo", [], { team: "x" })
    }
    on me(req: Request) [GET "/me", public] {
        [req.user, req.headers.authorization, req.headers["x-key"]]
    }
    on admin() [GET "/admin", role(bob)] { 1 }
    on add(req: Request, text: String) [POST "/notes", user] {
        let note: Note = { team: req.claims.team, text }
        notes.set(next_id(), note)
        publish("added", note) [row note of notes]
    }
    on shout(text: String) [POST "/shout", public, bypass_policies] {
        let note: Note = { team: "of ann", text }
        notes.set(0, note)
        publish("added", note) [row notes[0]]
    }
    on texts() [GET "/notes", user] { notes.values |> take(9) |> map(note => note.text) }
    on listen() [GET "/listen", user] { sse("added") }
    on ws(text: String) [user] { sse("added") }
}
"""
TOML = '[package]\nname = "app"\n[auth.jwt]\nsecret = "env:SECRET"\n'
ANN, BOB = ({"Authorization": f"Token t-{name}"} for name in ("ann", "bob"))


@pytest.fixture
def served():
    served = Served(
        PROGRAM, parse_manifest(TOML, Path("soma.toml"), "app")[0], {"SECRET": "s" * 32}
    )
    assert [served.ask("POST", f"/grant/{name}").status for name in ("ann", "bob")] == [200, 200]
    return served


def test_each_source_sets_the_caller_until_its_token_is_deleted(served):
    def responses():
        basic = f"Basic {b64encode(b'ann:t').decode()}"
        sent = [ANN, {"Authorization": "bearer t-ann"}, {"Authorization": basic}]
        sent += [{"X-Key": "t-ann"}, {"Cookie": "sid=t-ann"}]
        by_query = served.ask("GET", "/me?key=t-ann")
        return [*(served.ask("GET", "/me", headers=headers) for headers in sent), by_query]

    assert [response.json for response in responses()] == [["ann", None, None]] * 6
    assert served.ask("POST", "/revoke", headers=ANN).status == 200
    assert [response.status for response in responses()[:4]] == [401] * 4
    assert [response.json[0] for response in responses()[4:]] == [None] * 2


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
def test_basic_credentials_may_have_either_encoding(served, encoding):
    def me(credentials):
        basic = b64encode(credentials.encode(encoding)).decode()
        return served.ask("GET", "/me", headers={"Authorization": f"Basic {basic}"}).json

    for name in (f"zo{letter}" for letter in map(chr, range(0xC0, 0x100, 7))):
        served.ask("POST", f"/grant/{quote(name)}")
        assert me(f"{name}:t")[0] == name
        assert me(f"{name}:é") == {"error": "the user name or password is wrong"}


def test_rejections(served):
    for path, sent, status in [
        ("/admin", "Token t-bob", 200),
        ("/admin", "Token t-ann", 403),
        ("/__soma/slots?slot=A.tokens", "Token t-ann", 401),
        ("/me", "Token locked", 403),
        ("/me", "Token broken", 500),
        ("/me", "Token " + "x" * 21, 401),
        ("/me", "Basic !", 401),
        ("/by_token?token=t-ann", "", 404),
    ]:
        assert served.ask("GET", path, headers={"Authorization": sent}).status == status, sent
    assert served.ask("GET", "/notes").headers["www-authenticate"] == 'Token realm="app"'
    forged = {"Cookie": "sid=t-ann", "Sec-Fetch-Site": "cross-site"}
    assert served.ask("POST", "/revoke", headers=forged).status in (401, 403)


def test_sessions_and_issued_tokens_still_count(served):
    login = served.ask("POST", "/login")
    cookie = {"Cookie": login.headers["set-cookie"].partition(";")[0]}
    bearer = {"Authorization": f"Bearer {login.json['result']}"}
    users = [
        served.ask("GET", "/me", headers=sent).json[0] for sent in (cookie, bearer, cookie | ANN)
    ]
    assert users == ["eve", "jo", "ann"]


def test_policies_and_idempotency_keys_belong_to_the_caller(served):
    key = {"Idempotency-Key": "k"}
    for headers in (ANN, {"X-Key": "t-ann"}, BOB):
        assert served.ask("POST", "/notes?text=a", headers=headers | key).status == 200
    assert [served.ask("GET", "/notes", headers=who).json for who in (ANN, BOB)] == [["a"], ["a"]]
    served.ask("POST", "/revoke", headers=ANN)
    assert served.ask("POST", "/notes?text=a", headers=ANN | key).status == 401


@pytest.mark.parametrize("transport", ["sse", "websocket"])
def test_a_stream_ends_with_its_token(served, transport):
    received = []

    async def send(data):
        received.append(data)

    async def sse():
        request = Request("GET", "/listen?access_token=t-ann", {b"accept": b"text/event-stream"})
        pipe = SimpleNamespace(
            send=lambda data: send(bytes(data)),
            try_send=lambda _: 0,
            receive=MemoryReceiveStream().receive_some,
        )
        await EventStream(served.site, pipe, await respond(served.site, request, False), False).run(
            b""
        )

    async def websocket():
        request = Request("GET", "/", {b"sec-websocket-protocol": b"bearer, t-ann"})
        socket = SocketAccess(served.site, request)
        await socket.handle_message("join")
        with served.app.events.subscribe(None) as feed:
            while event := await socket.next_event(feed):
                await send(event.payload)

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sse if transport == "sse" else websocket)
            for key, path in [
                (b"t-bob", "/notes?text=foreign"),
                (b"t-bob", "/shout?text=before"),
                (b"t-ann", "/revoke"),
                (b"t-bob", "/shout?text=after"),
            ]:
                await wait_all_tasks_blocked()
                await respond(served.site, Request("POST", path, {b"x-key": key}), False)
            await wait_all_tasks_blocked()
            assert not nursery.child_tasks

    trio.run(main, clock=MockClock())
    assert [str(received).count(word) for word in ("foreign", "before", "after")] == [0, 1, 0]


def test_a_rejection_replaces_the_former_caller_of_a_stream(served):
    exchange = Exchange(Request("GET", "/", {b"x-key": b"t-ann"}))
    is_admitted = stream_check(served.site, "ws", exchange)
    assert trio.run(is_admitted, None)
    exchange.request = Request("GET", "/", {b"x-key": b"locked"})
    assert [trio.run(is_admitted, event) for event in (None, 0)] == [False, False]


@pytest.mark.slow
def test_under_an_asgi_server(served, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_DATA", str(tmp_path))
    monkeypatch.setenv("SECRET", "s" * 32)
    asgi = AsgiApp(served.spec)

    async def main():
        client = httpx.AsyncClient(transport=httpx.ASGITransport(asgi), base_url="http://app.test")
        async with asgi.lifespan(), client:
            assert (await client.get("/me", headers=ANN)).status_code == 401
            await client.post("/grant/ann")
            assert (await client.get("/me", headers=ANN)).json()[0] == "ann"

    trio.run(main)


@pytest.mark.slow
def test_openapi_lists_each_source(served):
    validate(document := served.ask("GET", "/openapi.json").json)
    schemes = document["components"]["securitySchemes"]
    assert schemes["A.by_header"] == {"type": "apiKey", "in": "header", "name": "X-Key"}
    assert [schemes[f"A.by_{name}"]["scheme"] for name in ("token", "password")] == [
        "bearer",
        "basic",
    ]
    assert {"A.by_token": ["bob"]} in document["paths"]["/admin"]["get"]["security"]


def errors_in(text):
    diagnostics = check(load_text(text).program, Manifest())
    return [d.message for d in diagnostics if d.severity is Severity.ERROR and d.code != "E405"]


def test_the_valid_program_has_no_error():
    assert errors_in(PROGRAM) == []


@pytest.mark.parametrize(
    ("handler", "message"),
    [
        ('f() [GET "/", authenticate] { 1 }', "cannot have a route"),
        ("f(t: Int) -> Caller? [authenticate] { () }", "must take a String"),
        ("f(t: String) -> String [authenticate] { t }", "must return the caller"),
        ('f(t: String) -> Caller? [authenticate("a b")] { () }', "valid scheme"),
        ("f(t: String) -> Caller? [authenticate] { s.set(t, 1)  return () }", "may write"),
        ("f(t: String) -> Caller? [authenticate] { { name: t } }", "name"),
        ("f(c: Caller) [first_login] { s.set(c.user, 1) }", "does not name the slot"),
        ("f(c: Caller) -> Caller [login] { c }", "no login provider"),
        ("f(c: Caller) -> Caller [login] { sign_in(c.user)  c }", "calls `sign_in`"),
    ],
)
def test_invalid_handlers(handler, message):
    assert message in str(errors_in(f"cell A {{ memory {{ s: Map<String, Int> }} on {handler} }}"))


@pytest.mark.parametrize(
    ("signature", "key"),
    [
        ('(key: String) -> Caller? [authenticate("Token")]', "ann"),
        ('(key: String [header("X-Key")]) -> Caller? [authenticate]', "ann"),
        ("(key: String [cookie]) -> Caller? [authenticate]", "ann"),
        ('(key: String, password: String) -> Caller? [authenticate("Basic")]', "ann:tea"),
    ],
)
def test_the_python_client_sends_its_key_to_the_handler(signature, key):
    route = 'on me(req: Request) [GET "/me", user] { [req.user] }'
    text, module = f"cell A {{ on f{signature} {{ return {{ user: key }} }} {route} }}", {}
    program = load_text(text).program
    exec(generate(program, Manifest(), runtime="somart").client.text, module)
    headers = module["Client"](key=key)._headers
    assert Served(text).ask("GET", "/me", headers=headers).json == ["ann"]


def test_a_401_names_the_header_that_the_handler_reads():
    text = """cell A {
        on f(key: String [header("X-Key")]) -> Caller? [authenticate] { return { user: key } }
        on me() [GET "/me", user] { 1 }
    }"""
    assert Served(text).ask("GET", "/me").json["error"].endswith("send X-Key: …")


def test_the_handler_can_tell_a_handshake_from_a_request():
    source = """cell A [user] {
        on identify(req: Request, key: String [header("X-Key")]) -> Caller? [authenticate] {
            if req.via == "http" { return { user: key } }
        }
        on ws(message: String) { message }
    }"""
    site = Served(source).site
    for upgrade in ({}, {b"upgrade": b"websocket"}):
        request = Request("GET", "/", {b"x-key": b"ann", **upgrade})
        assert trio.run(stream_check(site, "ws", Exchange(request)), None) == (not upgrade)
