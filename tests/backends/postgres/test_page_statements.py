"""Each page of the examples takes one statement, over HTTP on a node that has just started."""

import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial

import httpx
import pytest

from somac.cli.pipeline.compile_cache import load_compiled
from somart.core.base import limits
from somart.core.txn.sessions import REVOCATIONS
from somart.postgres.store.connections.connection import Connection, Execute
from somart.postgres.store.reads.reader import PostgresReader
from somart.postgres.store.statements.sender import Sender
from tests.support.paths import ROOT
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.system.model.laws.nodes import SourceNode

pytestmark = pytest.mark.slow

PASSWORD = "correct horse"
SETTINGS = {
    **dict.fromkeys(("CONDUIT_SECRET", "SECRET_KEY", "PROVIDER_KEY"), "0123456789abcdef" * 3),
    "FIRST_SUPERUSER": "root@example.com",
    "FIRST_SUPERUSER_PASSWORD": PASSWORD,
    "PROVIDER_URL": "http://provider.invalid",
}
CONDUIT_CALLS = {"articles": 960, "articles/feed": 1140, "articles/{slug}": 350}
HELP_DESK_CALLS = 750
"""The budgets of some pages for `python_calls`."""


@pytest.fixture
def serving(database_url, monkeypatch, tmp_path):
    @contextmanager
    def serve(example, prefix):
        def is_ready():
            assert node.is_running(), node.log()
            with suppress(httpx.TransportError):
                return client.get(f"{address}/__soma/ready").is_success

        spec = load_compiled(str(ROOT / "examples" / example / "main.cell")).spec()
        address = f"http://127.0.0.1:{(port := free_port())}"
        node = SourceNode(spec, {}, ["main.cell", "-p", str(port), "--database", database_url])
        try:
            with httpx.Client(base_url=address + prefix, timeout=60, trust_env=False) as client:
                wait_until(is_ready, "the node is ready")
                yield client
        finally:
            assert node.stop(), node.log()

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(limits, "NEAR_RUNS", 2)
    for name, value in SETTINGS.items():
        monkeypatch.setenv(name, value)
    return serve


@pytest.fixture
def page(monkeypatch):
    """Gets a page, in a task and then inline, and checks that it took one statement each time."""
    executed, other_reads, send = [], [], Connection._send

    async def counting(self, statements):
        if self.is_for_statements:  # the commits of background work are prepared statements too
            executed.extend(sent for sent in statements if type(sent) is Execute)
        await send(self, statements)

    def watched(read):
        def watching(reader, table, *args):
            if table.name == REVOCATIONS or (reader.plan and reader.plan.read_only):
                other_reads.append(table.name)
            return read(reader, table, *args)

        return watching

    def get(client, path, headers, status=200):
        for _ in range(4):
            del executed[:], other_reads[:]
            response = client.get(path, headers=headers)
            assert (response.status_code, len(executed), other_reads) == (status, 1, []), path
        return response.json()

    monkeypatch.setattr(Connection, "_send", counting)
    for name in ("get", "keys", "scan", "count", "read_index"):
        monkeypatch.setattr(PostgresReader, name, watched(getattr(PostgresReader, name)))
    return get


@pytest.fixture
def python_calls(monkeypatch):
    """The Python calls between each statement's result and, for an inline call, its response."""
    counts, process = [], Sender._process

    def count(_frame, event, _argument):
        counts[-1] += event == "call"

    def counting(done, result):
        counts.append(0)
        sys.setprofile(count)
        try:
            done(result)
        finally:
            sys.setprofile(None)

    def wrapping(sender, requests, use):
        return process(sender, [x._replace(done=partial(counting, x.done)) for x in requests], use)

    monkeypatch.setattr(Sender, "_process", wrapping)
    return counts


def post(client, path, headers=None, **body):
    response = client.post(path, headers=headers, json=body).raise_for_status()
    return response.content and response.json()


def test_conduit(serving, page, python_calls):
    with serving("conduit", "/api") as client:
        tokens = []
        for name in ("ann", "bob"):
            user = {"username": name, "email": f"{name}@example.com", "password": PASSWORD}
            token = post(client, "users", user=user)["user"]["token"]
            tokens.append({"Authorization": f"Token {token}"})
            post(client, f"profiles/{name}/follow", ann := tokens[0])
        for number in range(24):
            draft = {"title": "t", "description": "d", "body": "b", "tagList": [f"t{number % 3}"]}
            slug = post(client, "articles", tokens[number % 2], article=draft)["article"]["slug"]
        post(client, f"articles/{slug}/favorite", ann)
        post(client, f"articles/{slug}/comments", ann, comment={"body": "Quite so."})
    counts = {"": 24, "offset=20": 24, "tag=t1": 8, "author=bob": 12, "author=bob&tag=t1": 4}
    counts |= {"favorited=ann": 1, "favorited=ann&author=ann": 0, "author=nobody": 0}
    with serving("conduit", "/api") as client:
        for viewer in (ann, {}):
            for query, count in counts.items():
                assert page(client, f"articles?{query}", viewer)["articlesCount"] == count
            assert page(client, f"articles/{slug}", viewer)["article"]["favorited"] is bool(viewer)
            assert len(page(client, f"articles/{slug}/comments", viewer)["comments"]) == 1
            assert page(client, "profiles/bob", viewer)["profile"]["following"] is bool(viewer)
            assert page(client, "tags", viewer) == {"tags": ["t0", "t1", "t2"]}
            page(client, "articles/missing", viewer, 404)
        assert len(page(client, "articles/feed?limit=5&offset=2", ann)["articles"]) == 5
        for path, budget in CONDUIT_CALLS.items():
            page(client, path.format(slug=slug), ann)
            assert 0.5 * budget < python_calls[-1] <= budget, path
        assert page(client, "user", ann)["user"]["username"] == "ann"


