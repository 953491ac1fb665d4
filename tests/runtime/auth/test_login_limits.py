"""Rate limits that count only failures, have several keys or a claim, and can be reset."""

import pytest

from somac.check.passes import check
from somac.load import load_text
from somac.manifest import Manifest
from somart.core import parts
from tests.runtime.auth.served_programs import Served

API = """
cell type Claims { tenant: String }
cell Api {
    on identify(token: String) -> Caller? [authenticate] {
        { user: token, claims: { tenant: split(token, "-")[0] } }
    }
    on login(name: String, outcome: Int) [
        POST "/login/{name}/{outcome}",
        rate_limit(2, "1h", name, ip, failures),
        rate_limit(3, "1h", name, failures),
    ] {
        require outcome != 401 else 401 "wrong"
        response(outcome, "a page")
    }
    on unlock(req: Request, name: String, commits: Bool = true) [POST "/unlock/{name}"] {
        reset_rate_limit("login", { name, ip: req.ip })
        reset_rate_limit("login", { name })
        reset_rate_limit("Api.report", { tenant: name })
        require commits else 409 "undone"
    }
    on report() [POST "/report", rate_limit(2, "1h", "req.claims.tenant")] { 1 }
}
"""


@pytest.fixture
def api():
    return Served(API)


def post(api, target, host=1, token=None):
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    return api.ask("POST", target, headers=headers, sender=f"192.0.2.{host}").status


def logins(api, *outcomes, name="ann", host=1):
    return [post(api, f"/login/{name}/{outcome}", host) for outcome in outcomes]


def test_successes_and_outages_neither_count_nor_erase_failures(api):
    outcomes = [200, 200, 200, 503, 503, 401, 200, 200, 422]
    assert logins(api, *outcomes, 200) == [*outcomes, 429]


def test_several_keys_count_each_combination(api):
    assert logins(api, 401, 401, 200) == [401, 401, 429]
    assert logins(api, 200, name="bob") == [200]
    assert logins(api, 200, 401, 200, host=2) == [200, 401, 429]


def test_a_rejection_by_one_limit_is_no_failure_for_another(api):
    logins(api, 401, 401)
    assert logins(api, 401, 200, 200, host=2) == [401, 429, 429]
    post(api, "/unlock/ann")
    assert logins(api, 200, host=2) == [200]


def test_a_reset_takes_effect_with_its_commit_and_for_its_keys(api):
    logins(api, 401, 401)
    assert post(api, "/unlock/ann?commits=false") == 409
    assert post(api, "/unlock/bob") == post(api, "/unlock/ann", host=2) == 200
    assert logins(api, 200) == [429]
    assert post(api, "/unlock/ANN") == 200
    assert logins(api, 401, 401, 401) == [401, 401, 429]


def test_the_users_of_a_tenant_share_a_limit_until_its_reset(api):
    def reports(*tokens):
        return [post(api, "/report", token=token) for token in tokens]

    assert reports("red-ann", "red-bob", "red-eve", "blue-ann") == [200, 200, 429, 200]
    post(api, "/unlock/red")
    assert reports("red-ann", "red-ann", "red-ann") == [200, 200, 429]


def test_a_user_over_their_own_limit_spares_that_of_the_tenant():
    api = Served(API.replace('claims.tenant")', 'claims.tenant"), rate_limit(1, "1h", user)'))
    tokens = ("red-ann", "red-ann", "red-ann", "red-bob")
    assert [post(api, "/report", token=token) for token in tokens] == [200, 429, 429, 200]


def test_a_reset_spares_a_limit_with_fewer_keys():
    api = Served(API.replace('reset_rate_limit("login", { name })', ""))
    logins(api, 401, 401)
    post(api, "/unlock/ann")
    assert logins(api, 401, 401) == [401, 429]


def test_a_call_verifies_a_password_once(monkeypatch):
    verified = []
    hashes = parts.load("password_hashes")
    monkeypatch.setattr(hashes, "verify_password", lambda *pair: bool(verified.append(pair)))
    checks = '["a", "a", "b"] |> map(text => check_password(text, ()))'
    api = Served(f'cell A {{ on login() [POST "/"] {{ {checks} }} }}')
    assert post(api, "/") == post(api, "/") == 200
    assert [password for password, _ in verified] == ["a", "b", "a", "b"]


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("req.claims.tenant", "req.claims.org.tenant", "unknown claim 'org.tenant'"),
        ('"Api.report"', '"Api.reports"', "(these: Api.login, Api.report)"),
        ("{ name, ip: req.ip }", "{ ip: req.ip }", "are { name, ip } or { name }"),
        ("{ name, ip: req.ip }", "{ name, address: req.ip }", "are { name, ip } or { name }"),
        ('tenant")] { 1 }', 'tenant", failures)] { check_password("a", ()) }', "would not count"),
    ],
)
def test_a_limit_that_would_have_no_effect_is_an_error(old, new, problem):
    program = load_text(API.replace(old, new), "app.cell").program
    [message] = [d.message for d in check(program, Manifest()) if d.code == "E407"]
    assert problem in message
