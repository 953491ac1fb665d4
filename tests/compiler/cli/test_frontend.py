"""`[serve] frontend`, `soma openapi`, and what browsers meet across origins."""

import json
import os
import sys
from pathlib import Path

import httpx
import pytest

from somac.manifest import parse_manifest
from somart.core.http.messages.cors import CorsPolicy, PreflightLog
from somart.core.http.messages.message import Request
from somart.core.http.routes.frontend import has_hashed_name
from tests.support.browser import needs_browser, opened_browser
from tests.support.commands import SOMA, run_python
from tests.support.nodes import Server

PROGRAM = """
cell Cards {
    on cards() [GET "/api/cards", public] { [1] }
    on login() [POST "/login", public] { sign_in("ann", []) }
    on download(name: String) [GET "/api/download", user, effects] { markup("<h2>{name}</h2>") }
}
"""
MANIFEST = '[package]\nname = "app"\n[serve]\nfrontend = "web"\n'
PAGE, SCRIPT, BUNDLE = "<h1>App</h1>", "run();" * 30_000, "/assets/index-BxK3_q9Z.js"
FILES = {"/index.html": PAGE, BUNDLE: SCRIPT, "/.env": "", "/api/cards": "", "/static/a.js": "a"}
NAVIGATION = {"Accept": "text/html"}
SERVE = [*SOMA, "serve", "project/app.cell"]
UNDER_ASGI = f"""
from app import asgi
from starlette.testclient import TestClient

with TestClient(asgi) as client:
    print(client.get("/boards/7", headers={NAVIGATION}).text)
    print(client.get("{BUNDLE}").headers["content-encoding"])
"""


@pytest.fixture
def project(cell):
    cell(PROGRAM, "project/app.cell")
    cell(MANIFEST, "project/soma.toml")
    for name, content in FILES.items():
        cell(content, f"project/web{name}")


def check_paths(client):
    for path in ("/", "/boards/7", "/login", "/users/ann@example.com"):
        page = client.get(path, headers=NAVIGATION)
        assert (page.text, page.headers["cache-control"]) == (PAGE, "no-cache"), path
    for path in ("/api", "/api/nope", "/gone.js", "/.env", "/%2e%2e/soma.toml", "/__soma/nope"):
        assert client.get(path, headers=NAVIGATION).status_code == 404, path
    assert client.get("/boards/7").status_code == 404
    assert client.post("/boards/7", headers=NAVIGATION).status_code == 404
    assert client.head("/boards/7", headers=NAVIGATION).status_code == 200
    assert client.get("/api/cards", headers=NAVIGATION).json() == [1]
    assert client.get("/static/a.js").text == "a"


