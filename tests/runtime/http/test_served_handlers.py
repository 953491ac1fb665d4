"""A program without routes serves only its signals and `on request`, and a GET never writes."""

import re

import pytest

from tests.runtime.auth.served_programs import Served
from tests.support.faces import NO_FACE
from tests.support.nodes import ServedNode
from tests.support.programs import build_package

BANK = f"""{NO_FACE}
cell Bank {{
    face {{ signal pay(n: Int)  signal total()  signal rate()  signal guarded() }}
    memory {{ rows: Map<String, Int> [persistent] }}
    on pay(n: Int) {{ grant(n) }}
    on total() {{ rows["a"] ?? 0 }}
    on rate() {{ http_request("GET", "no-scheme").error != () }}
    on guarded(req: Request) {{ grant(1) }}
    on grant(n: Int) {{ rows.set("a", n) }}
    on opened() [public] {{ grant(1) }}
    on ws(message: String) {{ grant(1) }}
}}
cell Audit {{
    face {{ signal note() }}
    on note() {{ emit noted(1) }}
    on hidden() {{ 1 }}
}}"""

SITE = """cell Site {
    memory { rows: Map<String, Int> [persistent] }
    on request(method: String, path: String, body: Any) {
        if path == "/write" { rows.set("a", 1) }
        if path == "/emit" { emit seen(1) }
        if path == "/send" { let _ = http_request("POST", "no-scheme", { json: 1 }) }
        if path == "/caught" { let _ = try { http_request("POST", "no-scheme", { json: 1 }) } }
        if starts_with(path, "/request") { rows.set(method, 1) }
        rows.len
    }
}"""


@pytest.fixture(scope="module")
def bank():
    return Served(BANK)


@pytest.mark.parametrize("method", ["GET", "POST"])
@pytest.mark.parametrize(
    "path", ["/grant/5", "/Bank/grant/5", "/signal/grant?n=5", "/opened", "/ws/a", "/Audit/hidden"]
)
def test_a_handler_outside_the_face_is_not_served(bank, method, path):
    response = bank.ask(method, path)
    assert response.status == 404
    assert response.json["available"] == ["pay, total, rate, guarded, Audit/note"]
    assert "route" in response.json["hint"]
    assert "face" in response.json["hint"]


@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize(
    "path", ["/pay?n=5", "/pay/5", "/Bank/pay/5", "/signal/pay?n=5", "/guarded", "/Audit/note"]
)
def test_a_get_of_a_signal_with_side_effects_is_rejected(bank, method, path):
    response = bank.ask(method, path)
    assert (response.status, response.headers["allow"]) == (
        405,
        "POST, PUT, PATCH, DELETE, OPTIONS",
    )
    assert bank.ask("GET", "/total").json == {"result": 0}


def test_a_signal_that_only_fetches_takes_a_get(bank):
    assert bank.ask("GET", "/rate").json == {"result": True}


def test_openapi_lists_only_the_signals(bank):
    paths = bank.ask("GET", "/openapi.json").json["paths"]
    assert {path: list(methods) for path, methods in paths.items()} == {
        "/pay": ["post"],
        "/total": ["get"],
        "/rate": ["get"],
        "/guarded": ["post"],
        "/Audit/note": ["post"],
    }


@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize("path", ["/write", "/emit", "/send", "/caught", "/request/POST/a/b"])
def test_a_get_cannot_write_through_on_request(method, path):
    site = Served(SITE)
    response = site.ask(method, path)
    assert response.status == 405
    assert "GET" not in response.headers["allow"]
    assert site.ask("GET", "/").json == {"result": 0}
    assert site.ask("POST", "/write").json == {"result": 1}


@pytest.mark.slow
def test_a_node_says_what_it_serves_and_its_fast_path_rejects_a_get(tmp_path):
    (tmp_path / "app.cell").write_text(BANK)
    with ServedNode(tmp_path, "a", "", program=tmp_path / "app.cell") as node:
        assert "grant" not in node.line("serving: ")
        assert "`face`" in node.line("serving: ")
        node.wait_ready().call("pay", n=1)
        assert [node.request("GET", "/pay?n=5").status for _ in range(3)] == [405] * 3
        assert node.get("/total") == {"result": 1}


@pytest.mark.slow
def test_a_generated_client_has_only_the_signals(tmp_path):
    (tmp_path / "app.cell").write_text(BANK)
    dist = build_package(tmp_path / "app.cell", tmp_path / "dist", "--runtime", "shared")
    client = (dist / "app" / "client.py").read_text()
    assert "def pay(" in client
    assert "grant" not in client
    assert "hidden" not in client


@pytest.mark.slow
def test_a_node_that_serves_nothing_shows_what_to_add(tmp_path):
    source = "cell Sums { on add(a: Int, b: Int) { a + b } } // no face"
    (tmp_path / "app.cell").write_text(source)
    with ServedNode(tmp_path, "a", "", program=tmp_path / "app.cell") as node:
        assert node.line("a route:").endswith('on add(…) [GET "/add"] { … }')
        face = re.search(r"face \{.*?\}", node.line("a face:"))[0]
        assert "warning: this program serves no handler" in node.log
    (tmp_path / "app.cell").write_text(source.replace("on add", f"{face} on add"))
    with ServedNode(tmp_path, "b", "", program=tmp_path / "app.cell") as node:
        assert node.wait_ready().call("add", a=1, b=2) == 3
        assert "serves no handler" not in node.log
