"""`[user]`, `[role(…)]` and `[signed(…)]`: accepted callers and rejection responses."""

import hashlib
import hmac
import time
from typing import Any

import pytest
import trio
import trio.testing

from somac.manifest import AuthSection, Manifest, ServeSection, WebhookSection
from somart.asgi.messages import request_of
from somart.core.http.auth.api_keys import new_key
from somart.core.http.auth.secrets import MissingSecret
from somart.core.http.messages.message import Request
from somart.core.operations.dashboard.page import dashboard_page
from tests.runtime.auth.served_programs import Answer, Served
from tests.support.exchanges import respond

SHOP = """
cell Shop {
    memory { orders: Map<String, String> [persistent]  users: Map<String, String> [persistent] }
    on register(name: String, password: String) { users.set(name, hash_password(password)) }
    on login(name: String, password: String) {
        if !check_password(password, users.get(name)) { return response(401, "wrong") }
        sign_in(name, ["customer"])
        "welcome"
    }
    on logout() { sign_out() }
    on promote(name: String) { sign_in(name, "admin") }
    on order(item: String, req: Request) [user] { orders.set(item, req.user) }
    on mine(req: Request) [user] { req.user }
    on refund(item: String) [role(admin, clerk)] { orders.delete(item) }
    on paid(event: Map) [signed(stripe)] { event.id }
    on pushed(event: Map) [signed(github, stripe)] { event }
    on refund_all() { for item in orders.keys { refund(item) } }
    on failed(name: String) { sign_in(name)  let x = 1 / 0 }
    on tried(name: String) { try { failed(name) }.error }
    on who(req: Request) { { user: req.user, roles: req.roles } }
}
"""
ENVIRONMENT = {"SESSIONS": "s" * 32, "STRIPE": "whsec_test", "GITHUB": "octo"}
ENVIRONMENT["SOMA_ALLOW_SHORT_SECRETS"] = "STRIPE,GITHUB"
MANIFEST = Manifest(
    auth=AuthSection(secret="env:SESSIONS", keys="env:KEYS"),
    webhooks={
        "stripe": WebhookSection(secret="env:STRIPE"),
        "github": WebhookSection(secret="env:GITHUB"),
    },
    serve=ServeSection(proxies=("10.0.0.1",)),
)
CLERK, CLERKS_ENTRY = new_key("till-3", ("clerk",))
READER, READERS_ENTRY = new_key("report", ())
KEYS = f"{CLERKS_ENTRY.line()}; {READERS_ENTRY.line()}  # two programs"


@pytest.fixture(scope="module")
def shop() -> Served:
    served = Served(SHOP, MANIFEST, {**ENVIRONMENT, "KEYS": KEYS})
    assert served.ask("POST", "/register", '{"name": "ann", "password": "tea"}').status == 200
    return served


def login(shop: Served, password: str = "tea", **headers: str) -> Answer:
    body = f'{{"name": "ann", "password": "{password}"}}'
    return shop.ask("POST", "/login", body, headers)


def cookie_of(answer: Answer) -> dict[str, str]:
    return {"Cookie": answer.headers["set-cookie"].partition(";")[0]}


def test_unauthenticated_clients_get_401_with_a_challenge(shop: Served) -> None:
    for headers in ({}, {"Authorization": "Bearer soma_wrong"}, {"Cookie": "app_session=x.y"}):
        answer = shop.ask("POST", "/order/pen", headers=headers)
        assert answer.status == 401
        error = ', error="invalid_token"' if "Authorization" in headers else ""
        assert answer.headers["www-authenticate"] == f'Bearer realm="app"{error}'
    assert shop.ask("GET", "/signal/mine").status == 401
    assert shop.ask("POST", "/order", "no { json").status == 401, "who calls comes first"


@pytest.mark.slow
def test_a_login_sets_an_http_only_session_cookie(shop: Served) -> None:
    assert login(shop, "coffee").status == 401
    answer = login(shop)
    attributes = answer.headers["set-cookie"].split("; ")[1:]
    assert attributes == ["Path=/", "Max-Age=1209600", "HttpOnly", "SameSite=Lax", "Secure"]
    session = cookie_of(answer)
    assert shop.ask("GET", "/mine", headers=session).json == {"result": "ann"}
    assert shop.ask("GET", "/mine", headers=session).headers["cache-control"] == "private, no-cache"
    assert shop.ask("POST", "/order/pen", headers=session).status == 200
    assert shop.ask("GET", "/who", headers=session).json == {"user": "ann", "roles": ["customer"]}


@pytest.mark.slow
def test_a_password_check_does_not_block_other_requests(shop: Served) -> None:
    answered: list[str] = []

    async def ask(target: str, body: bytes) -> None:
        request = Request("POST", target, {b"host": b"shop.example"}, body)
        assert (await respond(shop.site, request, False)).status == 200
        answered.append(target)

    async def both() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask, "/login", b'{"name": "ann", "password": "tea"}')
            await trio.testing.wait_all_tasks_blocked()
            nursery.start_soon(ask, "/promote/eve", b"")

    trio.run(both)
    assert answered == ["/promote/eve", "/login"]