def check_rebuilt_page(client, index):
    """A reproducible build changes neither the size nor the mtime of index.html."""
    cached = {"If-None-Match": client.get("/").headers["etag"]}
    assert client.get("/", headers=cached).status_code == 304
    before = index.stat()
    index.write_text(PAGE.replace("App", "New"))
    os.utime(index, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert client.get("/", headers=cached).text == "<h1>New</h1>"


def check_bundle(client):
    bundle = client.get(BUNDLE)
    assert (bundle.text, bundle.headers["content-encoding"]) == (SCRIPT, "gzip")
    assert "immutable" in bundle.headers["cache-control"]
    assert client.get(BUNDLE, headers={"If-None-Match": bundle.headers["etag"]}).status_code == 304
    assert client.get(BUNDLE, headers={"Range": "bytes=0-2"}).text == "run"
    plain = client.get(BUNDLE, headers={"Accept-Encoding": "gzip;q=0"})
    assert "content-encoding" not in plain.headers
    assert plain.headers["vary"] == "Accept-Encoding"


@pytest.mark.slow
@pytest.mark.parametrize("is_built", [False, True])
def test_a_node_serves_the_front_end(project, soma, tmp_path, is_built):
    command, folder = SERVE, tmp_path
    if is_built:
        assert ".env' is excluded" in soma("build", "project/app.cell", "-o", "dist").err
        (tmp_path / "project/web").rename(tmp_path / "moved")
        command, folder = [sys.executable, "-m", "app"], tmp_path / "dist"
    server = Server(command, folder, tmp_path / "data")
    try:
        with httpx.Client(base_url=server.url) as client:
            check_paths(client)
            check_bundle(client)
            if not is_built:
                check_rebuilt_page(client, tmp_path / "project/web/index.html")
            preflight = {"Origin": "http://127.0.0.1:5173", "Access-Control-Request-Method": "GET"}
            client.options("/api/cards", headers=preflight)
        assert server.call("/openapi.json") == json.loads(soma("openapi", "project/app.cell").out)
    finally:
        server.stop()
    assert "preflight from http://127.0.0.1:5173" in server.log
    if is_built:
        (folder / "hosted.py").write_text(UNDER_ASGI)
        hosted = run_python("-m", "hosted", cwd=folder)
        assert hosted.out.split() == [PAGE, "gzip"], hosted.err


@pytest.mark.slow
def test_an_error_handler_leaves_the_404_page_of_an_exported_site(project, cell, tmp_path):
    shaping = "cell Errors { on shaped(error: Map) [error_handler] { { code: error.kind } } }"
    cell(PROGRAM + shaping, "project/app.cell")
    for name in ("404.html", "about.html"):
        cell(name, f"project/web/{name}")
    server = Server(SERVE, tmp_path, tmp_path / "data")
    try:
        with httpx.Client(base_url=server.url, headers=NAVIGATION) as client:
            page, missing_route = client.get("/nope"), client.get("/api/nope")
    finally:
        server.stop()
    assert (page.status_code, page.text) == (404, "404.html")
    assert missing_route.json() == {"code": "not_found"}


@pytest.mark.slow
def test_only_a_build_needs_the_directory(soma, cell, tmp_path):
    cell(f"setting KEY: String [secret]\n{PROGRAM}")
    cell(f'{MANIFEST}[auth]\nsecret = "env:UNSET"\n', "soma.toml")
    assert soma("check", "app.cell").code == 0
    assert soma("openapi", "app.cell", "-o", "api.json").code == 0
    assert "/api/cards" in json.loads((tmp_path / "api.json").read_text())["paths"]
    assert "cannot write '.'" in soma("openapi", "app.cell", "-o", ".").err
    assert "sticky sessions" in soma("deploy", "docker", "app.cell").err
    built = soma("build", "app.cell", "-o", "dist")
    assert (built.code, "'web/index.html' does not exist" in built.err) == (1, True)


@pytest.mark.slow
@needs_browser
def test_a_link_from_another_site_needs_one_more_click(project, tmp_path):
    server = Server(SERVE, tmp_path, tmp_path / "data")
    try:
        with opened_browser() as browser:
            page = browser.new_page()
            page.goto(f"{server.url}/boards/7")
            page.evaluate("fetch('/login', { method: 'POST' })")
            page.goto(server.url.replace("127.0.0.1", "localhost"))
            page.set_content(f'<a href="{server.url}/api/download?name=plan#top">Download</a>')
            with page.expect_navigation() as navigation:
                page.click("a")
            assert navigation.value.status == 403
            assert "frame-ancestors 'none'" in navigation.value.headers["content-security-policy"]
            page.get_by_role("link", name="Continue").click()
            assert page.inner_text("h2") == "plan"
    finally:
        server.stop()


@pytest.mark.parametrize("directory", ["", ".", "..", "web/..", "/srv"])
def test_the_project_itself_is_not_served(directory):
    text = MANIFEST.replace("web", directory)
    manifest, diagnostics = parse_manifest(text, Path("soma.toml"), "app")
    assert manifest.serve.frontend is None
    assert "frontend" in diagnostics[0].message


def test_only_hashed_names_are_immutable():
    hashed = ["assets/a-D-xq_LmZ.css", "app-B3xK9fQz.js", "js/7.3f2a9c1b.chunk.js"]
    others = ["assets/Inter-SemiBold.woff2", "assets/my-settings.js", "assets/og-1200x630.png"]
    others += ["report-20240101.pdf", "ui-MyButton.js", "a.3f2a9c1b.html"]
    others += ["assets/invoice-A4-blank.pdf", "assets/messages-en-US-v2.json"]
    assert list(filter(has_hashed_name, hashed + others)) == hashed


def test_the_log_of_preflights_is_bounded():
    lines = []
    log = PreflightLog(CorsPolicy(["listed"]), lines.append)

    def lines_after(origins, now):
        for origin in origins:
            headers = {b"origin": origin.encode(), b"access-control-request-method": b"GET"}
            log.explain(Request("OPTIONS", "/", headers, b""), now)
        return len(lines)

    assert lines_after(["listed", "a", "a"], 0) == 1
    assert lines_after(map(str, range(100)), 1) == 10
    assert lines_after(["a"], 60) == 11
