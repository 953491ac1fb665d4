"""Neither a caching proxy nor a browser's history gives one user's session or page to another."""

import time

import httpx
import pytest

from somart.core.http.auth.sessions import SessionSigner
from somart.core.txn.sessions import Session
from tests.runtime.http.nginx import needs_nginx, nginx_before
from tests.runtime.http.socket_nodes import node
from tests.support.browser import needs_browser, opened_browser
from tests.support.commands import SOMA
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

CLINIC = """
const RECORDER = "<script>onpageshow = async event => {{ await window.filled;
    localStorage.shown = JSON.stringify([event.persisted, who.innerText]) }}</script>"
const FORMS = "<form method=post action=/leave><button id=redirect></button></form>
    <form method=post action=/bye><button id=page></button></form><a id=link href=/exit></a>
    <i id=fetch onclick='fetch(`/logout`, {{method: `POST`}}).then(() => location = `/`)'></i>"

cell Clinic {
    on logout() [POST "/logout", public] { sign_out() }
    on enter(page: String) [GET "/enter/{page}", public, effects] {
        sign_in("ann")
        redirect(if page == "shell" { "/shell" } else { "/record" })
    }
    on leave() [POST "/leave", public] { sign_out()  redirect("/") }
    on bye() [POST "/bye", public] { sign_out()  markup("<p>Bye</p>") }
    on exit_page() [GET "/exit", public] { markup("{trusted_html(FORMS)}") }
    on me(req: Request) [GET "/me", public] { { user: req.user ?? "nobody" } }
    on home() [GET "/", public] { markup("<p>Home</p>") }
    on record(req: Request) [GET "/record", public] {
        markup("<p id=who>{req.user ?? "nobody"}</p>{trusted_html(RECORDER)}{trusted_html(FORMS)}")
    }
    on shell() [GET "/shell", public] {
        let fill = "<script>filled = fetch('/me').then(response => response.json())
            .then(me => who.innerText = me.user)</script>"
        markup("<p id=who></p>{trusted_html(fill)}{trusted_html(RECORDER)}{trusted_html(FORMS)}")
    }
    on catalog(req: Request) [GET "/catalog", public] {
        response(200, { path: req.path }, "Cache-Control", "public, max-age=600")
    }
    on greeting(req: Request) [GET "/greeting", public] {
        response(200, { user: req.user ?? "nobody" }, "Cache-Control", "max-age=600")
    }
    on search(word: String) [GET "/search", public, rate_limit(1, "1h", ip)] { word }
    on ws(message: String) [public] { message }
}
cell Cached [header("Cache-Control", "public, max-age=600")] {
    on link(name: String) [GET "/link/{name}", public, effects] { sign_in(name) }
    on account(req: Request) [GET "/account", user] { { user: req.user } }
    on hello(req: Request) [GET "/hello", public] { { user: req.user ?? "nobody" } }
    on prices() [GET "/prices", public] { { id: uuid() } }
}
"""
OLD, NEW = "o" * 32, "n" * 32
MANIFEST = '[package]\nname = "clinic"\n[auth]\nsecret = "file:new"\nold_secrets = ["file:old"]\n'
CACHING = "proxy_cache pages; proxy_ignore_headers Set-Cookie;"
"""Stores a response with a cookie if its `Cache-Control` allows that, as Apache and CDNs do."""


@pytest.fixture(scope="module")
def clinic(tmp_path_factory):
    folder = tmp_path_factory.mktemp("clinic")
    manifest = MANIFEST.replace("file:", f"file:{folder}/")
    for name, text in {"app.cell": CLINIC, "soma.toml": manifest, "old": OLD, "new": NEW}.items():
        (folder / name).write_text(text)
    with node(folder / "data", program=[*SOMA, "serve", str(folder / "app.cell")]) as running:
        yield running


@pytest.fixture
def get(clinic, tmp_path):
    """Sends a GET through a caching proxy, from a client that keeps no cookies."""
    with nginx_before(clinic, tmp_path, more=CACHING) as port:
        yield lambda path, headers=None: httpx.get(
            f"http://127.0.0.1:{port}{path}", headers=headers, trust_env=False, timeout=60
        )


def stale_session(user):
    """Return a cookie that is due for renewal, because an old secret has signed it."""
    signer = SessionSigner(OLD.encode(), "clinic", 3_600, 3_600)
    return {
        "Cookie": f"clinic_session={signer.token(Session(user, (), 1, int(time.time() * 1000)))}"
    }


