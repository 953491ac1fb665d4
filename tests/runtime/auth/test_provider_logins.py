"""Logins against a provider that is mocked on loopback, and the names that its users reserve."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from random import Random
from urllib.parse import parse_qsl, urlencode, urlsplit
from uuid import UUID

import jwt
import pytest
import trio

from somart.core.http.messages.message import Request
from tests.runtime.auth.served_programs import Served
from tests.runtime.auth.token_settings import KEYS, OWN, SECRET, manifest_of
from tests.support.exchanges import respond

pytestmark = pytest.mark.slow

PROGRAM = """cell Api {
    on me(req: Request) [GET "/me", user] { [req.user, len(req.claims.groups ?? [])] }
    on register(name: String) [POST "/register", public] { hash_password("x")  sign_in(name) }
    on late(name: String) [POST "/late", public] { sign_in(name)  check_password("x", ()) }
    on token(name: String) [POST "/token", public] { check_password("x", ())  issue_token(name) }
    on link(name: String) [POST "/link", public] { check_password("x", ())  sign_in(name) }
    on renew(req: Request) [POST "/renew", user] { hash_password("x")  sign_in(req.user) }
    on imitate(name: String) [POST "/imitate", user] { sign_in(name) }
}"""
CLIENT_SECRET = SECRET[::-1] * 2


class Provider(HTTPServer):
    """Serves `documents` by path, each as a status and a JSON value or a string."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), ProviderHandler)
        self.issuer = issuer = f"http://127.0.0.1:{self.server_port}"
        key = jwt.get_algorithm_by_name("RS256").to_jwk(KEYS["rsa"].public_key(), True)
        endpoints = {
            f"{x}_endpoint": f"{issuer}/{x}" for x in ("authorization", "token", "userinfo")
        }
        self.metadata = {"issuer": issuer, "jwks_uri": f"{issuer}/keys", **endpoints}
        self.documents = {
            "/.well-known/openid-configuration": (200, self.metadata),
            "/keys": (200, {"keys": [key]}),
            "/userinfo": (200, {"sub": "1001"}),
        }

    def serve(self, settings=""):
        section = f'issuer = "{self.issuer}"\nclient_id = "api"\nclient_secret = "env:CLIENT"'
        manifest, problems = manifest_of(f"{OWN}[auth.login.corp]\n{section}\n{settings}")
        assert not problems
        return Served(PROGRAM, manifest, {"SECRET": SECRET, "CLIENT": CLIENT_SECRET})

    def signed(self, key=KEYS["rsa"], alg="RS256", typ="JWT", **changes):
        now = int(time.time())
        claims = {"iss": self.issuer, "aud": "api", "sub": "1001", "iat": now, "exp": now + 600}
        return jwt.encode(claims | changes, key, alg, {"typ": typ})

    def log_in(self, served, token=None, response=None, **changes):
        """Return the callback's status and cookies."""

        async def flow():
            start = await get(served, "/auth/corp/login")
            query = dict(parse_qsl(urlsplit(dict(start.headers)["Location"]).query))
            tokens = {
                "access_token": "a",
                "id_token": self.signed(**{"nonce": query["nonce"], **changes}),
            }
            self.documents["/token"] = token or (200, tokens)
            callback = urlencode({"state": query["state"], **(response or {"code": "c"})})
            end = await get(served, f"/auth/corp/callback?{callback}", cookies_of(start))
            return end.status, {"Cookie": cookies_of(end)}

        served.site._logins._flows["corp"]._provider.keys._fetched = -float("inf")  # a new clock
        return trio.run(flow)


class ProviderHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        status, body = self.server.documents.get(self.path, (404, ""))
        self.send_response(status)
        self.end_headers()
        self.wfile.write((body if type(body) is str else json.dumps(body)).encode())

    do_POST = do_GET

    def log_message(self, *_):
        pass


async def get(served, target, cookies=""):
    headers = {b"host": b"shop.example", b"cookie": cookies.encode()}
    return await respond(served.site, Request("GET", target, headers), False)


def cookies_of(response):
    pairs = (value.partition(";")[0] for name, value in response.headers if name == "Set-Cookie")
    return "; ".join(pair for pair in pairs if not pair.endswith("="))


@pytest.fixture
def provider():
    with Provider() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def test_an_id_token_is_validated_as_openid_connect_requires(provider):
    served = provider.serve('trusted_audiences = ["project"]')
    for changes, expected in [
        ({}, 303),
        ({"aud": ["api", "project"], "azp": "api"}, 303),
        ({"key": CLIENT_SECRET, "alg": "HS256"}, 303),
        ({"key": CLIENT_SECRET, "alg": "HS512"}, 303),
        ({"key": SECRET, "alg": "HS256"}, 403),
        ({"key": CLIENT_SECRET, "alg": "HS256", "exp": 1}, 403),
        ({"key": None, "alg": "none"}, 403),
        ({"aud": ["api", "other"], "azp": "api"}, 403),
        ({"aud": "project", "azp": "api"}, 403),
        ({"typ": "logout+jwt"}, 403),
        ({"typ": "at+jwt"}, 403),
        ({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}, 403),
        ({"nonce": "other"}, 403),
    ]:
        assert provider.log_in(served, **changes)[0] == expected, changes


