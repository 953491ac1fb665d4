"""Bearer tokens: those that a program issues, and those of a provider, mocked on loopback."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import jwt
import pytest
import trio
from cryptography.hazmat.primitives.asymmetric import ec
from trio.testing import MockClock

from somart.core.base import limits
from somart.core.http.access.exchange import Exchange
from somart.core.http.auth.secrets import MissingSecret
from somart.core.http.messages.message import Request
from somart.tokens.bearer_tokens import IdentityProvider
from tests.runtime.auth.served_programs import Served
from tests.runtime.auth.token_settings import KEYS, OWN, SECRET, manifest_of
from tests.support.exchanges import respond, stream_check

PROGRAM = """cell Api {
    on login(name: String) [POST "/login", public] { issue_token(name, ["clerk"]) }
    on me(req: Request) [GET "/me", user] { [req.user, req.roles, req.headers.authorization] }
    on till() [GET "/till", role(clerk)] { 1 }
    on vault() [GET "/vault", role(admin)] { 1 }
    on greet(req: Request) [GET "/greet"] { [req.user] }
    on claims(req: Request) [GET "/claims", role("read:orders")] { req.claims }
    on out(req: Request) [POST "/out", user] { sign_out(req.user) }
    on open() [GET "/open"] { 1 }
}"""
ALGORITHM = {"rsa": "RS256", "ec": "ES256", "ed": "EdDSA"}


def serve(text, secret=SECRET):
    manifest, problems = manifest_of(text)
    assert not problems
    return Served(PROGRAM, manifest, {"SECRET": secret})


def get(served, path, token, scheme="Bearer"):
    return served.ask("GET", path, headers={"Authorization": f"{scheme} {token}"})


async def status(served, token):
    request = Request("GET", "/me", {b"authorization": f"Bearer {token}".encode()})
    return (await respond(served.site, request, False)).status


class Provider(HTTPServer):
    """An identity provider that publishes the keys in `published`."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), ProviderHandler)
        self.issuer = f"http://127.0.0.1:{self.server_port}"
        self.published, self.status, self.fetches = ["rsa"], 200, 0
        self.name, self.key_fields = self.issuer, {}
        self.missing = ()
        self.released = threading.Event()
        self.released.set()
        claim = 'roles_claim = "realm.roles"'
        self.served = serve(
            f'{OWN}[auth.oidc]\nissuer = "{self.issuer}"\naudience = "api"\n{claim}'
        )

    def token(self, key="rsa", kid=None, header_typ="JWT", **changes):
        claims = {"iss": self.issuer, "aud": ["api"], "sub": "u1", "exp": time.time() + 600}
        claims = {name: one for name, one in (claims | changes).items() if one is not None}
        return jwt.encode(claims, KEYS[key], ALGORITHM[key], {"kid": kid or key, "typ": header_typ})


class ProviderHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        provider = self.server
        provider.released.wait(30)
        if self.path == "/keys":
            keys = [
                jwt.get_algorithm_by_name(ALGORITHM[name]).to_jwk(KEYS[name].public_key(), True)
                | {"kid": name, **provider.key_fields}
                for name in provider.published
            ]
            document = {"keys": [{"kty": "RSA", "kid": "damaged"}, *keys]}
        else:
            provider.fetches += 1
            document = {"issuer": provider.name, "jwks_uri": f"{provider.issuer}/keys"}
        self.send_response(404 if self.path.endswith(provider.missing) else provider.status)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def provider():
    with Provider() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.released.set()
        server.shutdown()
        thread.join()


def test_an_issued_token_authenticates():
    served = serve(OWN)
    token = served.ask("POST", "/login?name=ann").json["result"]
    claims = jwt.decode(token, SECRET, ["HS256"])
    assert claims["exp"] - claims["iat"] == 7200
    assert get(served, "/me", token, "Token").json == ["ann", ["clerk"], None]
    assert [get(served, path, token).status for path in ("/till", "/vault")] == [200, 403]
    assert get(served, "/greet", token).json == ["ann"]
    assert served.ask("GET", "/greet").json == [None]
    assert served.ask("GET", "/me").status == 401
    paths = served.ask("GET", "/openapi.json").json["paths"]
    assert paths["/me"]["get"]["security"] == [{"token": []}]
    assert paths["/greet"]["get"]["security"] == [{}, {"token": []}]


