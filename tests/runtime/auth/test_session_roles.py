"""A `[session_roles]` handler gives the roles at each request, so a withdrawn one ends at once."""

import socket

import pytest
import trio

from somart.core.context.call_context import OPERATOR_ROLE
from somart.core.http.messages.message import Request
from tests.runtime.auth.served_programs import Served
from tests.runtime.auth.token_settings import manifest_of
from tests.runtime.http.socket_nodes import HANDSHAKE, read_until
from tests.support.clusters import Cluster, build
from tests.support.exchanges import attempt, respond
from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

ROLES = """on roles_of(caller: Caller) -> List<String> [session_roles] {
        require caller.user != "banned" else 401 "banned"
        require caller.user != "unlucky" else 500 "broken"
        granted[caller.user] ?? []
    }"""
STAFF = f"""cell Staff {{
    memory {{ granted: Map<String, List<String>> [public] }}
    {ROLES}
    on login(name: String) [POST "/login/{{name}}", public] {{ sign_in(name) }}
    on logout() [POST "/logout", public] {{ sign_out() }}
    on grant(name: String, roles: List<String>) [PUT "/roles/{{name}}", public, any_caller] {{
        granted.set(name, roles)
    }}
}}"""
DESK = """
cell Desk [main] {
    memory { notes: Map<String, String> }
    policy "for admins" for key in notes { contains(caller.roles, "admin") }
    on me(req: Request) [GET "/me", public] { { user: req.user, roles: req.roles } }
    on vault() [GET "/vault", role(admin)] { "gold" }
    on note() [GET "/note", user] { { text: notes["a"] } }
    on write(text: String) [POST "/note/{text}", role(admin)] { notes.set("a", text) }
    on feed() [GET "/feed", role(admin)] { sse("news") }
    on announce() [POST "/news", public] { publish("news", "secret") [public] }
    on ws(message: String) [role(admin)] { "heard" }
}"""
PROGRAM = STAFF + DESK


def login(served, name):
    return {"Cookie": served.ask("POST", f"/login/{name}").headers["set-cookie"].partition(";")[0]}


def grant(served, name, *roles):
    served.app.call("Staff", "grant", [name, list(roles)])


@pytest.mark.slow
@pytest.mark.parametrize("is_shared", [False, True])
def test_a_withdrawn_role_ends_everywhere_at_the_next_request(tmp_path, request, is_shared):
    (tmp_path / "app.cell").write_text(PROGRAM)
    url = request.getfixturevalue("database_url") if is_shared else None
    with ServedNode(tmp_path, "a", url, program=tmp_path / "app.cell") as node:
        cookie = node.wait_ready().request("POST", "/login/ann").headers["set-cookie"]
        ann = {"Cookie": cookie.partition(";")[0]}

        def outcomes():
            write = node.request("POST", "/note/hi", headers=ann).status
            me, vault, note = (
                node.request("GET", x, None, ann) for x in ("/me", "/vault", "/note")
            )
            return write, me.body["roles"], vault.status, note.body["text"]

        for _ in range(2):
            node.request("PUT", "/roles/ann", ["admin"])
            assert [outcomes() for _ in range(20)] == [(200, ["admin"], 200, "hi")] * 20
            node.request("PUT", "/roles/ann", [])
            assert outcomes() == (403, [], 403, None)
        node.request("PUT", "/roles/ann", ["admin"])
        header = f"Cookie: {ann['Cookie']}\r\n\r\n".encode()
        with (
            socket.create_connection((node.host, node.port), timeout=60) as stream,
            socket.create_connection((node.host, node.socket_port), timeout=60) as chat,
        ):
            stream.sendall(b"GET /feed HTTP/1.1\r\nHost: here\r\n" + header)
            read_until(stream, b'"connected"}')
            chat.sendall(HANDSHAKE.removesuffix(b"\r\n") + header)
            read_until(chat, b"\r\n\r\n")
            chat.sendall(b"\x81\x82\0\0\0\0hi")
            read_until(chat, b"heard")
            node.request("POST", "/news")
            read_until(stream, b"secret")
            node.request("PUT", "/roles/ann", [])
            node.request("POST", "/news")
            assert b"secret" not in read_until(stream, b"0\r\n\r\n")
            chat.sendall(b"\x81\x82\0\0\0\0hi")
            assert b"heard" not in read_until(chat, b"\x88")  # the frame that closes it


@pytest.mark.slow
@pytest.mark.parametrize("store", ["strong", "eventual", "postgres"])
def test_a_role_ends_when_another_node_withdraws_it(tmp_path, request, store):
    consistency = "strong" if store == "postgres" else store
    scale = f"scale {{ replicas: 2, consistency: {consistency} }}\n"
    with Cluster(build(scale + PROGRAM, tmp_path), tmp_path) as cluster:
        if store == "postgres":
            environment = {"SOMA_DATABASE_URL": request.getfixturevalue("database_url")}
            for _ in range(2):
                cluster.add(environment=environment).start()
            first, second = (node.wait_ready() for node in cluster.nodes)
        else:
            first, second = cluster.of(2)
        cookie = first.request("POST", "/login/ann").headers["Set-Cookie"].partition(";")[0]

        def withdraw_or_grant(roles):
            assert second.request("PUT", "/roles/ann", roles).status == 200
            if store == "eventual":
                wait_until(
                    lambda: first.request("GET", "/me", Cookie=cookie).body["roles"] == roles,
                    "the roles have arrived",
                )

        for method, path in [("POST", "/note/hi"), ("GET", "/vault")]:
            withdraw_or_grant(["admin"])
            assert {first.request(method, path, Cookie=cookie).status for _ in range(40)} == {200}
            withdraw_or_grant([])
            assert first.request(method, path, Cookie=cookie).status == 403