@pytest.mark.slow
def test_a_tampered_cookie_is_unauthenticated(shop: Served) -> None:
    name, _, token = cookie_of(login(shop))["Cookie"].partition("=")
    body, _, mark = token.partition(".")
    other = cookie_of(shop.ask("POST", "/promote/bob"))["Cookie"].partition("=")[2]
    for forged in (body, f"{body}.", f"{other.partition('.')[0]}.{mark}", f"{body}x.{mark}"):
        assert shop.ask("GET", "/mine", headers={"Cookie": f"{name}={forged}"}).status == 401


@pytest.mark.slow
def test_logout_clears_the_cookie(shop: Served) -> None:
    answer = shop.ask("POST", "/logout", headers=cookie_of(login(shop)))
    assert answer.headers["set-cookie"].startswith("app_session=; Path=/; Max-Age=0;")


@pytest.mark.slow
def test_behind_https_the_cookie_is_secure(shop: Served) -> None:
    https = {"X-Forwarded-Proto": "https"}
    body = '{"name": "ann", "password": "tea"}'
    behind = shop.ask("POST", "/login", body, https, "10.0.0.1")
    assert behind.headers["set-cookie"].startswith("__Host-app_session=")
    assert behind.headers["set-cookie"].endswith("; Secure")
    session = {**https, **cookie_of(behind)}
    assert shop.ask("GET", "/mine", headers=session, sender="10.0.0.1").status == 200
    unlisted = shop.ask("POST", "/login", body, https, "192.0.2.1").headers["set-cookie"]
    assert unlisted.startswith("app_session=")
    assert unlisted.endswith("; Secure")


@pytest.mark.slow
def test_a_missing_role_gives_403_with_its_name(shop: Served) -> None:
    customer = cookie_of(login(shop))
    answer = shop.ask("POST", "/refund/pen", headers=customer)
    assert (answer.status, answer.json["error"]) == (403, "requires role admin or clerk")
    admin = cookie_of(shop.ask("POST", "/promote/eve"))
    assert shop.ask("POST", "/refund/pen", headers=admin).status == 200


def test_api_keys(shop: Served) -> None:
    for headers in ({"Authorization": f"Bearer {CLERK}"}, {"X-API-Key": CLERK}):
        assert shop.ask("POST", "/refund/pen", headers=headers).status == 200
        assert shop.ask("GET", "/mine", headers=headers).json == {"result": "till-3"}
    reader = {"Authorization": f"bearer {READER}"}
    assert shop.ask("POST", "/refund/pen", headers=reader).status == 403
    assert shop.ask("GET", "/mine", headers=reader).status == 200


def test_credentials_are_stripped_from_the_request(shop: Served) -> None:
    look = Served(
        "cell A { on look(req: Request) { req } }", MANIFEST, {**ENVIRONMENT, "KEYS": KEYS}
    )
    shown = look.ask("GET", "/look", headers={"Authorization": f"Bearer {CLERK}"})
    assert shown.json["user"] == "till-3"
    assert CLERK not in shown.body
    session = cookie_of(shop.ask("POST", "/promote/eve"))
    shown = look.ask("GET", "/look", headers=session)
    assert (shown.json["user"], shown.json["cookies"]) == ("eve", {})
    own = look.ask("GET", "/look", headers={"Authorization": "Basic abc"}).json
    assert own["headers"]["authorization"] == "Basic abc", "a scheme of the program's own"


def test_unguarded_handlers_need_no_authentication(shop: Served) -> None:
    assert shop.ask("POST", "/refund_all").status == 200
    assert shop.app.call("Shop", "refund", ["pen"]) is False


@pytest.mark.slow
def test_cross_origin_pages_cannot_use_a_session(shop: Served) -> None:
    session = cookie_of(login(shop))

    def status(method: str, target: str, **more: str) -> int:
        headers = {name.replace("_", "-"): value for name, value in more.items()}
        return shop.ask(method, target, headers={**session, **headers}).status

    own = "http://shop.example"
    assert status("POST", "/order/pen", Origin=own, Sec_Fetch_Site="same-origin") == 200
    assert status("POST", "/order/pen", Origin=own) == 200
    assert status("POST", "/order/pen", Origin="https://evil.example") == 403
    assert status("GET", "/order/pen", Sec_Fetch_Site="cross-site") == 405, "a picture that buys"
    assert status("GET", "/mine", Sec_Fetch_Site="cross-site") == 200, "a link to a page"
    everybody = Served(SHOP, MANIFEST, {**ENVIRONMENT, "KEYS": KEYS}, cors=("*",))
    headers = {**session, "Origin": "https://evil.example", "Sec-Fetch-Site": "cross-site"}
    assert everybody.ask("POST", "/order/pen", headers=headers).status == 403