def test_invalid_own_tokens_get_401():
    served = serve(OWN)
    good = {"iss": "api", "sub": "ann", "exp": time.time() + 600}
    assert get(served, "/me", jwt.encode(good, SECRET)).status == 200
    for token in (
        "",
        "a.b.c",
        jwt.encode(good, SECRET[::-1]),
        jwt.encode(good, None, "none"),
        jwt.encode(good | {"exp": 1}, SECRET),
        jwt.encode(good | {"iss": "other"}, SECRET),
        jwt.encode({"iss": "api", "sub": "ann"}, SECRET),
    ):
        for path in ("/me", "/greet"):
            response = get(served, path, token, "Token")
            assert response.status == 401
            assert "invalid_token" in response.headers["www-authenticate"]
        assert get(served, "/open", token).status == 200


def test_a_stream_ends_when_its_token_expires(monkeypatch):
    served = serve(OWN)
    token = served.ask("POST", "/login?name=ann").json["result"]
    request = Request("GET", "/", {b"authorization": f"Bearer {token}".encode()})
    check = stream_check(served.site, "me", Exchange(request))
    assert trio.run(check, None)
    later = time.time() + 7201
    monkeypatch.setattr("somart.core.http.access.authenticator.time.time", lambda: later)
    assert not trio.run(check, None)


@pytest.mark.slow
def test_a_providers_token_authenticates(provider):
    token = provider.token(realm={"roles": ["clerk"]})
    assert get(provider.served, "/me", token).json == ["u1", ["clerk"], None]
    assert get(provider.served, "/till", provider.token()).status == 403


@pytest.mark.slow
def test_invalid_provider_tokens_get_401(provider):
    claims = jwt.decode(provider.token(), options={"verify_signature": False})
    tokens = [
        provider.token(aud="other"),
        provider.token(aud=None),
        provider.token(iss="https://login.example"),
        provider.token(exp=time.time() - 600),
        provider.token(exp=None),
        provider.token(nbf=time.time() + 600),
        provider.token(sub=None),
        provider.token("ec", kid="rsa"),
        provider.token()[:-8] + "AAAAAAAA",
        jwt.encode(claims, SECRET, "HS256", {"kid": "rsa"}),
    ]

    async def main():
        return {await status(provider.served, token) for token in tokens}

    assert trio.run(main) == {401}


@pytest.mark.slow
def test_keys_are_cached_and_rotated_at_a_bounded_rate(provider):
    clock, served = MockClock(), provider.served

    async def main():
        assert [await status(served, provider.token()) for _ in range(3)] == [200] * 3
        assert provider.fetches == 1
        provider.published = ["rsa", "ec"]
        clock.jump(1)
        assert await status(served, provider.token("ec")) == 200
        assert {await status(served, provider.token(kid=f"k{n}")) for n in range(9)} == {401}
        assert provider.fetches == 2
        provider.published = ["ec"]
        clock.jump(limits.JWKS_FRESH_SECONDS)
        assert await status(served, provider.token()) == 401

    trio.run(main, clock=clock)


@pytest.mark.slow
def test_a_key_that_is_replaced_under_its_id_is_fetched_at_a_bounded_rate(provider, monkeypatch):
    clock, served = MockClock(), provider.served
    provider.published = ["ec"]

    def token_of_new_key():
        monkeypatch.setitem(KEYS, "ec", ec.generate_private_key(ec.SECP256R1()))
        return provider.token("ec")

    async def main():
        former = provider.token("ec")
        assert await status(served, former) == 200
        clock.jump(1)
        assert await status(served, token_of_new_key()) == 200
        assert {await status(served, x) for x in (former, former, token_of_new_key())} == {401}
        assert provider.fetches == 2
        clock.jump(limits.JWKS_REFETCH_SECONDS)
        assert await status(served, provider.token("ec")) == 200

    trio.run(main, clock=clock)


@pytest.mark.slow
def test_an_unavailable_provider_gives_503(provider):
    clock, served = MockClock(), provider.served

    async def main():
        provider.status = 500
        assert [await status(served, provider.token()) for _ in range(3)] == [503] * 3
        assert provider.fetches == 1
        provider.status = 200
        clock.jump(limits.JWKS_REFETCH_SECONDS)
        assert await status(served, provider.token()) == 200
        provider.status = 500
        clock.jump(limits.JWKS_FRESH_SECONDS)
        assert await status(served, provider.token()) == 200
        assert await status(served, provider.token("ec")) == 503
        clock.jump(limits.JWKS_STALE_SECONDS)
        assert await status(served, provider.token()) == 503

    trio.run(main, clock=clock)


