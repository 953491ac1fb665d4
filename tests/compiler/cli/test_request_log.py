"""The request log names the user, and the target of a request that is rejected early."""

import http.client
import json
import re
from contextlib import closing
from urllib.parse import quote

import pytest

from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """cell A {
    on login(name: String) [POST "/login", public] { sign_in(name) }
    on me() [GET "/me", user] { 1 }
    on vault() [GET "/vault", role(admin)] { 1 }
}"""
FORGED = 'eve" rows_read=9\nerror: forged'


@pytest.mark.parametrize("form", ["text", "json"])
def test_requests_are_logged_with_their_user_and_target(tmp_path, form):
    (tmp_path / "a.cell").write_text(PROGRAM)
    command = [*SOMA, "serve", "a.cell", "--log-format", form]
    server = Server([*command, "--log-requests"], tmp_path, tmp_path / "data")
    address = re.search(r"[\d.]+:\d+", server.url)[0]
    try:
        with closing(http.client.HTTPConnection(address)) as client:

            def send(method, path, **headers):
                client.request(method, path, headers=headers)
                with client.getresponse() as response:
                    response.read()
                    return response.headers.get("set-cookie", "").partition(";")[0]

            for name in ("ann", FORGED):
                cookie = send("POST", f"/login?name={quote(name)}")
                for path in ("/me", "/me", "/me", "/vault"):
                    send("GET", path, Cookie=cookie)
            send("GET", "/me")
            send("POST", "/login?password=x", **{"Content-Length": str(2**40)})
        wait_until(lambda: "→ 413" in server.log, "the last request is logged")
    finally:
        server.kill()
    *lines, anonymous, oversized = (x for x in server.lines if "GET /" in x or "→ 413" in x)
    if form == "json":
        assert [json.loads(line)["user"] for line in lines] == ["ann"] * 4 + [FORGED] * 4
    else:
        users = [line.rstrip().partition(" user=")[2] for line in lines]
        assert users == ["ann"] * 4 + [json.dumps(FORGED)] * 4
    assert "user" not in anonymous
    assert "POST /login?password=" in oversized
    assert "password=x" not in oversized
