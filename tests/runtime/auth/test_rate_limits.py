"""`rate_limit(…)` counts every call of a client, also a rejected one, in bounded memory."""

import json

import pytest
import trio

from somac.check.passes import check
from somac.cli import run_command
from somac.load import load_text
from somac.manifest import Manifest
from somart.core.base import limits
from somart.core.http.access.rate_limiter import RateLimited, RateLimiter
from somart.core.http.messages.message import Request
from somart.core.model.rate_limits import RateLimit
from somart.core.txn.transaction import Transaction
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import attempt, socket_of

API = """
cell type Login { email: String, password: String }
cell Api {
    on identify(token: String) -> Caller? [authenticate] {
        if token == "bad" { fail(403, "banned") }
        if token == "wrong" { () } else { { user: token } }
    }
    on by_ip(n: Int) [GET "/ip/{n}", user, rate_limit(4, "1h", ip)] {
        require n != 404 else 404 "none"
        100 / n
    }
    on by_user(n: Int) [GET "/user/{n}", rate_limit(2, "1h", user)] { n }
    on admin() [GET "/admin", role(admin), rate_limit(1, "1h", user)] { 1 }
    on login(form: Login) [POST "/login", rate_limit(2, "1h", "form.email")] { fail(401, "no") }
    on weigh(grams: Float) [GET "/weigh", rate_limit(1, "1h", grams)] { 1 }
    on price(amount: Decimal) [GET "/price", rate_limit(1, "1h", amount)] { 1 }
    on upload(file: File) [PUT "/file", max_body(99), rate_limit(1, "1h", user)] { 1 }
    on ws(message: String) [rate_limit(2, "1h", user), rate_limit(5, "1h", ip)] { message }
}
cell Shop [rate_limit(2, "1h", ip)] {
    on first() [GET "/first"] { helper() }
    on second() [GET "/second"] { helper() }
    on helper() { 1 }
}
"""


@pytest.fixture
def api():
    return Served(API)


def statuses(api, *targets, token=None, sender="192.0.2.1"):
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    return [api.ask("GET", target, headers=headers, sender=sender).status for target in targets]


def test_failures_and_invalid_requests_count(api):
    targets = ("/ip/404", "/ip/0", "/ip/x", "/ip/1", "/ip/1")
    assert statuses(api, *targets, token="ann") == [404, 500, 422, 200, 429]
    assert statuses(api, "/ip/1", token="ann", sender="192.0.2.2") == [200]


def test_wrong_credentials_count_by_address(api):
    tokens = (None, "wrong", "bad", "wrong", "ann")
    assert [statuses(api, "/ip/1", token=token)[0] for token in tokens] == [401, 401, 403, 401, 429]
    response = api.ask("GET", "/ip/1", sender="192.0.2.1")
    assert 3590 < int(response.headers["retry-after"]) <= 3600
    assert response.json == {"error": "too many requests"}


def test_a_user_is_counted_across_addresses_and_strangers_by_address(api):
    assert statuses(api, "/user/x", "/user/1", token="ann") == [422, 200]
    assert statuses(api, "/user/1", token="ann", sender="192.0.2.9") == [429]
    assert statuses(api, "/user/1", token="bob") == [200]
    assert statuses(api, "/user/1", "/user/1", "/user/1") == [200, 200, 429]
    assert statuses(api, "/admin", "/admin", token="ann") == [403, 429]


def test_an_argument_is_counted_whatever_its_case(api):
    def login(email, sender):
        body = json.dumps({"email": email, "password": "x"})
        return api.ask("POST", "/login", body, sender=sender).status

    emails = ("ann@x", " ANN@x", "Ann@X", "bob@x")
    assert [login(email, f"192.0.2.{n}") for n, email in enumerate(emails)] == [401, 401, 429, 401]
    assert [login(None, "192.0.2.7") for _ in range(3)] == [422, 422, 429]


def test_equal_decimals_are_one_key(api):
    amounts = ("1.0", "1.00", "1", "1.01", "0.0", "-0")
    targets = (f"/price?amount={amount}" for amount in amounts)
    assert statuses(api, *targets) == [200, 429, 429, 200, 200, 429]


def test_both_zeros_are_one_key(api):
    targets = (f"/weigh?grams={grams}" for grams in ("0.0", "-0.0", "0.5"))
    assert statuses(api, *targets) == [200, 429, 200]


def test_the_routes_of_a_cell_share_its_limit_and_an_ipv6_network_is_one_client(api):
    senders = ("2001:db8::1", "2001:db8::2", "2001:db8::3", "2001:db8:0:1::1")
    targets = ("/first", "/second", "/first", "/first")
    outcomes = [statuses(api, t, sender=s)[0] for t, s in zip(targets, senders, strict=True)]
    assert outcomes == [200, 200, 429, 200]


def test_a_handler_that_is_served_by_name_is_limited_on_every_path():
    served = Served('cell A { on f(n: Int) [rate_limit(3, "1h", ip)] { n } }')
    assert served.ask("POST", "/f", '{"n": "x"}').status == 422
    paths = ("/f/1", "/signal/f?n=1", "/A/f/1", "/f?n=1")
    assert [served.ask("GET", path).status for path in paths] == [200, 200, 429, 429]
    assert attempt(served.site, Request("GET", "/f?n=1"), sender="127.0.0.1") is None