def test_a_failed_handler_starts_no_session(shop: Served) -> None:
    assert "set-cookie" not in shop.ask("POST", "/failed/ann").headers
    answer = shop.ask("POST", "/tried/ann")
    assert answer.json == {"result": "division by zero"}
    assert "set-cookie" not in answer.headers


def stripe(body: str, sent: float, secret: str = "whsec_test") -> dict[str, Any]:
    stamp = str(int(sent))
    mark = hmac.new(secret.encode(), f"{stamp}.{body}".encode(), hashlib.sha256).hexdigest()
    return {"Stripe-Signature": f"t={stamp},v1={mark}"}


def test_a_signed_webhook(shop: Served) -> None:
    body, now = '{"id": "evt_1",  "amount": 5}', time.time()
    assert shop.ask("POST", "/paid", body, stripe(body, now)).json == {"result": "evt_1"}
    for headers in (
        {},
        stripe(body + " ", now),
        stripe(body, now, "whsec_other"),
        stripe(body, now - 301),
        stripe(body, now + 3000),  # wide margin, as the test may be slow
        {"Authorization": f"Bearer {CLERK}"},
    ):
        answer = shop.ask("POST", "/paid", body, headers)
        assert answer.status == 401, headers
        assert "signature of stripe" in answer.json["error"]


def test_one_of_several_senders_suffices(shop: Served) -> None:
    body = '{"zen": "speak"}'
    mark = hmac.new(b"octo", body.encode(), hashlib.sha256).hexdigest()
    assert (
        shop.ask("POST", "/pushed", body, {"X-Hub-Signature-256": f"sha256={mark}"}).status == 200
    )
    assert shop.ask("POST", "/pushed", body, stripe(body, time.time())).status == 200
    assert shop.ask("POST", "/paid", body, {"X-Hub-Signature-256": f"sha256={mark}"}).status == 401


@pytest.mark.parametrize(
    ("environment", "said"),
    [
        ({**ENVIRONMENT, "KEYS": KEYS, "STRIPE": ""}, r"\[webhooks\.stripe\] secret .* STRIPE"),
        ({**ENVIRONMENT, "KEYS": KEYS, "SESSIONS": "short"}, "SESSIONS has 5 bytes"),
        ({**ENVIRONMENT, "KEYS": f"ann - {CLERK}"}, "line 1: invalid key"),
        ({**ENVIRONMENT}, r"\[auth\] keys .* KEYS"),
    ],
)
def test_missing_auth_configuration_fails_startup(environment: dict[str, str], said: str) -> None:
    with pytest.raises(MissingSecret, match=said) as raised:
        Served(SHOP, MANIFEST, environment)
    assert not any(value in str(raised.value) for value in environment.values() if len(value) > 5)


def test_the_dashboard_shows_access_rules(shop: Served) -> None:
    page = dashboard_page(shop.spec, "Shop", "{}", "{}").body.decode()
    for words in (
        "<td>user</td>",
        "<td>role(admin, clerk)</td>",
        "<td>signed(github, stripe)</td>",
    ):
        assert words in page


def test_handlers_of_other_cells_require_authentication_too() -> None:
    both = Served(
        "cell A { on hello() { 1 } }"
        " cell B { on mine(x: Int, req: Request) [user] { [x, req.user] } on open() { 2 }"
        " on look(req: Request) { req.path } }",
        MANIFEST,
        {**ENVIRONMENT, "KEYS": KEYS},
    )
    assert both.ask("GET", "/B/open").json == {"result": 2}
    assert both.ask("GET", "/B/look/").json == {"result": "/B/look/"}
    for target in ("/B/mine/1", "/%42/mine/1", "/B/mine?x=1", "//B//mine/1"):
        assert both.ask("GET", target).status == 401, target
    assert both.ask("GET", "/B/mine/1", headers={"X-API-Key": CLERK}).json == [1, "till-3"]


def test_an_outer_server_reports_the_scheme() -> None:
    """ASGI servers such as uvicorn pass the scheme in the scope."""
    scope: dict[str, Any] = {
        "type": "http",
        "http_version": "1.1",
        "method": "POST",
        "path": "/promote/eve",
        "scheme": "https",
        "client": ("192.0.2.7", 4711),
        "headers": [(b"host", b"shop.example")],
    }
    request = request_of(scope, b"")
    shop = Served(SHOP, MANIFEST, {**ENVIRONMENT, "KEYS": KEYS})
    response = trio.run(respond, shop.site, request)
    assert dict(response.headers)["Set-Cookie"].startswith("__Host-")
    scope["scheme"] = "http"
    response = trio.run(respond, shop.site, request_of(scope, b""))
    assert not dict(response.headers)["Set-Cookie"].startswith("__Host-")
