"""Type validation and authentication on the same handler."""

from pathlib import Path

import pytest
from openapi_spec_validator import validate

from somac.cli import run_command
from somac.manifest import AuthSection, Manifest, WebhookSection
from somart.core.http.auth.api_keys import new_key
from tests.runtime.auth.served_programs import Served

SHOP = """
cell type Order { id: String  amount: Int  note: String? }
cell Shop {
    memory { orders: Map<String, Order> [persistent] }
    on find(word: String?, req: Request, first: Int = 20) { [word, first, req.method] }
    on last(first: Int = 20, req: Request) { [first, req.body] }
    on keep(order: Order?, req: Request) { [order, req.body] }
    on put(order: Order) [role(admin)] { orders.set(order.id, order) order }
    on paid(event: Map) [signed(github)] { event }
}
cell Audit {
    on put(req: Request, order: Order, times: Int = 2) [role(admin)] { [order, times] }
    on mine(req: Request, first: Int = 20) [user] { [req.user, first] }
}
"""
ADMIN, ADMINS_ENTRY = new_key("till", ("admin",))
READER, READERS_ENTRY = new_key("report", ())
KEYS = f"{ADMINS_ENTRY.line()}; {READERS_ENTRY.line()}"
MANIFEST = Manifest(
    auth=AuthSection(keys="env:KEYS"), webhooks={"github": WebhookSection(secret="env:GITHUB")}
)
FITS, DOES_NOT = '{"id": "a", "amount": 5}', '{"id": "a", "amount": "five"}'


@pytest.fixture(scope="module")
def shop() -> Served:
    return Served(SHOP, MANIFEST, {"KEYS": KEYS, "GITHUB": "the secret of the webhook"})


@pytest.mark.parametrize(
    ("target", "answer"),
    [
        ("/find", [None, 20, "GET"]),
        ("/find/tea", ["tea", 20, "GET"]),
        ("/find/tea/5", ["tea", 5, "GET"]),
        ("/find?first=5&ref=mail", [None, 5, "GET"]),
        ("/signal/find?first=5", [None, 5, "GET"]),
        ("/last", [20, ""]),
        ("/last/5", [5, ""]),
        ("/last?ref=mail", [20, ""]),
    ],
)
def test_optional_parameters_next_to_a_request(shop: Served, target: str, answer: object) -> None:
    assert shop.ask("GET", target).json == answer


@pytest.mark.parametrize(
    ("target", "body", "answer"),
    [
        ("/last", '{"first": 5}', 5),
        ("/last", "first=5", 5),
        ("/last", "hello", 20),
        ("/last", "7", 20),
        ("/last", '{"type": "push"}', 20),
        ("/last", b"\x89PNG\xff", 20),
        ("/last/5", "hello", 5),
        ("/keep", "hello", None),
        ("/keep", FITS, {"id": "a", "amount": 5, "note": None}),
    ],
)
def test_an_unbound_body_is_left_to_the_handler(
    shop: Served, target: str, body: str | bytes, answer: object
) -> None:
    found = shop.ask("POST", target, body).json
    assert found == [answer, body if isinstance(body, str) else None]


def test_named_parameters_are_still_validated(shop: Served) -> None:
    for method, target, body in (
        ("GET", "/last?first=x", ""),
        ("POST", "/last", '{"first": "x"}'),
        ("POST", "/keep", DOES_NOT),
    ):
        assert shop.ask(method, target, body).status == 422, (target, body)
    assert shop.ask("POST", "/last", '{"first": 5').status == 400


@pytest.mark.parametrize("target", ["/put", "/Shop/put", "/Audit/put"])
def test_an_unauthenticated_client_gets_no_validation_details(shop: Served, target: str) -> None:
    for headers, status in (({}, 401), ({"X-API-Key": READER}, 403)):
        answers = [shop.ask("POST", target, body, headers) for body in (FITS, DOES_NOT, "", "{")]
        assert {answer.status for answer in answers} == {status}
        assert len({answer.body for answer in answers}) == 1
        assert answers[0].json.keys() == {"error"}
    admin = {"Authorization": f"Bearer {ADMIN}"}
    invalid = shop.ask("POST", target, f'{{"order": {DOES_NOT}}}', admin)
    assert (invalid.status, invalid.json["fields"][0]["field"]) == (422, "order.amount")
    assert shop.ask("POST", target, f'{{"order": {FITS}}}', admin).status == 200


def test_guarded_handlers_of_other_cells_have_defaults(shop: Served) -> None:
    assert shop.ask("GET", "/Audit/mine").status == 401
    reader = {"X-API-Key": READER}
    assert shop.ask("GET", "/Audit/mine", headers=reader).json == ["report", 20]
    assert shop.ask("GET", "/Audit/mine?first=5", headers=reader).json == ["report", 5]


def test_openapi_lists_security_and_omits_request_parameters(shop: Served) -> None:
    document = shop.ask("GET", "/openapi.json").json
    validate(document)
    paths = document["paths"]
    assert [field["name"] for field in paths["/find"]["get"]["parameters"]] == ["word", "first"]
    assert "security" not in paths["/find"]["get"]
    assert "401" not in paths["/find"]["get"]["responses"]
    mine, put, paid = (
        paths["/Audit/mine"]["get"],
        paths["/Audit/put"]["post"],
        paths["/paid"]["post"],
    )
    assert mine["security"] == [{"key": []}, {"header": []}]
    assert put["security"] == [{"key": ["admin"]}, {"header": ["admin"]}]
    assert "security" not in paid, "no key helps"
    for operation in (mine, put, paid):
        assert {"401", "403"} <= operation["responses"].keys()
    body = put["requestBody"]["content"]["application/json"]["schema"]
    assert list(body["properties"]) == ["order", "times"]


def test_the_docs_page_accepts_a_key_where_required(shop: Served) -> None:
    page = shop.ask("GET", "/docs").body
    assert '<input id="key" type="password"' in page
    assert page.count("Requires a session or an API key, with the role admin.") == 2
    assert "Signed by github." in page
    assert 'id="key"' not in Served("cell A { on f(req: Request) { 1 } }").ask("GET", "/docs").body


def test_the_command_line_may_omit_optional_parameters(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    file = tmp_path / "shop.cell"
    file.write_text(SHOP)
    (tmp_path / "soma.toml").write_text('[webhooks.github]\nsecret = "env:HOOK"\n')
    for words, printed in (
        (["find"], '[null, 20, ""]'),
        (["find", "tea", "5"], '["tea", 5, ""]'),
        (["last"], '[20, ""]'),
        (["last", "5"], '[5, ""]'),
    ):
        assert run_command(["run", str(file), *words]) == 0
        assert capsys.readouterr().out == f"{printed}\n"
    assert run_command(["run", str(file), "last", "5", "6"]) == 1
    assert "last() expected at most 1 argument, got 2" in capsys.readouterr().err