@pytest.mark.parametrize("target", ["GET /note", "GET /vault", "POST /note/b"])
def test_each_kind_of_call_notices_a_change_by_itself(target):
    served = Served(PROGRAM)
    ann = login(served, "ann")
    grant(served, "ann", "admin")
    assert served.ask("POST", "/note/a", headers=ann).status == 200
    grant(served, "ann")
    answer = served.ask(*target.split(), headers=ann)
    assert answer.status == 403 or answer.json == {"text": None}
    grant(served, "ann", "admin")
    assert served.ask("GET", "/note", headers=ann).json == {"text": "a"}


def test_the_roles_are_read_in_the_transaction_of_the_request():
    served = Served(PROGRAM)
    headers = {b"cookie": login(served, "ann")["Cookie"].encode()}
    grant(served, "ann", "admin")
    assert trio.run(respond, served.site, Request("GET", "/vault", headers), False).status == 200

    async def inline():
        return attempt(served.site, Request("GET", "/vault", headers))

    assert trio.run(inline) is not None
    grant(served, "ann")
    assert trio.run(inline) is None


def test_operators_lose_the_dashboard_with_their_role():
    served = Served(PROGRAM)
    ann = login(served, "ann")
    for roles, status in [([OPERATOR_ROLE], 200), ([], 403)]:
        grant(served, "ann", *roles)
        assert served.ask("GET", "/__soma/state", headers=ann).status == status


def test_a_handler_that_rejects_ends_the_session_and_one_that_fails_admits_nobody():
    served = Served(PROGRAM)
    banned, unlucky = login(served, "banned"), login(served, "unlucky")
    assert served.ask("GET", "/me", headers=banned).json["user"] is None
    assert served.ask("GET", "/note", headers=banned).status == 401
    assert served.ask("GET", "/note", headers=unlucky).status == 500
    assert served.ask("GET", "/__soma/state", headers=unlucky).status == 403


def test_the_programs_own_tokens_get_current_roles():
    manifest, _ = manifest_of('[auth.jwt]\nsecret = "env:SECRET"')
    program = PROGRAM.replace("sign_in(name)", "issue_token(name)")
    served = Served(program, manifest, {"SECRET": "s" * 32})
    ann = {"Authorization": f"Bearer {served.ask('POST', '/login/ann').json['result']}"}
    for roles, status in [(["admin"], 200), ([], 403)]:
        grant(served, "ann", *roles)
        assert served.ask("GET", "/vault", headers=ann).status == status


def test_the_handler_gets_the_roles_and_claims_of_the_login():
    program = PROGRAM.replace("sign_in(name)", 'sign_in(name, ["a"], { org: "b" })')
    served = Served(
        program.replace("granted[caller.user] ?? []", "[...caller.roles, caller.claims.org]")
    )
    assert served.ask("GET", "/me", headers=login(served, "ann")).json["roles"] == ["a", "b"]


def test_a_test_block_gets_the_roles_that_it_does_not_state(soma_on):
    block = """
    test "roles" {
        as_user("ann")
        assert try { Desk.vault() }.error != ()
        Staff.grant("ann", ["admin"])
        assert Desk.vault() == "gold"
        assert send_request("GET", "/me").body.roles == ["admin"]
        as_user("ann", [])
        assert try { Desk.vault() }.error != ()
    }"""
    soma_on(PROGRAM + block, "test").check()


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("caller: Caller", "caller: Map", "must take only the caller"),
        ("-> List<String> [session", "[session", "must return the roles"),
        ("granted[caller.user] ?? []", "granted.delete(caller.user)\n[]", "may only read"),
        ("granted[caller.user] ?? []", "sleep(1s)\n[]", "may only read"),
        ("[session_roles]", '[session_roles, GET "/roles", user]', "cannot have a route"),
        ("granted[caller.user] ?? []", '["operator"]', "soma:operator"),
        ("[session_roles]", "[session_roles(admin)]", "names roles"),
        (ROLES, ROLES + ROLES.replace("roles_of", "other"), "duplicates 'roles_of'"),
        ("sign_in(name)", 'sign_in(name, ["admin"])', "these roles are ignored"),
    ],
)
def test_check_rejects_a_wrong_handler(soma_on, old, new, message):
    assert message in soma_on(PROGRAM.replace(old, new), "check").out


def test_a_computed_role_named_operator_is_an_error(capsys):
    served = Served(PROGRAM)
    grant(served, "ann", "operator")
    assert served.ask("GET", "/me", headers=login(served, "ann")).status == 500
    assert OPERATOR_ROLE in capsys.readouterr().err


def test_the_access_table_records_the_handler(soma_on):
    soma_on(PROGRAM, "access", "--write").check()
    soma_on(PROGRAM, "access", "--check").check()
    for changed in (PROGRAM.replace(ROLES, ""), PROGRAM.replace("?? []", '?? ["admin"]')):
        assert soma_on(changed, "access", "--check").code == 1