def test_the_help_desk_with_policies_and_revocable_sessions(serving, page, python_calls):
    def sign_up(email):
        post(client, "users/signup", email=email, password=PASSWORD)
        token = post(client, "login/access-token", username=email, password=PASSWORD)
        return {"Authorization": f"Bearer {token['access_token']}"}

    with serving("helpdesk", "/api/v1") as client:
        owner, customer = map(sign_up, ("ann@example.com", "bob@example.com"))
        org = f"orgs/{post(client, 'orgs', owner, name='Acme')['id']}"
        post(client, f"{org}/members", owner, email="bob@example.com", role="customer")
        for author in (owner, customer, owner):
            ticket = f"{org}/tickets/{post(client, f'{org}/tickets', author, title='Help')['id']}"
    with serving("helpdesk", "/api/v1") as client:
        assert page(client, ticket, owner)["status"] == "open"
        page(client, ticket, customer, 404)
        for query in ("", "q=help", "status=open", "priority=normal&before=99"):
            assert len(page(client, f"{org}/tickets?{query}", owner)) == 3
            assert len(page(client, f"{org}/tickets?{query}", customer)) == 1
        page(client, f"{org}/tickets", owner)
        assert 0.5 * HELP_DESK_CALLS < python_calls[-1] <= HELP_DESK_CALLS
        with ThreadPoolExecutor(16) as pool:
            earlier = len(python_calls)  # the last of them may still be counting
            list(
                pool.map(
                    lambda user: client.get(f"{org}/tickets", headers=user), [owner, customer] * 48
                )
            )
        assert len(python_calls) == earlier + 96  # each concurrent call has used its statement
        change = {"current_password": PASSWORD, "new_password": PASSWORD * 2}
        client.patch("users/me/password", headers=owner, json=change).raise_for_status()
        for path in (ticket, f"{org}/tickets/999", f"{org}/tickets/not-a-number"):
            assert client.get(path, headers=owner).status_code == 401
        assert client.get(f"{org}/tickets/not-a-number", headers=customer).status_code == 422


NOTES = """cell Notes {
    memory { notes: Map<String, String> [persistent] }
    policy "private" for owner in notes { owner == caller.user }
    on enter(name: String) [POST "/enter", public, bypass_policies] {
        notes.set(name, name)
        LOGIN
    }
    on mine(req: Request) -> Map [GET "/mine", public] { { user: req.user, notes: notes.values } }
}"""


@pytest.mark.parametrize("has_cookie", [True, False])
def test_a_policy_with_a_cookie_or_a_token(serving, page, tmp_path, has_cookie):
    leave = 'sign_in(name) } on leave() [POST "/leave", user] { sign_out()'
    source = NOTES.replace("LOGIN", leave if has_cookie else "{ token: issue_token(name) }")
    (tmp_path / "main.cell").write_text(source)
    secret = f'[auth{"" if has_cookie else ".jwt"}]\nsecret = "env:SECRET_KEY"'
    (tmp_path / "soma.toml").write_text(f'[package]\nname = "notes"\n{secret}')
    with serving(tmp_path, "") as client:
        post(client, "enter", name="bob")
        login = client.post("enter", json={"name": "ann"})
        if has_cookie:
            ann = {"Cookie": login.headers["set-cookie"].partition(";")[0]}
        else:
            ann = {"Authorization": f"Bearer {login.json()['token']}"}
        assert page(client, "mine", ann) == {"user": "ann", "notes": ["ann"]}
        if has_cookie:
            post(client, "leave", ann)
            assert client.get("mine", headers=ann).json() == {"user": None, "notes": []}


STAFF = """cell Notes {
    memory { notes: Map<String, String> }
    policy "for admins" for key in notes { contains(caller.roles, "admin") }
    on note() -> Map [GET "/note", user] { { text: notes["a"] } }
    on write() [POST "/note", role(admin)] { notes.set("a", "hi") }
    on me(req: Request) [GET "/me", user] { req.roles }
}
cell Staff {
    memory { granted: Map<String, List<String>> [public] }
    on roles_of(caller: Caller) -> List<String> [session_roles] { granted[caller.user] ?? [] }
    on login() [POST "/login", public] { sign_in("ann") }
    on logout() [POST "/logout", user] { sign_out() }
    on grant(roles: List<String>) [PUT "/roles", public, any_caller] { granted.set("ann", roles) }
}"""


def test_the_roles_of_a_session_come_with_the_statement(serving, page, tmp_path):
    (tmp_path / "main.cell").write_text(STAFF)
    with serving(tmp_path, "") as client:
        ann = {"Cookie": client.post("login").headers["set-cookie"].partition(";")[0]}
        assert page(client, "note", ann) == {"text": None}
        client.put("roles", json=["admin"]).raise_for_status()
        post(client, "note", ann)
        assert page(client, "note", ann) == {"text": "hi"}
        assert page(client, "me", ann) == ["admin"]
        client.put("roles", json=[]).raise_for_status()
        assert client.get("note", headers=ann).json() == {"text": None}
        assert page(client, "note", ann) == {"text": None}