@pytest.mark.slow
def test_requests_share_one_fetch_and_others_do_not_wait_for_it(provider):
    statuses = []

    async def call():
        statuses.append(await status(provider.served, provider.token()))

    async def main():
        provider.released.clear()
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(call)
            await trio.testing.wait_all_tasks_blocked()
            assert (
                await respond(provider.served.site, Request("GET", "/open"), False)
            ).status == 200
            assert statuses == []
            provider.released.set()

    trio.run(main, clock=MockClock())
    assert (statuses, provider.fetches) == ([200] * 3, 1)


@pytest.mark.parametrize(
    "text",
    [
        "[auth.jwt]\nhours = 1",
        '[auth.jwt]\nsecret = "written out"',
        '[auth.jwt]\nsecret = "env:S"\nscheme = "two words"',
        '[auth.oidc]\nissuer = "https://login.example"',
        "[auth]\noidc = true",
        '[auth.oidc]\nissuer = "https://login.example"\naudience = true',
        '[auth.oidc]\nissuer = "i"\naudience = "a"\nalgorithms = ["HS256"]',
        '[auth.oidc]\nissuer = "i"\naudience = "a"\nreject_claims = { a.b = 1 }',
        '[auth.oidc]\nissuer = "i"\naudience = "a"\ntenants = ["*"]\noperator_role = "ops"',
        '[auth.login]\nissuer = "i"\nclient_id = "c"',
        '[auth.login.a]\nissuer = "i"',
        '[auth.login.a]\nissuer = "i"\nclient_id = "c"\nclient_secret = "written out"',
        "".join(f'[auth.login.{name}]\nissuer = "{name}"\nclient_id = "c"\n' for name in "ab"),
        '[auth.oidc]\nissuer = "https://login.example"\naudience = []',
        '[[auth.oidc]]\nissuer = "https://login.example"\naudience = "a"\n' * 2,
    ],
)
def test_invalid_token_settings_are_errors(text):
    assert [problem.code for problem in manifest_of(text)[1]] == ["E271"]


def test_a_weak_secret_or_an_insecure_issuer_prevents_startup():
    for secret, message in (("", "SECRET, which is not set"), ("short", "at least 16")):
        with pytest.raises(MissingSecret, match=message):
            serve(OWN, secret)
    with pytest.raises(MissingSecret, match="not an https URL"):
        serve('[auth.oidc]\nissuer = "http://login.example"\naudience = "api"')


@pytest.mark.slow
@pytest.mark.parametrize(
    ("claim", "verified", "code"),
    [
        *(("email", flag, 200) for flag in (True, "true")),
        *(("email", flag, 401) for flag in (False, "false", None)),
        ("preferred_username", False, 401),
        ("preferred_username", None, 200),
        ("sub", False, 200),
    ],
)
def test_an_unverified_email_address_is_not_a_user(provider, claim, verified, code):
    oidc = f'[auth.oidc]\nissuer = "{provider.issuer}"\naudience = "api"\nuser_claim = "{claim}"'
    address = "ann@example.org"
    token = provider.token(email=address, preferred_username=address, email_verified=verified)
    assert get(serve(OWN + oidc), "/me", token).status == code


def oidc(issuer, more=""):
    return f'[[auth.oidc]]\nissuer = {json.dumps(issuer)}\naudience = ["web", "api"]\n{more}\n'


@pytest.mark.slow
def test_token_shapes_and_the_reasons_for_rejections(provider, capsys):
    bare = provider.issuer.removeprefix("http://")
    served = serve(oidc([provider.issuer, bare], "allow_anonymous = false"))
    cognito = {"aud": None, "client_id": "web", "token_use": "access"}
    types = [{"header_typ": one} for one in (None, "at+jwt", "application/AT+JWT")]
    for changes in (cognito, {"aud": "web"}, {"iss": bare}, {"is_anonymous": False}, *types):
        assert get(served, "/me", provider.token(**changes)).status == 200, changes
    for changes, reason in [
        (cognito | {"client_id": "other"}, "audience (client_id)"),
        (cognito | {"aud": "other"}, "audience (aud)"),
        (cognito | {"token_use": None}, "audience (aud)"),
        ({"iss": provider.issuer + "/"}, "issuer"),
        ({"header_typ": "logout+jwt"}, "typ"),
        ({"typ": "Refresh"}, "typ"),
        ({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}, "typ"),
        ({"is_anonymous": True}, "anonymous"),
        ({"exp": 1}, "expired"),
        ({"exp": []}, "invalid token"),
        ({"kid": "a\nb"}, "kid"),
    ]:
        token = provider.token(**changes)
        assert get(served, "/me", token).status == 401
        (line,) = capsys.readouterr().err.splitlines()
        assert reason in line
        assert token not in line
    strict = serve(oidc(provider.issuer, 'typ = "at+jwt"'))
    assert [get(strict, "/me", provider.token(**one)).status for one in types] == [401, 200, 200]


