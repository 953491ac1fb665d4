"""A node behind nginx, with the configuration that docs/reference/deployment-files.md shows."""

import http.client
import re
import socket
import subprocess
from pathlib import Path

import pytest

from somart.core.base.dashboard_token import TOKEN_HEADER, dashboard_token
from tests.runtime.http.nginx import PAGE, needs_nginx, nginx_before
from tests.runtime.http.socket_nodes import HANDSHAKE, node, read_until
from tests.support.browser import CHROMIUM, opened_browser
from tests.support.commands import SOMA, run_soma
from tests.support.paths import ROOT

pytestmark = [pytest.mark.slow, needs_nginx]


def test_a_node_behind_nginx(tmp_path: Path) -> None:
    with node(tmp_path / "data") as running, nginx_before(running, tmp_path) as port:

        def ask(method: str, path: str, **headers: str) -> tuple[int, bytes]:
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
            try:
                connection.request(method, path, headers=headers)
                answer = connection.getresponse()
                assert answer.headers["Strict-Transport-Security"] == "max-age=31536000"
                return answer.status, answer.read()
            finally:
                connection.close()

        assert ask("GET", "/add/1/2") == (200, b'{"result": 3}')
        # The dashboard is for local callers, and a proxied client may be anywhere.
        for path in ("/__soma/", "/__soma/cluster"):
            token = {TOKEN_HEADER: dashboard_token()}
            assert running.exchange("GET", path, headers=token).status == 200
            status, told = ask("GET", path)
            assert (status, b"forbidden" in told) == (403, True)
        # Only same-origin pages may write.
        own = {"Host": "shop.example", "Origin": "https://shop.example"}
        assert ask("POST", "/put/pen/3", **own)[0] == 200
        assert ask("POST", "/put/pen/4", **own | {"Origin": "https://evil.example"})[0] == 403
        with (
            socket.create_connection(("127.0.0.1", port), timeout=60) as stream,
            socket.create_connection(("127.0.0.1", port), timeout=60) as chat,
        ):
            stream.sendall(b"GET /feed HTTP/1.1\r\nHost: here\r\n\r\n")
            read_until(stream, b'"connected"}')
            chat.sendall(HANDSHAKE.replace(b"GET / ", b"GET /ws "))
            read_until(chat, b"\r\n\r\n")
            chat.sendall(b"\x81\x82\0\0\0\0hi")
            assert read_until(chat, b"}").endswith(b'{"got": "hi"}')
            assert ask("POST", "/put/ink/5")[0] == 200
            assert b'data: ["ink", 5]' in read_until(stream, b"5]")


CLUB = """
cell Club {
    on page() [public] { html("<!doctype html><title>Club</title>") }
    on login(name: String) [public] { sign_in(name, ["member"]) }
    on logout() [public] { sign_out() }
    on me(req: Request) [user] { req.user }
    on ws(message: String) [user] { "heard {message}" }
}
"""
CALL = "async path => (await fetch(path, {method: 'POST'})).status"
TALK = """() => new Promise(resolve => {
    const socket = new WebSocket(`wss://${location.host}/ws`)
    socket.onopen = () => socket.send("hello")
    socket.onmessage = message => resolve(message.data)
    socket.onclose = () => resolve("closed")
})"""


@pytest.mark.skipif(CHROMIUM is None, reason="needs the command `chromium`")
def test_a_browser_logs_in_and_opens_a_websocket_over_tls(tmp_path: Path) -> None:
    (tmp_path / "club.cell").write_text(CLUB)
    trusted = re.search(r"\[serve\]\s+trusted_proxies = .*", PAGE.read_text("utf-8"))
    assert trusted is not None
    (tmp_path / "soma.toml").write_text(f'[package]\nname = "club"\n{trusted[0]}\n')
    certify = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=club"
    files = ["-keyout", "tls.pem", "-out", "tls.pem"]
    subprocess.run([*certify.split(), *files], cwd=tmp_path, check=True, capture_output=True)
    serve = [*SOMA, "serve", str(tmp_path / "club.cell")]
    with (
        node(tmp_path / "data", program=serve) as running,
        nginx_before(running, tmp_path) as port,
        opened_browser() as browser,
    ):
        page = browser.new_page(ignore_https_errors=True)
        page.goto(f"https://127.0.0.1:{port}/page")
        assert (page.evaluate(CALL, "/me"), page.evaluate(TALK)) == (401, "closed")
        assert page.evaluate(CALL, "/login/ann") == 200
        (cookie,) = page.context.cookies()
        assert (cookie["name"], cookie["secure"]) == ("__Host-club_session", True)
        assert (page.evaluate(CALL, "/me"), page.evaluate(TALK)) == (200, "heard hello")
        assert page.evaluate(CALL, "/logout") == 200
        assert (page.evaluate(CALL, "/me"), page.evaluate(TALK)) == (401, "closed")


@pytest.mark.skipif(CHROMIUM is None, reason="needs the command `chromium`")
def test_a_bare_proxy_does_not_publish_the_dashboard(tmp_path: Path) -> None:
    (tmp_path / "club.cell").write_text(CLUB)
    (tmp_path / "soma.toml").write_text('[package]\nname = "club"\n')
    with (
        node(tmp_path / "data", program=[*SOMA, "serve", str(tmp_path / "club.cell")]) as running,
        nginx_before(running, tmp_path, bare=True) as port,
        opened_browser() as browser,
    ):
        page = browser.new_page()
        for path in ("", "state", "cluster"):
            assert page.request.get(f"http://127.0.0.1:{port}/__soma/{path}").status == 403
        with page.expect_response("**/events") as updates:
            page.goto(running.line("dashboard:").split()[-1])
        assert updates.value.status == 200
        run_soma("top", f"localhost:{running.port}").check()


@pytest.mark.skipif(CHROMIUM is None, reason="needs the command `chromium`")
def test_the_events_recipe_reconnects_after_a_502(tmp_path: Path) -> None:
    recipe = (ROOT / "docs" / "recipes" / "events.md").read_text("utf-8")
    program, script = re.findall(r"^```(?:soma shop.cell|js)\n(.*?)^```$", recipe, re.M | re.S)
    (tmp_path / "shop.cell").write_text(program)
    own = "var seen = [], showOrders = orders => seen.push(JSON.stringify(orders));"
    with (
        node(tmp_path / "data", program=[*SOMA, "serve", str(tmp_path / "shop.cell")]) as running,
        nginx_before(running, tmp_path) as port,
        opened_browser() as browser,
    ):
        page = browser.new_page()
        page.goto(f"http://127.0.0.1:{port}/openapi.json")
        page.route("**/changes", lambda route: route.fulfill(status=502), times=2)
        page.add_script_tag(content=f"Math.random = () => 0; {own} {script}")
        page.wait_for_function("seen.length")
        assert page.evaluate(CALL, "/orders/a3") == 200
        page.wait_for_function("seen.at(-1).includes('a3')")
        assert "a3" not in page.evaluate("seen[0]")
