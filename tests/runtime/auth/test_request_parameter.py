"""The node fills `req: Request`, and a client cannot."""

from io import StringIO
from pathlib import Path

import pytest

from somac.check import check
from somac.cli import run_command
from somac.load import load_text
from somac.manifest import Manifest, ServeSection
from somart.core.operations.access_log import ServerLog
from tests.runtime.auth.served_programs import Served

SHOP = """
cell Shop {
    memory { seen: List<String> }
    on look(req: Request) { req }
    on buy(item: String, req: Request, count: Int) {
        { item: item, count: count, ip: req.ip }
    }
    on load(req: Request, title: String) { { title: title, files: req.files } }
    on again() { look({ ip: "made here" }) }
    on plain(req: Map) { req }
}
"""


@pytest.fixture(scope="module")
def shop() -> Served:
    return Served(SHOP)


def test_the_request_has_the_sent_fields(shop: Served) -> None:
    headers = {"Cookie": 'a=1; b="2"; a=3', "X-Kind": "new"}
    found = shop.ask("PATCH", "/look/?q=1&r=a+b&q=2", '{"a": 1}', headers, "192.0.2.7").json
    assert found["via"] == "http"
    assert (found["method"], found["path"]) == ("PATCH", "/look/")
    assert found["query"] == {"q": ["1", "2"], "r": "a b"}
    assert found["cookies"] == {"a": "1", "b": "2"}
    assert found["headers"] == {"host": "shop.example", "x-kind": "new"}
    assert (found["body"], found["base64"], found["files"]) == ('{"a": 1}', "", [])
    assert (found["ip"], found["user"], found["roles"]) == ("192.0.2.7", None, [])


def test_the_other_parameters_are_filled_as_usual(shop: Served) -> None:
    wanted = {"item": "pen", "count": 2, "ip": "192.0.2.7"}
    for method, target, body in (
        ("GET", "/buy/pen/2", ""),
        ("GET", "/buy?count=2&item=pen&ref=mail", ""),
        ("POST", "/buy", '{"count": 2, "item": "pen"}'),
        ("POST", "/buy/pen", '{"count": 2}'),
        ("GET", "/signal/buy?item=pen&count=2", ""),
    ):
        assert shop.ask(method, target, body, sender="192.0.2.7").json == wanted, target


def test_a_client_cannot_supply_the_request_parameter(shop: Served) -> None:
    forged = '{"item": "pen", "count": 2, "req": {"ip": "10.0.0.1"}}'
    answer = shop.ask("POST", "/buy", forged, sender="192.0.2.7")
    assert answer.status == 422
    assert answer.json["fields"][0]["field"] == "req"
    assert shop.ask("GET", "/buy?item=pen&count=2&req=x", sender="192.0.2.7").json["ip"] == (
        "192.0.2.7"
    )
    assert shop.ask("GET", "/buy/pen/x/2").status == 422


def test_a_binary_body_is_available_as_base64(shop: Served) -> None:
    found = shop.ask("PUT", "/look", b"\x89PNG\xff").json
    assert (found["body"], found["base64"]) == (None, "iVBOR/8=")


def test_form_files_are_available_beside_bound_parameters(shop: Served) -> None:
    parts = (
        '--x\r\nContent-Disposition: form-data; name="title"\r\n\r\nTea\r\n'
        '--x\r\nContent-Disposition: form-data; name="scan"; filename="a.txt"\r\n'
        "Content-Type: text/plain\r\n\r\nhello\r\n--x--\r\n"
    )
    form = {"Content-Type": "multipart/form-data; boundary=x"}
    found = shop.ask("POST", "/look", parts, form).json["files"]
    assert found == [
        {"name": "scan", "filename": "a.txt", "type": "text/plain", "bytes": 5, "text": "hello"}
    ]
    for target in ("/load", "/load/Tea"):
        found = shop.ask("POST", target, parts, form).json
        assert (found["title"], found["files"][0]["text"]) == ("Tea", "hello")


def test_internal_callers_pass_the_request_as_a_map(shop: Served) -> None:
    assert shop.ask("GET", "/again").json == {"ip": "made here"}
    assert shop.app.call("Shop", "look", [{"ip": "of a test"}]) == {"ip": "of a test"}