@pytest.mark.slow
def test_scopes_and_mapped_claims(provider):
    more = 'roles_claim = ["roles", "scope"]\nclaims = { org = "https://a.example/org" }'
    served, scope = serve(oidc(provider.issuer, more)), "openid read:orders"
    token = provider.token(scope=scope, hd="a.example", **{"https://a.example/org": "o1"})
    assert get(served, "/claims", token).json.items() >= {"org": "o1", "hd": "a.example"}.items()
    assert "org" not in get(served, "/claims", provider.token(scope=scope, org="other")).json
    assert get(served, "/claims", provider.token(scope="read")).status == 403


@pytest.mark.slow
def test_each_issuer_has_its_own_keys_and_users(provider):
    shared = f"{provider.issuer}/auth/v1"
    served = serve(
        oidc(provider.issuer) + oidc(shared, 'secret = "env:SECRET"\nuser_prefix = "s|"')
    )
    claims = {"iss": shared, "aud": "api", "sub": "u1", "exp": time.time() + 600}
    assert get(served, "/me", provider.token()).json[0] == "u1"
    assert get(served, "/me", jwt.encode(claims, SECRET)).json[0] == "s|u1"
    assert get(served, "/me", jwt.encode(claims, SECRET[::-1])).status == 401
    assert get(served, "/me", jwt.encode(claims | {"iss": provider.issuer}, SECRET)).status == 401


@pytest.mark.slow
def test_several_entra_tenants(provider):
    a, b = (f"{digit * 8}-0000-0000-0000-{digit * 12}" for digit in "ab")
    provider.name = provider.issuer + "/{tenantid}/v2.0"

    def me(tenants, tid, named=None):
        served = serve(oidc(f"{provider.issuer}/common/v2.0", f'tenants = ["{tenants}"]'))
        issuer = provider.name.format(tenantid=named or tid)
        return get(served, "/me", provider.token(iss=issuer, tid=tid, roles=["operator"]))

    assert me(a, a).json[:2] == [f"{a}/u1", ["operator"]]
    assert me("*", b).json[:2] == [f"{b}/u1", []]
    assert {me(a, b).status, me("*", a, b).status, me("*", "x").status} == {401}
    provider.key_fields = {"issuer": provider.name.format(tenantid=a)}
    assert [me("*", one).status for one in (a, b)] == [200, 401]


@pytest.mark.slow
def test_sign_out_revokes_a_providers_earlier_tokens(provider):
    served, token = provider.served, provider.token(iat=int(time.time()))
    assert served.ask("POST", "/out", headers={"Authorization": f"Bearer {token}"}).status == 200
    assert get(served, "/me", token).status == 401
    assert get(served, "/me", provider.token(iat=int(time.time()))).status == 200


@pytest.mark.slow
def test_keys_come_from_either_metadata_document_or_a_setting(provider):
    provider.missing = ("openid-configuration",)
    assert get(serve(oidc(provider.issuer)), "/me", provider.token()).status == 200
    provider.missing += ("oauth-authorization-server",)
    assert get(serve(oidc(provider.issuer)), "/me", provider.token()).status == 503
    direct = serve(oidc(provider.issuer, f'jwks_uri = "{provider.issuer}/keys"'))
    assert get(direct, "/me", provider.token()).status == 200


@pytest.mark.slow
def test_a_key_has_one_algorithm_and_purpose(provider):
    provider.published, signer = ["rsa", "ed"], jwt.PyJWS()
    if "Ed25519" not in signer.get_algorithms():
        signer.register_algorithm("Ed25519", signer.get_algorithm_by_name("EdDSA"))
    claims = json.dumps(jwt.decode(provider.token(), options={"verify_signature": False})).encode()
    keys = {"RS256": "rsa", "RS512": "rsa", "PS256": "rsa", "EdDSA": "ed", "Ed25519": "ed"}
    tokens = {
        name: signer.encode(claims, KEYS[key], name, {"kid": key}) for name, key in keys.items()
    }

    async def accepted(more=""):
        served = serve(oidc(provider.issuer, more))
        return [name for name, token in tokens.items() if await status(served, token) == 200]

    assert trio.run(accepted) == ["RS256", "EdDSA", "Ed25519"]
    assert trio.run(accepted, 'algorithms = ["PS256"]') == ["PS256"]
    provider.key_fields = {"alg": "RS512"}
    assert trio.run(accepted) == ["RS512"]
    provider.key_fields = {"key_ops": ["encrypt"]}
    assert trio.run(accepted) == []


