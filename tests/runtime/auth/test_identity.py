"""Typed claims, token revocation, browser tokens, audited reads, and streams that lose access."""

from pathlib import Path
from types import SimpleNamespace

import jwt
import pytest
import trio
from trio.testing import MemoryReceiveStream, MockClock, wait_all_tasks_blocked

from somac.cli import run_command
from somac.manifest import parse_manifest
from somart.core.base.limits import STREAM_ACCESS_SECONDS
from somart.core.context.call_context import CallContext
from somart.core.errors import SomaError
from somart.core.http.auth.api_keys import new_key, parse_keys
from somart.core.http.messages.message import Request
from somart.core.http.servers.sse import EventStream
from somart.core.http.servers.websocket import SocketAccess
from somart.core.storage.interface import NotFetched
from somart.embedded import open_app
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import respond

SECRET = "s" * 32
TOML = '[package]\nname = "app"\n[auth.jwt]\nsecret = "env:SECRET"\n'
PROGRAM = """
cell type Claims { tenant: String, level: Int = 1 }
cell A {
    memory {
        members: Map<String, Bool>
        visits: Map<String, Int>
    }
    on login(name: String) [public] {
        members.set(name, true)
        sign_in(name, ["read:orders"], { tenant: "t1" })
        issue_token(name, ["read:orders", "soma:operator"], { tenant: "t1" })
    }
    on logout() [public] { sign_out() }
    on reset(name: String) [public] { sign_out(name) }
    on remove(name: String) [public] { members.delete(name) }
    on me(req: Request) [role("read:orders")] { "{req.claims.tenant} {req.claims.level + 1}" }
    on echo(req: Request) [user] { [req.query, req.headers] }
    on say(text: String) [public] { publish("said", text)  progress("job", text) }
    on _check(name: String) { require members.has(name) else 403 "not a member" }
    on listen(req: Request) [user] { _check(req.user)  sse("said") }
    on optional(req: Request) [public] { _check(req.user ?? "ann")  sse("said") }
    on chosen(req: Request) [user] { sse(if members.has(req.user) { "said" } else { "other" }) }
    on follow(req: Request) [user] { _check(req.user)  sse_progress("job") }
    on once(req: Request) [user] {
        _check(req.user)
        require !visits.has(req.user) else 400 "used"
        visits.set(req.user, 1)
        sse("said")
    }
    on ws(text: String, req: Request) [user] { _check(req.user)  sse("said") }
}
"""


def serve(program):
    manifest, _ = parse_manifest(TOML, Path("soma.toml"), "app")
    return Served(program, manifest, {"SECRET": SECRET})


@pytest.fixture
def served():
    return serve(PROGRAM)


def login(served, name="ann"):
    return served.app.call("A", "login", [name])


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def test_tokens_and_sessions_carry_typed_claims(served, capsys):
    cookie = served.ask("POST", "/login/ann").headers["set-cookie"].partition(";")[0]
    for headers in (bearer(login(served)), {"Cookie": cookie}):
        assert "t1 2" in served.ask("GET", "/me", headers=headers).body
    for wrong in ({}, {"tenant": 1}):
        token = jwt.encode({"iss": "app", "sub": "ann", "exp": 2**40, **wrong}, SECRET)
        assert served.ask("GET", "/me", headers=bearer(token)).status == 401
        assert "tenant: expected String" in capsys.readouterr().err


def test_a_claims_record_is_enforced_even_if_no_handler_reads_it():
    text = "cell type Claims { n: Int } cell A { on f(req: Request) [user] { req.%s } }"
    found = [Served(text % one).spec.exposure.claims for one in ("user", "claims")]
    assert found == ["Claims", "Claims"]


def test_a_claim_with_a_wire_name_has_only_that_name_in_tokens():
    text = PROGRAM.replace("tenant: String,", 'tenant: String [wire("https://a.example/t")],')
    served = Served(text, parse_manifest(TOML, Path("soma.toml"), "app")[0], {"SECRET": SECRET})
    assert "t1 2" in served.ask("GET", "/me", headers=bearer(login(served))).body
    token = jwt.encode({"iss": "app", "sub": "ann", "exp": 2**40, "tenant": "t1"}, SECRET)
    assert served.ask("GET", "/echo", headers=bearer(token)).status == 401


def test_python_states_a_caller(served):
    with open_app(served.spec, None) as app:
        assert app.as_user("ann", ["read:orders"], {"tenant": "t2"}).A.me() == "t2 2"
        with pytest.raises(SomaError, match="403"):
            app.as_user("ann", claims={"tenant": "t2"}).A.me()
        with pytest.raises(SomaError, match="tenant"):
            app.as_user("ann")


