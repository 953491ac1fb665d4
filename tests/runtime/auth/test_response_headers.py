"""The last step of a response: its caching, its cookies and the headers that protect pages."""

import re

import pytest

from somart.core.http.messages.message import Request, RequestRejected
from somart.core.http.messages.trusted_proxies import TrustedProxies
from tests.runtime.auth.served_programs import Served
from tests.runtime.auth.token_settings import manifest_of
from tests.support.exchanges import sent_by

PROGRAM = """cell Api CELL {
    on login() [POST "/login", public] { sign_in("ann") }
    on theme() [POST "/theme", public] { response(200, 1, "Set-Cookie", "theme=dark") }
    on data() [GET "/data", user] { [1] }
    on hello(req: Request) [GET "/hello", public] { [req.user] }
    on once() [GET "/once", public, rate_limit(1, "1h", ip)] { [1] }
    on mine() [GET "/mine", user, rate_limit(9, "1h", user)] { [1] }
    on pin(pin: Int) [GET "/pin", public, rate_limit(9, "1h", pin)] { [1] }
    on anybody() [GET "/anybody", public, rate_limit(9, "1h", user)] { [1] }
    on page() [GET "/page", user] { markup("<p>a</p>") }
    on signup() [GET "/signup", public] {
        response(200, markup("<form>{hidden_fields()}</form>"), "Cache-Control", "public")
    }
    on gone() [GET "/gone", user] { fail(404, "gone") }
    on feed() [GET "/feed", user] { sse("news") }
    on file() [GET "/file", user] {
        send_file({ name: "a.txt", content_type: "text/plain", content: bytes("a") })
    }
    on own(name: String, value: String) [GET "/own", user] {
        response(200, markup("<p>a</p>"), name, value)
    }
}"""
PRIVATE = "private, no-cache"


def logged_in(cell=""):
    """Return a function that gives the headers of a response to a user who is due a new cookie."""
    served = Served(PROGRAM.replace("CELL", cell))
    cookie = served.ask("POST", "/login").headers["set-cookie"].partition(";")[0]
    signer = served.site.gate._credentials.sessions
    read = signer.read
    signer.read = lambda token: read(token)._replace(stale=True)
    return lambda path: served.ask("GET", path, headers={"Cookie": cookie}).headers


def test_no_shared_cache_stores_the_key_of_a_form():
    served = Served(PROGRAM.replace("CELL", ""))
    assert served.ask("GET", "/signup").headers["cache-control"] == PRIVATE


def test_caching_comes_from_the_handler_then_the_cell_then_the_default():
    usual, declared = logged_in(), logged_in('[header("cache-control", "no-store")]')
    for path in ("/data", "/gone", "/feed", "/file"):
        assert usual(path)["cache-control"] == PRIVATE
        assert declared(path)["cache-control"] == "no-store"
    assert usual("/page")["cache-control"] == "private, no-store"
    assert declared("/own?name=Cache-Control&value=private")["cache-control"] == "private"


@pytest.mark.parametrize(
    ("header", "is_renewed"),
    [
        ("Cache-Control&value=max-age=60,Private", True),
        ("Cache-Control&value=no-store", True),
        ("ETag&value=1", True),
        ("Cache-Control&value=max-age=60", True),
        ("Cache-Control&value=no-cache", True),
        ("CDN-Cache-Control&value=no-store", True),
        ("Cache-Control&value=public,max-age=60", False),
        ("Cache-Control&value=private=X-Other,s-maxage=60", False),
        ("CDN-Cache-Control&value=max-age=60", False),
    ],
)
def test_a_cookie_is_renewed_only_in_a_private_response(header, is_renewed):
    headers = logged_in()(f"/own?name={header}")
    assert ("set-cookie" in headers) == is_renewed
    assert ("Cookie" in headers.get("vary", "")) != is_renewed
    if is_renewed:
        assert re.search("private(,|$)|no-store", headers["cache-control"].lower())


@pytest.mark.parametrize(
    "header",
    [
        '"Cache-Control", "no-cache"',
        '"Cache-Control", "public, max-age=600"',
        '"CDN-Cache-Control", "max-age=600"',
    ],
)
def test_a_cell_cannot_share_the_response_for_one_client(header):
    get = logged_in(f"[header({header})]")
    assert get("/page")["cache-control"] == "private, no-store"
    assert "set-cookie" in get("/data")
    guest = Served(PROGRAM.replace("CELL", f"[header({header})]"))
    assert "Cookie" in guest.ask("GET", "/hello").headers["vary"]
    assert "vary" not in guest.ask("GET", "/once").headers
    errors = [guest.ask("GET", path) for path in ("/once", "/data", "/missing")]
    assert [error.status for error in errors] == [429, 401, 404]
    for headers in (get("/data"), get("/hello"), *(error.headers for error in errors)):
        assert headers["cache-control"] == PRIVATE
        assert "cdn-cache-control" not in headers


def test_a_users_data_keeps_the_lifetime_that_its_cell_states():
    headers = logged_in('[header("Cache-Control", "max-age=60")]')("/data")
    assert (headers["cache-control"], "set-cookie" in headers) == ("private, max-age=60", True)