def test_a_program_may_define_its_own_request_type() -> None:
    own = "cell type Request { variants { Ask(String) } } cell A { on f(r: Request) { 1 } }"
    assert Served(own).ask("GET", "/f").status == 422


def address(shop: Served, forwarded: str, sender: str) -> str:
    found: str = shop.ask("GET", "/look", "", {"X-Forwarded-For": forwarded}, sender).json["ip"]
    return found


def test_the_client_address_behind_trusted_proxies() -> None:
    manifest = Manifest(serve=ServeSection(proxies=("127.0.0.1", "10.1.0.0/16", "fd00::/8")))
    shop = Served(SHOP, manifest)
    assert address(shop, "203.0.113.9", "127.0.0.1") == "203.0.113.9"
    assert address(shop, "203.0.113.9, 10.1.2.3", "127.0.0.1") == "203.0.113.9"
    assert address(shop, "10.9.9.9, 203.0.113.9", "::ffff:127.0.0.1") == "203.0.113.9"
    assert address(shop, "[2001:db8::1]:4711", "fd00::2") == "2001:db8::1"
    assert address(shop, "nonsense", "127.0.0.1") == "127.0.0.1"
    assert address(shop, "203.0.113.9", "192.0.2.7") == "192.0.2.7"


def test_forwarded_headers_are_ignored_without_trusted_proxies(shop: Served) -> None:
    assert address(shop, "203.0.113.9", "127.0.0.1") == "127.0.0.1"


def test_head_has_no_effect() -> None:
    counter = Served(
        "cell A { memory { n: Map<String, Int> [persistent] }"
        ' on hit() [GET "/hit", effects] {'
        ' n.set("n", (n.get("n") ?? 0) + 1)  emit was_hit()  n.get("n") }'
        ' on id() [GET "/id", effects] { next_id() } }'
        " cell B { memory { m: List<Int> } on was_hit() { m.append(1) } on heard() { m.len } }"
    )
    assert counter.ask("GET", "/hit").json == {"result": 1}
    assert counter.ask("HEAD", "/hit").json == {"result": 2}, "its length is that of GET"
    assert counter.ask("HEAD", "/id").json == counter.ask("GET", "/id").json
    assert counter.ask("GET", "/hit").json == {"result": 2}
    assert counter.app.call("B", "heard") == 2


def test_head_has_no_irreversible_effects(tmp_path: Path) -> None:
    file = tmp_path / "seen"
    writer = Served(f"""cell A {{
        on hit() [GET "/hit", effects] {{ write_file("{file}", "x") }}
        on ask() [GET "/ask"] {{ 1 }}
    }}""")
    answer = writer.ask("HEAD", "/hit")
    assert (answer.status, answer.headers["allow"].split(", ")[0]) == (405, "GET")
    assert not file.exists()
    assert writer.ask("HEAD", "/ask").status == 200
    assert writer.ask("GET", "/hit").json == {"result": True}
    assert file.read_text() == "x"


def test_secrets_of_a_query_are_not_logged() -> None:
    out = StringIO()
    ServerLog(stream=out).request(
        "GET", "/login?name=ann&Password=tea%20x&api-key&b=1", 200, 0, None
    )
    assert (
        out.getvalue().partition(": ")[2]
        == "GET /login?name=ann&Password=…&api-key&b=1 → 200 0ms\n"
    )


def test_a_face_lists_only_caller_supplied_parameters() -> None:
    text = "cell A {{ face {{ signal f({}) }} on f(x: Int, req: Request) {{ x }} }}"
    for declared, right in (("x: Int", True), ("x: Int, req: Request", True), ("", False)):
        program = load_text(text.format(declared)).program
        assert program is not None
        assert (check(program, Manifest()) == ()) is right, declared


def test_the_command_line_supplies_the_other_parameters(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # the data directory is created there
    file = tmp_path / "shop.cell"
    file.write_text(SHOP)
    assert run_command(["run", str(file), "buy", "pen", "2"]) == 0
    assert capsys.readouterr().out == '{"item": "pen", "count": 2, "ip": ""}\n'
    assert run_command(["run", str(file), "buy", "pen", "2", "3"]) == 1