def test_websocket_handshakes_and_messages_count(api):
    async def session():
        request = Request("GET", "/", {b"authorization": b"Bearer ann", b"upgrade": b"websocket"})
        access = socket_of(api.site, request, "192.0.2.1", False)
        await access.admit()
        replies = [await access.handle_message("hi") for _ in range(4)]
        with pytest.raises(RateLimited):
            await access.admit()
        return replies

    replies = trio.run(session)
    assert replies[:2] == ["hi", "hi"]
    assert json.loads(replies[3]) == {"error": "too many requests", "retry_after": 3600}


def test_openapi_describes_the_limit(api):
    paths = api.ask("GET", "/openapi.json").json["paths"]
    limited = paths["/user/{n}"]["get"]["responses"]["429"]
    assert "2 requests in 1h by user" in limited["description"]
    assert "Retry-After" in limited["headers"]


async def admits(limiter, limit, key):
    try:
        await limiter.charge(limit, key)
    except RateLimited:
        return False
    return True


def test_a_flood_of_keys_resets_no_counter_and_fills_a_bounded_table(api, monkeypatch):
    monkeypatch.setattr(limits, "RATE_LIMIT_ROWS", 4)
    monkeypatch.setattr(limits, "RATE_LIMIT_CACHED_KEYS", 2)
    limiter, limit = RateLimiter(api.app, 1), RateLimit("A", 2, 3_600_000, "ip")

    async def flood():
        admitted = dict.fromkeys(map(str, range(200)), 0)
        for key in [*admitted] * 4:
            admitted[key] += await admits(limiter, limit, key)
        return admitted

    admitted = trio.run(flood)
    assert admitted["0"] == max(admitted.values()) == 2
    rows = Transaction(api.app).scan(api.app.rate_counters)
    assert [len(entry.value) for _, entry in rows] == [limits.RATE_LIMIT_ROW_KEYS + 1] * 4


@pytest.mark.parametrize(("most", "least"), [(100, 100), (1000, 980)])
def test_nodes_never_exceed_a_limit_and_each_strands_less_than_a_hundredth(api, most, least):
    nodes, limit = [RateLimiter(api.app, 1) for _ in range(3)], RateLimit("A", most, 60_000, "ip")

    async def calls():
        callers = nodes * (most // 4 + 1) + nodes[:1] * most
        return sum([await admits(node, limit, "key") for node in callers])

    assert least <= trio.run(calls) <= most


def test_a_test_block_uses_its_clock_and_a_setting(tmp_path, monkeypatch, capfd):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (tmp_path / "app.cell").write_text("""
        setting MOST: Int = 1
        cell A {
            on put(file: File) [PUT "/file", max_body(99), rate_limit(MOST, "1min", user)] { 1 }
            on failed(error: Map) [error_handler] { { code: error.kind } }
        }
        test "the window ends" {
            as_user("ann")
            assert send_request("PUT", "/file", { body: "x" }).status == 200
            advance_clock(45s)
            let limited = send_request("PUT", "/file", { body: "x" })
            assert limited.headers["retry-after"] == "15" && limited.body.code == "rate_limited"
            advance_clock(15s)
            assert send_request("PUT", "/file", { body: "x" }).status == 200
        }""")
    monkeypatch.chdir(tmp_path)
    assert run_command(["test", "app.cell"]) == 0, capfd.readouterr()


@pytest.mark.parametrize(
    ("handler", "problem"),
    [
        ('f() [GET "/", rate_limit(1, "1s")]', "a count, a period and a key"),
        ('f() [GET "/", rate_limit(0, "1s", ip)]', "at least 1"),
        ('f() [GET "/", rate_limit(MOST, "1s", ip)]', "not a number or a setting"),
        ('f() [GET "/", rate_limit(1, "32d", ip)]', "the period"),
        ('f() [GET "/", rate_limit(1, "1s", email)]', "unknown key"),
        ('f(user: String) [GET "/", rate_limit(1, "1s", user)]', "name of a parameter"),
        ('f(tags: List<String>) [GET "/", rate_limit(1, "1s", tags)]', "vary 'tags'"),
        ('f(id: Any) [POST "/", rate_limit(1, "1s", id)]', "vary 'id'"),
        ('f() [GET "/", rate_limit(1, "1min", ip), rate_limit(2, "60s", ip)]', "same period"),
        ('f() [GET "/", rate_limit(1, "1s", failures)]', "must follow the keys"),
        ('f() [GET "/", rate_limit(1, "1s", ip, email)]', "unknown key 'email'"),
        ('ws(message: String) [rate_limit(1, "1s", ip, failures)]', "has no status"),
        ('g() [GET "/"] { f() } on f() [rate_limit(1, "1s", ip)]', "no client calls"),
    ],
)
def test_an_invalid_limit_is_an_error(handler, problem):
    program = load_text(f"cell A {{ on {handler} {{ 1 }} }}", "app.cell").program
    [message] = [d.message for d in check(program, Manifest()) if d.code == "E407"]
    assert problem in message