@pytest.mark.slow
def test_commands_state_a_caller_and_check_the_claims(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    test = 'test "t" { as_user("ann", ["read:orders"], { tenant: "t3" })  assert A.me() == "t3 2" }'
    Path("soma.toml").write_text(TOML)
    Path("app.cell").write_text(PROGRAM + test)
    assert run_command(["test", "app.cell"]) == 0
    words = ["run", "app.cell", "me", "--user", "ann", "--claims", '{"tenant": "t4"}']
    assert [run_command(words), run_command([*words, "--role", "read:orders"])] == [1, 0]
    assert "t4 2" in capsys.readouterr().out
    assert run_command(["run", "--anonymous", "app.cell", "echo"]) == 1
    assert "401" in capsys.readouterr().err
    Path("app.cell").write_text(PROGRAM.replace("claims.tenant", "claims.tenent"))
    assert run_command(["check", "app.cell"]) == 1
    assert "field 'tenent'" in "".join(capsys.readouterr())


def test_an_api_key_has_roles_with_any_name():
    _, key = new_key("till", ["read:orders", "Shop Admin; #1"])
    assert parse_keys(key.line(), "keys") == (key,)


def test_an_api_key_carries_claims(tmp_path, capsys):
    words = ["auth", "new", "till", "--role", "read:orders", "--keys", str(tmp_path / "keys")]
    assert run_command([*words, "--claims", "[]"]) == 1
    assert run_command([*words, "--claims", '{"tenant": "é; #1 100%"}']) == 0
    manifest, _ = parse_manifest(
        f'{TOML}[auth]\nkeys = "file:{tmp_path}/keys"', Path("soma.toml"), "app"
    )
    headers = bearer(capsys.readouterr().out.strip())
    response = Served(PROGRAM, manifest, {"SECRET": SECRET}).ask("GET", "/me", headers=headers)
    assert response.json == {"result": "é; #1 100% 2"}


def test_sign_out_revokes_tokens(served):
    tokens = [login(served), login(served), login(served, "bob")]

    def statuses():
        return [served.ask("GET", "/me", headers=bearer(token)).status for token in tokens]

    assert statuses() == [200, 200, 200]
    served.ask("POST", "/logout", headers=bearer(tokens[0]))
    assert statuses() == [401, 200, 200]
    served.ask("POST", "/reset/ann")
    tokens.append(login(served))
    assert statuses() == [401, 401, 200, 200]
    assert served.ask("GET", "/__soma/slots", headers=bearer(tokens[1])).status == 401


def test_only_streams_take_a_token_from_the_url(served):
    token = login(served)
    assert served.ask("GET", f"/echo?access_token={token}").status == 401
    found = served.ask("GET", f"/echo?access_token={token}", "", {"Accept": "text/event-stream"})
    assert found.status == 200
    assert token not in found.body


def test_operator_reads_are_audited(served, capsys):
    for path in ("slots?slot=A.members", "entity/o1"):
        assert served.ask("GET", f"/__soma/{path}", headers=bearer(login(served))).status == 200
    log = capsys.readouterr().err
    assert "audit: slot read by ann from 127.0.0.1: A.members" in log
    assert "audit: entity view by ann from 127.0.0.1: o1" in log


@pytest.mark.parametrize("loss", ["remove", "reset"])
@pytest.mark.parametrize("handler", ["listen", "optional", "chosen", "follow", "once", "ws"])
def test_a_stream_ends_when_access_is_lost(handler, loss):
    # Only a route may write on a GET.
    route = 'on once(req: Request) [GET "/once", effects, user]'
    routed = PROGRAM.replace("on once(req: Request) [user]", route)
    served = serve(routed if handler == "once" else PROGRAM)
    token, received, clock = login(served), [], MockClock()

    async def send(data):
        received.append(data)

    async def event_source():
        request = Request(
            "GET", f"/{handler}?access_token={token}", {b"accept": b"text/event-stream"}
        )
        pipe = SimpleNamespace(
            send=lambda data: send(bytes(data)),
            try_send=lambda _: 0,
            receive=MemoryReceiveStream().receive_some,
        )
        response = await respond(served.site, request, False)
        await EventStream(served.site, pipe, response, False).run(b"")

    async def websocket():
        request = Request("GET", "/", {b"sec-websocket-protocol": f"bearer, {token}".encode()})
        socket = SocketAccess(served.site, request)
        await socket.handle_message("join")
        with served.app.events.subscribe(None) as feed:
            while event := await socket.next_event(feed):
                await send(event.payload)
        assert socket.is_denied

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(websocket if handler == "ws" else event_source)
            for name, arg in [
                ("say", "before"),
                ("say", "before"),
                (loss, "ann"),
                ("say", "after"),
            ]:
                await wait_all_tasks_blocked()
                clock.jump(STREAM_ACCESS_SECONDS)
                await served.app.invoke("A", name, [arg])
            await wait_all_tasks_blocked()
            assert not nursery.child_tasks

    trio.run(main, clock=clock)
    assert [str(received).count(word) for word in ("before", "after")] == [2, 0]


def test_a_login_after_an_external_effect_does_not_restart(served):
    def remote(*_):
        raise NotFetched(None)

    sessions = served.app.sessions
    assert (
        sessions.start(SimpleNamespace(get=remote, cause=None, final=True), "ann", ()).generation
        > 0
    )
    with pytest.raises(NotFetched):
        sessions.start(SimpleNamespace(get=remote, cause=None, final=False), "ann", ())


def test_a_call_restarts_for_each_user_unless_it_draws_their_names(served):
    fetched = set()

    def remote(_table, key):
        if key not in fetched:
            fetched.add(key)
            raise NotFetched(None)

    transaction = SimpleNamespace(get=remote, cause=CallContext("A", "join"), final=False)
    start = served.app.sessions.start
    for user in ("ann", "bob"):
        with pytest.raises(NotFetched):
            start(transaction, user, ())
        assert start(transaction, user, ()).generation == 0
    with pytest.raises(NotFetched):
        start(transaction, "a drawn id", ())
    assert start(transaction, "another drawn id", ()).generation > 0


@pytest.mark.slow
def test_verify_calls_with_the_claims_of_two_tenants(tmp_path, capsys):
    (tmp_path / "soma.toml").write_text(TOML)
    (tmp_path / "app.cell").write_text("""cell type Claims { tenant: String }
    cell A {
        memory { seen: Map<String, Bool> [persistent] }
        on visit(req: Request) [user] { seen.set(req.claims.tenant, true) }
        rule "one tenant" seen.len < 2
    }""")
    assert run_command(["verify", str(tmp_path / "app.cell")]) == 1
    assert "false after two steps" in capsys.readouterr().out
