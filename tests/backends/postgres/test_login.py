"""Chromium logs in through a real OpenID provider, to a built package with two workers."""

import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import httpx
import pytest

from tests.support.browser import needs_browser, opened_browser
from tests.support.clusters import build
from tests.support.nodes import ServedNode
from tests.support.ports import free_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, needs_browser]

SOURCE = """
cell type Claims { email: String? }
cell type Account { number: Int, greeted: Bool = false }
cell Notes {
    memory {
        accounts: Map<String, Account> [persistent]
        tokens: Map<String, String> [persistent]
    }
    scale { replicas: 1 }
    policy "own account" for (name, account) in accounts { name == caller.user }
    policy "own tokens" for owner in tokens { owner == caller.user }

    on admit(caller: Caller) -> Caller [login] {
        require caller.user != "banned" else 403 "you are banned"
        return { ...caller, roles: push(caller.roles, "member") }
    }
    on welcome(caller: Caller) [first_login(accounts)] {
        accounts.set(caller.user, { number: next_id() })
    }
    on identify(token: String) -> Caller? [authenticate("Token")] {
        let user = tokens[token]
        if user != () { return { user } }
        return ()
    }

    on home() [GET "/", public] { html("<a href='/auth/corp/login?next=/me'>Log in with Corp</a>") }
    on me(req: Request) [GET "/me", user] {
        { roles: req.roles, email: req.claims.email, accounts: accounts.values }
    }
    on logout() [POST "/logout", user] { sign_out() }
    on grant(req: Request) [POST "/token", user] { tokens.set("t1", req.user) }
    on revoke() [DELETE "/token", user] { tokens.delete("t1") }
    on ask() [POST "/greeting", user] { later greet() [caller] }
    on greet() [per_user] {
        for name in accounts.keys { accounts.set(name, { number: 0, greeted: true }) }
    }
}
"""
MANIFEST = """[package]
name = "nodes"
[auth.login.corp]
issuer = "env:ISSUER"
client_id = "notes"
client_secret = "env:CLIENT_SECRET"
operator_role = "ops"
shared_with = ["identify", "open"]
[auth.login.open]
issuer = "env:ISSUER"
client_id = "open"
shared_with = ["identify"]
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory, postgres_server):
    probe = ["node", "-e", "require.resolve('oidc-provider')"]
    if not shutil.which("node") or subprocess.run(probe, capture_output=True).returncode:
        pytest.skip("no npm package `oidc-provider` in NODE_PATH")
    folder, port = tmp_path_factory.mktemp("login"), free_port()
    dist, issuer = build(SOURCE, folder, MANIFEST, "vendored"), f"http://127.0.0.1:{port}"
    assert "Authlib" in (dist / "pyproject.toml").read_text()
    with pytest.MonkeyPatch.context() as patch, postgres_server.database() as url:
        patch.setenv("ISSUER", issuer)
        patch.setenv("CLIENT_SECRET", "s3cret +/:")
        with ServedNode(folder, "dist", url, "--workers", "2", command=["-m", "nodes"]) as node:
            origin = (
                f"http://localhost:{node.wait_ready().port}"  # another site than the provider's
            )
            command = ["node", Path(__file__).with_name("identity_provider.cjs"), str(port), origin]
            with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as provider:
                try:
                    assert "listening\n" in provider.stdout
                    yield SimpleNamespace(origin=origin, issuer=issuer, node=node)
                finally:
                    provider.kill()


@pytest.fixture
def client(site):
    """A client with a new connection for each request, so that the workers take turns."""
    with httpx.Client(
        base_url=site.origin, headers={"Connection": "close"}, trust_env=False, timeout=60
    ) as client:
        yield client


def callback_for(client, name, provider="corp"):
    """Log in at the provider, and return the URL to which it sends the browser back."""
    form = client.get(f"/auth/{provider}/login", follow_redirects=True)
    resumed = client.send(client.post(form.url, data={"name": name}).next_request)
    client.cookies.clear("127.0.0.1")
    return resumed.next_request.url


def test_chromium_logs_in_unless_the_flow_is_altered(site):
    def log_in(browser, **changes):
        page = browser.new_context().new_page()
        page.on("request", lambda request: requested.append(request.url))
        if changes:
            start = page.request.get(f"{site.origin}/auth/corp/login", max_redirects=0)
            page.goto(str(httpx.URL(start.headers["location"]).copy_merge_params(changes)))
        else:
            page.goto(site.origin)
            page.get_by_text("Log in with Corp").click()
        if "redirect_uri" not in changes:
            page.get_by_label("Name").fill("ann")
            page.get_by_text("Continue").click()
            page.wait_for_url(f"{site.origin}/**")
        return page.inner_text("body"), page.request.get(f"{site.origin}/me").status

    requested = []
    with opened_browser() as browser:
        for changes, expected in [
            ({}, '"email": "ann@example.org"'),
            ({"state": "other"}, "state is unknown"),
            ({"nonce": "other"}, "ID token is not accepted"),
            ({"code_challenge": "x" * 43}, "provider has rejected"),
            ({"redirect_uri": f"{site.origin}/other"}, "invalid_redirect_uri"),
        ]:
            text, status = log_in(browser, **changes)
            assert expected in text
            assert status == (401 if changes else 200)
    site.node.wait_for_log("ID token is not accepted.*nonce")
    assert all(url.startswith((site.origin, site.issuer)) for url in requested)


def test_the_first_login_happens_once_and_each_ends_in_a_session(client):
    pending = [callback_for(client, "bob", provider) for provider in ("corp", "open", "corp")]
    seen = []
    for callback in pending:
        assert client.get(callback).headers["location"] == "/"
        seen.append(client.get("/me").json())
    assert seen == [seen[0]] * 3
    assert (seen[0]["roles"], len(seen[0]["accounts"])) == (["member"], 1)
    assert list(client.cookies) == ["nodes_session"]
    stolen = {"Cookie": f"nodes_session={client.cookies['nodes_session']}"}
    client.post("/logout")
    assert client.get("/me", headers=stolen).status_code == 401


def test_a_callback_is_valid_once_for_its_browser_and_provider(client):
    callback = callback_for(client, "eve")
    cookie = {"Cookie": "; ".join(map("=".join, client.cookies.items()))}
    for altered in (
        callback.copy_with(path="/auth/open/callback"),
        callback.copy_set_param("state", callback.params["state"] + "x"),
        callback.copy_set_param("iss", "http://127.0.0.1:1"),
        callback.copy_remove_param("iss"),
    ):
        assert client.get(altered).status_code == 400
    assert client.get(callback, headers={"Cookie": "a=b"}).status_code == 400
    assert [client.get(callback, headers=cookie).status_code for _ in range(2)] == [303, 400]


def test_the_return_address_stays_on_the_site(client):
    for wanted in (
        "https://a.example",
        "//a.example",
        "/\\a.example",
        "/\t/a.example",
        "/" + "a" * 600,
    ):
        assert client.get("/auth/corp/login", params={"next": wanted}).status_code == 400
    assert {client.get("/auth/corp/login?next=/é").status_code for _ in range(5)} == {303}
    assert len(client.cookies) == 3


def test_the_program_and_its_settings_decide_on_the_caller(client):
    form = client.get("/auth/corp/login", follow_redirects=True)
    assert client.post(form.url, data={"cancel": 1}, follow_redirects=True).status_code == 403
    assert client.get(callback_for(client, "banned")).json()["error"] == "you are banned"
    assert client.get("/me").status_code == 401
    for name, email, status in [("unverified", None, 403), ("root", "root@example.org", 200)]:
        client.get(callback_for(client, name))
        assert client.get("/me").json()["email"] == email
        assert client.get("/__soma/slots?slot=Notes.accounts").status_code == status


def test_a_stored_token_reaches_jobs_and_is_revoked_on_every_worker(client):
    client.get(callback_for(client, "till"))
    client.post("/token")
    client.cookies.clear()
    client.headers["Authorization"] = "Token t1"
    client.post("/greeting")
    wait_until(lambda: client.get("/me").json()["accounts"][0]["greeted"], "the job has run")
    assert {client.get("/me").status_code for _ in range(8)} == {200}
    client.delete("/token")
    assert {client.get("/me").status_code for _ in range(8)} == {401}