def test_a_provider_may_sign_only_with_the_client_secret(provider):
    del provider.metadata["jwks_uri"]
    provider.metadata["id_token_signing_alg_values_supported"] = ["HS256"]
    for settings, expected in [("", 303), ('algorithms = ["RS256"]', 403)]:
        served = provider.serve(settings)
        assert provider.log_in(served, key=CLIENT_SECRET, alg="HS256")[0] == expected


def test_a_signed_userinfo_response_is_verified(provider):
    served = provider.serve()
    provider.documents["/userinfo"] = 200, provider.signed(groups=["a"])
    assert served.ask("GET", "/me", headers=provider.log_in(served)[1]).json == ["1001", 1]
    for changes in ({"aud": "other"}, {"sub": "2"}, {"key": SECRET, "alg": "HS256"}):
        provider.documents["/userinfo"] = 200, provider.signed(**changes)
        assert provider.log_in(served)[0] == 403


def test_the_status_of_a_failed_login_says_whose_fault_it_is(provider):
    served = provider.serve()
    for token, expected in [
        ((400, {"error": "invalid_grant"}), 400),
        ((400, {"error": "invalid_client"}), 502),
        ((401, ""), 502),
        ((200, "<html>"), 502),
        ((429, ""), 503),
        ((500, ""), 503),
    ]:
        assert provider.log_in(served, token)[0] == expected, token


def test_the_issuer_of_an_error_response_is_checked_first(provider):
    provider.metadata["authorization_response_iss_parameter_supported"] = True
    served = provider.serve()
    for response, expected in [
        ({"error": "access_denied", "iss": provider.issuer}, 403),
        ({"error": "temporarily_unavailable", "iss": provider.issuer}, 503),
        ({"error": "access_denied", "iss": "https://other.example"}, 400),
        ({"error": "access_denied"}, 400),
    ]:
        assert provider.log_in(served, response=response)[0] == expected, response


def test_a_user_can_ask_to_switch_accounts(provider):
    served = provider.serve()
    start = served.ask("GET", "/auth/corp/login?prompt=select_account&login_hint=a%26b&scope=x")
    query = dict(parse_qsl(urlsplit(start.headers["location"]).query))
    assert (query["prompt"], query["login_hint"]) == ("select_account", "a&b")
    assert query["scope"] == "openid email profile"
    assert provider.serve().ask("GET", "/auth/corp/login?prompt=other").status == 400


def test_many_groups_fit_into_a_session(provider):
    served, rng = provider.serve(), Random(0)
    ids = [str(UUID(int=rng.getrandbits(128))) for _ in range(200)]
    for claims in ({"groups": ids[:100]}, {"groups": ids[:100], "unread": ids}):
        cookie = provider.log_in(served, **claims)[1]
        assert served.ask("GET", "/me", headers=cookie).json == ["1001", 100]
    assert provider.log_in(served, groups=ids) == (403, {"Cookie": ""})


def test_a_password_gives_nobody_the_name_of_a_providers_user(provider):
    served = provider.serve('user_prefix = "corp:"\nshared_with = ["link"]')
    for path in ("/register", "/late", "/token"):
        responses = [served.ask("POST", f"{path}?name={name}") for name in ("corp:1001", "corpus")]
        assert [response.status // 100 for response in responses] == [4, 2]
        assert (responses[0].status, "set-cookie" in responses[0].headers) == (403, False)
    cookie = provider.log_in(served)[1]
    for path in ("/renew", "/imitate?name=corp:2", "/link?name=corp:2"):
        assert "set-cookie" in served.ask("POST", path, headers=cookie).headers


def test_a_provider_cannot_use_the_prefix_of_another(provider):
    other = '[auth.oidc]\nissuer = "https://other.example"\naudience = "a"\nuser_prefix = "other:"'
    del provider.metadata["userinfo_endpoint"]
    served = provider.serve(other)
    assert [provider.log_in(served, sub=sub)[0] for sub in ("other:1", "other")] == [403, 303]
    served = provider.serve(f'{other}\nshared_with = ["{provider.issuer}"]')
    assert provider.log_in(served, sub="other:1")[0] == 303


@pytest.mark.parametrize(
    ("first", "second", "warns"),
    [("a:", "a:", True), ("a", "ab", True), ("", "b", True), ("", "b:", False), ("a", "b", False)],
)
def test_prefixes_that_do_not_keep_providers_apart_are_reported(first, second, warns):
    section = '[[auth.oidc]]\nissuer = "https://{}.example"\naudience = "a"\nuser_prefix = "{}"\n'
    problems = manifest_of(section.format("x", first) + section.format("y", second))[1]
    assert [problem.code for problem in problems] == ["W409"] * warns
