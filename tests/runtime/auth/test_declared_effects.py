"""A GET route or an `[authenticate]` handler writes only if it declares `effects`."""

import pytest
import trio

from somac.check.passes import check
from somac.cli import run_command
from somac.load import load_text
from somac.manifest import Manifest
from somart.core.http.access.exchange import Exchange
from somart.core.http.messages.message import Request
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import respond, stream_check

FILES = """
cell Files {
    memory { counts: Map<String, Int> [persistent] }
    on add(name: String) -> Int {
        counts.set(name, (counts[name] ?? 0) + 1)
        counts[name] ?? 0
    }
    on identify(token: String) -> Caller? [authenticate, effects] {
        add(token)
        if token == "wrong" { () } else { { user: token } }
    }
    on download() -> Int [GET "/file", effects] { add("file") }
    on unsubscribe() -> Int [GET "/unsubscribe", user, effects] { add("unsubscribe") }
    on me(req: Request) [GET "/me", user] { req.user }
    on all() [GET "/counts"] { counts.keys |> map(key => { key: key, count: counts[key] }) }
    on login() [POST "/login"] { sign_in("ann") }
    on ws(message: String) [user] { message }
}
"""


@pytest.fixture
def files():
    return Served(FILES)


def counts(files):
    return {row["key"]: row["count"] for row in files.ask("GET", "/counts").json}


def test_a_get_commits_and_a_head_only_responds_like_it(files):
    assert files.ask("HEAD", "/file").json == files.ask("GET", "/file").json == {"result": 1}
    assert files.ask("GET", "/file", headers={"Sec-Fetch-Site": "cross-site"}).status == 200
    assert counts(files) == {"file": 2}


def test_authentication_commits_once_for_a_request_and_never_for_a_head(files):
    for method, token, status in [("GET", "ann", 200), ("HEAD", "ann", 200), ("GET", "wrong", 401)]:
        headers = {"Authorization": f"Bearer {token}"}
        assert files.ask(method, "/me", headers=headers).status == status

    async def repeat_as_a_stream_does():
        request = Request("GET", "/", {b"authorization": b"Bearer bob"})
        exchange = Exchange(request)
        check = stream_check(files.site, "ws", exchange)
        return [await check(None) and exchange.user for _ in range(3)]

    assert trio.run(repeat_as_a_stream_does) == ["bob"] * 3
    assert counts(files) == {"ann": 1, "wrong": 1, "bob": 1}


@pytest.mark.parametrize(
    ("site", "status"),
    [(None, 200), ("same-origin", 200), ("none", 200), ("same-site", 403), ("cross-site", 403)],
)
def test_another_site_cannot_cause_effects_with_a_session(files, site, status):
    headers = {"Cookie": files.ask("POST", "/login").headers["set-cookie"].partition(";")[0]}
    headers |= {"Sec-Fetch-Site": site} if site else {}
    assert files.ask("GET", "/unsubscribe", headers=headers).status == status
    assert counts(files).get("unsubscribe", 0) == (status == 200)
    assert files.ask("GET", "/me", headers=headers).status == 200


@pytest.mark.parametrize(
    ("old", "new", "code"),
    [
        ('"/file", effects', '"/file"', "E403"),
        ("authenticate, effects", "authenticate", "E406"),
        ("add(token)", "sign_in(token)", "E406"),
    ],
)
def test_check_requires_the_annotation_where_a_read_has_effects(old, new, code):
    def codes(text):
        program = load_text(text, "app.cell").program
        return {diagnostic.code for diagnostic in check(program, Manifest())}

    assert code in codes(FILES.replace(old, new)) - codes(FILES)


@pytest.mark.slow
@pytest.mark.parametrize(
    "handler",
    [
        'on hit() [GET "/hit", public, effects] { hits.set("a", (hits["a"] ?? 0) + 1) }',
        """on hit(token: String) -> Caller? [authenticate, effects] {
            hits.set("a", (hits["a"] ?? 0) + 1)
            { user: token }
        }""",
    ],
)
def test_verify_takes_such_a_handler_for_a_writing_step(handler, tmp_path, monkeypatch, capfd):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (tmp_path / "app.cell").write_text(f"""cell A {{
        memory {{ hits: Map<String, Int> [persistent] }}
        rule "few" for n in hits {{ n < 2 }}
        rule "positive" for n in hits {{ n > 0 }}
        on show() [GET "/", user] {{ hits.len }}
        {handler}
    }}""")
    monkeypatch.chdir(tmp_path)
    assert run_command(["verify", "app.cell"]) == 1
    report = capfd.readouterr().out
    assert "few (violated" in report
    assert "positive (proved)" in report


@pytest.mark.parametrize("headers", [{b"authorization": b"Bearer ann"}, {}])
@pytest.mark.parametrize(
    ("effect", "is_checked"),
    [
        ("", True),
        ("later used()", True),
        ("used()", False),
        ('each 1 key in ["used"] { marks.set(key, true) }', False),
    ],
)
def test_a_download_that_only_enqueues_still_ends_with_its_rights(effect, is_checked, headers):
    served = Served(f"""cell A {{
        memory {{ marks: Map<String, Bool> [persistent] }}
        on identify(token: String) -> Caller? [authenticate] {{ {{ user: token }} }}
        on used() {{ marks.set("used", true) }}
        on hide() [POST "/hide"] {{ marks.set("hidden", true) }}
        on download(req: Request) [GET "/file", effects] {{
            require !marks.has("hidden") else 404 "none"
            {effect}
            send_file({{ name: "a", content_type: "text/plain", content: bytes("a") }})
        }}
    }}""")

    async def permissions():
        request = Request("GET", "/file", headers)
        response = await respond(served.site, request, False)
        assert response.status == 200
        if (access := response.access) is None:
            return []
        before = await access.holds(at_once=True)
        await respond(served.site, Request("POST", "/hide"), False)
        return [before, await access.holds(at_once=True)]

    assert trio.run(permissions) == ([True, False] if is_checked else [])


@pytest.mark.parametrize(("site", "status"), [("none", 200), ("cross-site", 401)])
def test_another_site_cannot_cause_effects_with_a_remembered_password(site, status):
    basic = 'token: String, password: String) -> Caller? [authenticate("Basic")'
    files = Served(FILES.replace("token: String) -> Caller? [authenticate", basic))
    headers = {"Authorization": "Basic YTpi", "Sec-Fetch-Site": site}
    assert files.ask("GET", "/unsubscribe", headers=headers).status == status
    assert files.ask("GET", "/me", headers=headers).status == 200
