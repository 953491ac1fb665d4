"""Nothing in a dump of the database signs a session or an operator's command."""

import json
import time

import psycopg
import pytest

from somart.core.http.auth.sessions import SessionSigner
from somart.core.node.database_url import DatabaseUrl
from somart.core.operations.dashboard.signed_commands import SIGNATURE_HEADER, signature
from somart.core.txn.sessions import Session
from tests.support.commands import call_soma
from tests.support.nodes import ServedNode

pytestmark = pytest.mark.slow


def dumped(url):
    with psycopg.connect(url) as connection:
        return dict(connection.execute("select name, value from soma.secrets"))


def log_in(node):
    cookie = node.request("POST", "/login", {"name": "ann"}).headers["Set-Cookie"]
    return cookie.partition(";")[0]


def status_with(node, cookie):
    return node.request("GET", "/me", headers={"Cookie": cookie}).status


def signed_by(secret, cookie):
    """Return a cookie like `cookie`, for a session that began a minute ago."""
    name = cookie.partition("=")[0]
    session = Session("ann", (), 1, int(time.time() - 60) * 1000)
    signer = SessionSigner(secret, name.removesuffix("_session"), 3600, 3600)
    return f"{name}={signer.token(session)}"


def test_a_dump_forges_no_session(tmp_path, database_url, monkeypatch):
    with ServedNode(tmp_path, "a", database_url) as node:
        cookie = log_in(node.wait_ready())
        for value in dumped(database_url).values():
            assert status_with(node, signed_by(value, cookie)) == 401
    with ServedNode(tmp_path, "b", database_url) as node:
        assert status_with(node.wait_ready(), cookie) == 200

    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "another machine"))
    with ServedNode(tmp_path, "c", database_url) as node:
        node.wait_for_log("another machine or user .*SOMA_SESSION_SECRET")

    # A node of Soma 0.8 has signed with the database's secret.
    with psycopg.connect(database_url) as connection:
        connection.execute("insert into soma.secrets values ('sessions in use', '')")
    old_cookie = signed_by(dumped(database_url)["sessions"], cookie)
    monkeypatch.setenv("SOMA_SESSION_SECRET", "s" * 32)
    with ServedNode(tmp_path, "d", database_url) as node:
        assert status_with(node.wait_ready(), old_cookie) == 200
        assert status_with(node, signed_by(b"s" * 32, cookie)) == 200
        for value in dumped(database_url).values():
            assert status_with(node, signed_by(value, cookie)) == 401


def test_the_key_of_commands_in_a_dump_expires(tmp_path, database_url):
    command = {"name": "pause"}
    body = json.dumps(command).encode()

    def status_of_forged_command():
        signed = signature(dumped(database_url)["commands"], int(time.time() * 1000), body)
        return node.request("POST", "/__soma/command", command, {SIGNATURE_HEADER: signed}).status

    with ServedNode(tmp_path, "a", database_url) as node:
        node.wait_ready()
        assert status_of_forged_command() == 403
        for _ in range(2):
            call_soma("eval", node.url, "--database", database_url, "1").check()
            assert status_of_forged_command() not in (403, 404)
            with psycopg.connect(database_url) as connection:  # lets its two minutes pass
                expired = "substring(value for 32) || int8send(soma.now())"
                connection.execute(
                    f"update soma.secrets set value = {expired} where name = 'commands'"
                )
            assert status_of_forged_command() == 403


@pytest.mark.parametrize(
    ("address", "is_local"),
    [
        *((one, True) for one in ("/a", "u:p@localhost:5/a", "[::1]/a", "/a?host=/run/pg")),
        *((one, False) for one in ("db/a", "localhost,db/a", "/a?host=db", "localhost.example/a")),
    ],
)
def test_only_a_node_beside_its_database_generates_a_secret(address, is_local):
    assert DatabaseUrl(f"postgresql://{address}").is_local == is_local