def test_a_page_can_be_framed_only_by_its_own_site_unless_it_says_otherwise():
    get = logged_in()
    assert get("/page")["x-frame-options"] == "SAMEORIGIN"
    assert get("/page")["x-content-type-options"] == "nosniff"
    assert get("/own?name=X-Frame-Options&value=DENY")["x-frame-options"] == "DENY"
    assert "x-frame-options" not in get("/own?name=Content-Security-Policy&value=frame-ancestors+*")


@pytest.mark.parametrize("path", ["/login", "/theme"])
@pytest.mark.parametrize(
    ("headers", "is_secure"),
    [
        ({"Host": "localhost:8080", "Origin": "http://localhost:5173"}, False),
        ({"Host": "[::1]:8080"}, False),
        ({"Host": "shop.localhost"}, False),
        ({"Host": "shop.example"}, True),
        ({"Host": "localhost.example"}, True),
        ({"Host": "192.168.0.2"}, True),
        ({"Host": "127.0.0.1", "X-Forwarded-Host": "shop.example"}, True),
        ({"Host": "127.0.0.1", "X-Forwarded-Proto": "https"}, True),
        ({"Host": "127.0.0.1", "Referer": "https://shop.example/"}, True),
    ],
)
def test_cookies_are_secure_unless_the_host_is_local(path, headers, is_secure):
    cookie = Served(PROGRAM.replace("CELL", "")).ask("POST", path, headers=headers).headers
    assert cookie["set-cookie"].endswith("; Secure") == is_secure


def test_a_site_on_plain_http_is_told_how_to_keep_its_logins(capsys):
    program, page = PROGRAM.replace("CELL", ""), {"Origin": "http://shop.example"}
    Served(program).ask("POST", "/login", headers=page)
    assert "`secure_cookies = false`" in capsys.readouterr().err
    served = Served(program, manifest_of("[auth]\nsecure_cookies = false")[0])
    assert "Secure" not in served.ask("POST", "/login", headers=page).headers["set-cookie"]


@pytest.mark.parametrize(
    ("listed", "peer", "header", "counted"),
    [
        ([], "10.0.0.1", (b"accept", b"*/*"), "10.0.0.1"),
        ([], "10.0.0.1", (b"x-forwarded-for", b"8.8.8.8"), None),
        ([], "10.0.0.1", (b"x-forwarded-proto", b"https"), None),
        ([], "9.9.9.9", (b"x-forwarded-for", b"8.8.8.8"), None),
        ([], "127.0.0.1", (b"x-forwarded-for", b"::1"), "127.0.0.1"),
        ([], "8.8.8.8", (b"x-forwarded-for", b"8.8.8.8"), "8.8.8.8"),
        (["10.0.0.1"], "10.0.0.1", (b"x-forwarded-for", b"8.8.8.8"), "8.8.8.8"),
        (["10.0.0.1"], "10.0.0.1", (b"x-real-ip", b"8.8.8.8"), None),
        (["10.0.0.1"], "10.0.0.2", (b"x-forwarded-for", b"8.8.8.8"), None),
        (["10.0.0.1"], "9.9.9.9", (b"x-forwarded-for", b"8.8.8.8"), "9.9.9.9"),
    ],
)
def test_a_limit_rejects_requests_whose_client_a_proxy_hides(listed, peer, header, counted):
    proxies, request = TrustedProxies(listed), Request("GET", "/", dict([header]))
    if counted is None:
        with pytest.raises(RequestRejected, match="set X-Forwarded-For"):
            proxies.limited_caller(sent_by(request, sender=peer))
    else:
        assert proxies.limited_caller(sent_by(request, sender=peer)) == counted


@pytest.mark.parametrize(
    ("peer", "sent", "is_proxy"),
    [
        ("127.0.0.1", "1.0 host=localhost:8080", False),
        ("127.0.0.1", "1.0 host=127.0.0.1:8080 connection=close", True),
        ("127.0.0.1", "1.1 host=127.0.0.1 connection=close", False),
        ("127.0.0.1", "1.1 host=shop.example connection=close", True),
        ("127.0.0.1", "1.1 host=shop.example", False),
        ("127.0.0.1", "1.1 host=shop.org", True),
        ("127.0.0.1", "1.1 host=shop.org:8080 connection=close", False),
        ("172.17.0.1", "1.1 host=shop.org user-agent=Mozilla/5.0", False),
        ("172.17.0.1", "1.1 host=shop.org connection=close", False),
        ("172.17.0.1", "1.1 host=shop.org connection=close user-agent=Mozilla/5.0", True),
    ],
)
def test_a_proxy_that_adds_no_header_is_told_from_a_direct_client(peer, sent, is_proxy):
    version, *fields = sent.encode().split()
    headers = dict(field.split(b"=") for field in fields)
    request = Request("GET", "/", headers, http10=version == b"1.0")
    if is_proxy:
        with pytest.raises(RequestRejected, match="set X-Forwarded-For"):
            TrustedProxies().limited_caller(sent_by(request, sender=peer))
    else:
        assert TrustedProxies().limited_caller(sent_by(request, sender=peer)) == peer


@pytest.mark.parametrize(
    ("path", "status"),
    [("/mine", 401), ("/pin?pin=x", 422), ("/pin?pin=1", 200), ("/anybody", 500)],
)
def test_a_hidden_address_fails_only_a_call_that_would_run_uncounted(path, status):
    served = Served(PROGRAM.replace("CELL", ""))
    assert served.ask("GET", path, headers={"X-Forwarded-For": "8.8.8.8"}).status == status