def with_claims(settings, claims, path="/claims"):
    """Send a token that is signed with the provider's secret, so that no keys are fetched."""
    issuer = "http://127.0.0.1:1"
    audience = "" if "audience =" in settings else 'audience = "api"'
    served = serve(
        f'[auth.oidc]\nissuer = "{issuer}"\nsecret = "env:SECRET"\n{audience}\n{settings}'
    )
    usual = {"iss": issuer, "aud": "api", "sub": "u1", "exp": 2**33, "roles": ["read:orders"]}
    sent = {name: value for name, value in (usual | claims).items() if value is not None}
    return get(served, path, jwt.encode(sent, SECRET))


@pytest.mark.parametrize(
    ("settings", "accepted", "rejected"),
    [
        ('audience_claim = "azp"', {"aud": None, "azp": "api"}, {"azp": "other"}),
        ("audience = false", {"aud": None}, {}),
        ("", *({"firebase": {"sign_in_provider": way}} for way in ("password", "anonymous"))),
        ("", {"token_use": "access"}, {"token_use": "id"}),
        ("", {"sts": "active"}, {"sts": "pending"}),
        ("", {"typ": "Bearer"}, {"typ": "ID"}),
        ("", {}, {"cnf": {"jkt": "thumbprint"}}),
        ('require_claims = { token_use = "id" }', {"token_use": "id"}, {}),
        ('require_claims = { amr = ["mfa", "otp"] }', {"amr": ["pwd", "otp"]}, {"amr": ["pwd"]}),
        ('require_claims = { scope = "b" }', {"scope": "a b"}, {"scope": "ab"}),
        ('reject_claims = { "act.sub" = "*" }', {}, {"act": {"sub": "admin"}}),
        (
            'user_claim = "email"\nverified_claims = { email = "xms_edov" }',
            {"email": "a@b.example", "xms_edov": True},
            {"email": "a@b.example"},
        ),
    ],
)
def test_settings_decide_on_claims(settings, accepted, rejected):
    assert [with_claims(settings, claims).status for claims in (accepted, rejected)] == [200, 401]


@pytest.mark.parametrize(
    ("settings", "name", "flag", "is_present"),
    [
        *(
            ("", name, flag, flag is True)
            for name in ("email", "phone_number")
            for flag in (True, False, None)
        ),
        ('claims = { contact = "email" }', "email", "false", False),
        ('claims = { email = "https://a.example/email" }', "https://a.example/email", None, False),
        ("verified_claims = { email = true }", "email", None, True),
        ("verified_claims = { email = true }", "email", False, False),
    ],
)
def test_unverified_addresses_are_absent(settings, name, flag, is_present):
    response = with_claims(settings, {name: "the-address", f"{name}_verified": flag})
    assert (response.status, "the-address" in response.body) == (200, is_present)


def test_only_the_configured_role_of_a_provider_opens_the_dashboard():
    for settings, role, expected in [
        ("", "operator", 403),
        ("", "soma:operator", 403),
        ('operator_role = "ops"', "operator", 403),
        ('operator_role = "ops"', "ops", 200),
    ]:
        assert with_claims(settings, {"roles": [role]}, "/__soma/state").status == expected


def test_a_missing_role_is_an_insufficient_scope():
    challenge = with_claims("", {"roles": []}).headers["www-authenticate"]
    assert challenge == 'Bearer realm="api", error="insufficient_scope", scope="read:orders"'


@pytest.mark.slow
def test_a_token_is_verified_once_until_it_expires_or_its_key_is_withdrawn(provider, monkeypatch):
    verified, verify = [], IdentityProvider.verify
    monkeypatch.setattr(IdentityProvider, "verify", lambda *a: verified.append(a) or verify(*a))
    clock, token, later = MockClock(), provider.token(), time.time() + 3600

    async def script():
        assert [await status(provider.served, token) for _ in range(3)] == [200] * 3
        assert len(verified) == 1
        with monkeypatch.context() as patch:
            patch.setattr(time, "time", lambda: later)
            assert await status(provider.served, token) == 401
        provider.published = ["ec"]
        other = provider.token("ec")
        assert await status(provider.served, other) == 200  # this fetches the keys
        assert await status(provider.served, token) == 401
        provider.published = ["rsa"]
        clock.jump(limits.JWKS_FRESH_SECONDS)
        assert await status(provider.served, other) == 401

    trio.run(script, clock=clock)