@needs_nginx
def test_a_cache_does_not_hand_out_a_renewed_session(get):
    assert get("/prices").json() == get("/prices").json(), "the proxy caches"
    assert get("/catalog", stale_session("ann")).status_code == 200
    assert "set-cookie" not in get("/catalog").headers
    assert "set-cookie" in get("/me", stale_session("ann")).headers


@needs_nginx
def test_a_cache_does_not_store_a_login(get):
    assert get("/link/ann").headers["set-cookie"] != get("/link/ann").headers["set-cookie"]


@needs_nginx
@pytest.mark.parametrize("path", ["/greeting", "/account", "/me"])
def test_a_cache_does_not_hand_out_a_users_page(get, path):
    for user in ("ann", "bob"):
        assert get(path, stale_session(user)).json() == {"user": user}
    assert get(path).json().get("user") in (None, "nobody")


@needs_nginx
def test_a_cache_does_not_give_a_user_the_page_of_a_guest(get):
    assert get("/hello").json() == {"user": "nobody"}
    assert get("/hello", stale_session("ann")).json() == {"user": "ann"}


@needs_nginx
@pytest.mark.parametrize("path", ["/account", "/hello", "/greeting"])
def test_a_cache_that_ignores_vary_does_not_store_a_users_page(clinic, tmp_path, path):
    caching = "proxy_cache pages; proxy_ignore_headers Set-Cookie Vary;"
    with nginx_before(clinic, tmp_path, more=caching) as port:
        url = f"http://127.0.0.1:{port}{path}"
        for user in ("ann", "bob"):
            response = httpx.get(url, headers=stale_session(user), trust_env=False, timeout=60)
            assert response.json() == {"user": user}


@needs_nginx
@pytest.mark.parametrize(
    "directives",
    ["", "proxy_http_version 1.0;", "proxy_http_version 1.1; proxy_set_header Host shop.org;"],
)
def test_the_clients_of_an_unlisted_proxy_do_not_share_a_limit(clinic, tmp_path, directives):
    bare = f"location /search {{ proxy_pass {clinic.url}; {directives} }}" if directives else ""
    with nginx_before(clinic, tmp_path, bool(bare), bare) as port:
        for address in ("127.0.0.2", "127.0.0.3"):
            with httpx.Client(transport=httpx.HTTPTransport(local_address=address)) as client:
                response = client.get(f"http://127.0.0.1:{port}/search?word=a", timeout=60)
            assert response.status_code == 500
            assert "SOMA_TRUSTED_PROXIES" in response.json()["error"]
    clinic.wait_for_log("error: a rate limit cannot tell the clients of 127.0.0.1 apart")


@pytest.fixture(scope="module")
def restoring_browser():
    with opened_browser(restores_pages=True) as browser:
        yield browser


def shown_by_back(browser, site, path, clicks):
    """Return whether Back has restored a user's page from memory, and the text that it shows.

    Each of the `clicks` is the id of an element, and the path at which it arrives.
    """
    with browser.new_context() as context:
        # Playwright loses track of a restored page, so another tab reads what that has recorded.
        observer, page = context.new_page(), context.new_page()
        observer.goto(site)
        page.goto(f"{site}/enter{path}")  # Chromium is most willing to keep the page of a login
        wait_until(lambda: observer.evaluate("localStorage.shown"), "the page is shown")
        observer.evaluate("localStorage.clear()")
        for element, destination in clicks:
            with page.expect_navigation(url=site + destination):
                page.evaluate(f"document.getElementById('{element}').click()")
        page.evaluate(f"() => {{ setTimeout(() => history.go(-{len(clicks)})) }}")
        wait_until(lambda: observer.evaluate("localStorage.shown"), "Back has shown a page")
        return observer.evaluate("JSON.parse(localStorage.shown)")


@needs_browser
def test_back_restores_a_page_while_its_user_is_logged_in(clinic, restoring_browser):
    shown = shown_by_back(restoring_browser, clinic.url, "/shell", [("link", "/exit")])
    assert shown == [True, "ann"]


@needs_browser
@pytest.mark.parametrize("path", ["/record", "/shell"])
@pytest.mark.parametrize(
    "clicks",
    [
        [("redirect", "/")],
        [("page", "/bye")],
        [("fetch", "/")],
        [("link", "/exit"), ("redirect", "/")],
    ],
)
def test_back_does_not_show_a_users_page_after_a_logout(clinic, restoring_browser, path, clicks):
    assert shown_by_back(restoring_browser, clinic.url, path, clicks) == [False, "nobody"]
