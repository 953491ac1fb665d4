"""Cross-site requests, including GETs, which an image can trigger without any script."""

import pytest

from tests.runtime.auth.served_programs import Served

SHOP = """
cell Shop {
    memory { orders: List<String> [persistent] }
    on order(item: String) { orders.append(item)  orders.len }
    on place(item: String, req: Request) { orders.append(item)  req.method }
    on count() { orders.len }
    on leave() { sign_out() }
}
cell Audit { memory { seen: List<Int> } on note(n: Int) { seen.append(n) } }
"""
WRITING = ("/order/pen", "/place/pen", "/signal/order?item=pen", "/Shop/order/pen", "/Audit/note/1")
PICTURE = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"}
SCRIPT = {"Sec-Fetch-Site": "cross-site", "Origin": "https://evil.example"}
OLD_BROWSER = {"Origin": "https://evil.example"}


@pytest.mark.parametrize("headers", [PICTURE, SCRIPT, OLD_BROWSER])
@pytest.mark.parametrize("method", ["GET", "HEAD"])
def test_cross_origin_get_cannot_call_mutating_handlers(
    method: str, headers: dict[str, str]
) -> None:
    shop = Served(SHOP)
    for target in (*WRITING, "/leave"):
        answer = shop.ask(method, target, headers=headers)
        assert answer.status == 405, target
        assert "has side effects" in answer.json["error"]
    assert shop.ask(method, "/count", headers=headers).json == {"result": 0}


@pytest.mark.parametrize(
    "headers",
    [
        {},
        {"Sec-Fetch-Site": "none"},
        {"Sec-Fetch-Site": "same-origin"},
        {"Sec-Fetch-Site": "same-site", "Origin": "http://shop.example:3000"},
    ],
)
def test_other_clients_may_write_only_by_post(headers: dict[str, str]) -> None:
    shop = Served(SHOP)
    for target in WRITING:
        assert shop.ask("GET", target, headers=headers).status == 405, target
        assert shop.ask("POST", target, headers=headers).status == 200, target
    assert shop.ask("GET", "/count").json == {"result": 4}


def test_allowed_origins_may_write() -> None:
    listed = Served(SHOP, cors=("https://desk.example",))
    desk = {"Sec-Fetch-Site": "cross-site", "Origin": "https://desk.example"}
    assert listed.ask("POST", "/order/pen", headers=desk).json == {"result": 1}
    assert listed.ask("POST", "/order/pen", headers=SCRIPT).status == 403
    assert listed.ask("POST", "/order/pen", headers=PICTURE).status == 403
    everybody = Served(SHOP, cors=("*",))
    for headers in (PICTURE, SCRIPT):
        assert everybody.ask("POST", "/order/pen", headers=headers).status == 200


def test_cross_site_links_reach_the_catch_all_handler() -> None:
    site = Served("cell Site { on request(method: String, path: String, body: String) { method } }")
    link = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"}
    assert site.ask("GET", "/tea", headers=link).json == {"result": "GET"}
