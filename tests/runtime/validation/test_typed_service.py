"""A built package with guards and an error handler, over a socket and through its client."""

import asyncio
import importlib
import time
from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import httpx
import jwt
import pytest

from somac.cli import run_command
from tests.support.clusters import Cluster, build
from tests.support.programs import imported_package
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

SECRET = "s" * 40
MANIFEST = '[package]\nname = "nodes"\n[auth.jwt]\nsecret = "env:SECRET"\n'
PROGRAM = """
cell type Status { variants { Open = "open", Done = "done" } }
cell type Draft { date: Date, at: DateTime?, price: Decimal, status: Status = Open }
cell type Ticket { id: UUID, ...Draft }
cell A {
    memory { tickets: Map<UUID, Ticket> [persistent] }
    on put(id: UUID, draft: Draft) -> Ticket [PUT "/t/{id}", role(agent)] {
        tickets.set(id, { id, ...draft })
        tickets[id]
    }
    on change(id: UUID, change: Patch<Draft>) -> Draft [PATCH "/t/{id}", role(agent)] {
        let ticket = { ...(tickets[id] ?? fail(404, "none")), ...change }
        ticket
    }
    on status(status: Status = Done) -> Status [GET "/status", public] { status }
    on half(price: Decimal = 3) -> Decimal [GET "/half", public] { price / 2 }
    on me(req: Request) [GET "/me", role(agent)] { { user: req.user } }
    on shape(error: Map) [error_handler] { { detail: error.message } }
}
"""


def token(user="ann", role="agent", seconds=600):
    claims = {"iss": "nodes", "sub": user, "roles": [role], "exp": int(time.time()) + seconds}
    return jwt.encode(claims, SECRET)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("typed")
    with Cluster(build(PROGRAM, folder, MANIFEST, "vendored"), folder) as cluster:
        node = cluster.add(environment={"SECRET": SECRET})
        node.start()
        node.wait_ready()
        yield node


@pytest.fixture
def client(node):
    with imported_package(node.package, "nodes.client") as module:
        yield module


def test_the_client_sends_and_receives_python_objects(node, client):
    draft = {
        "date": date(2028, 2, 29),
        "at": datetime(2028, 1, 1, tzinfo=UTC),
        "price": Decimal("1.50"),
    }
    with client.Client(f"http://127.0.0.1:{node.port}", key=token()) as service:
        assert service.put(UUID(int=1), draft) == {"id": UUID(int=1), **draft, "status": "open"}
        assert service.change(UUID(int=1), {"at": None}) == {**draft, "at": None, "status": "open"}
        assert (service.status(), service.half()) == ("done", Decimal("1.5"))
        with pytest.raises(client.ServiceError) as rejected:
            service.change(UUID(int=2), {})
        assert (rejected.value.status, rejected.value.body) == (404, {"detail": "none"})


def test_an_export_has_wire_names(node, tmp_path):
    draft = {"date": "2028-02-29", "price": 1, "status": "done"}
    node.request("PUT", f"/t/{UUID(int=3)}", draft, Authorization=f"Bearer {token()}")
    words = ["export", node.bus, "--format", "jsonl", "-o", str(tmp_path / "rows")]
    assert run_command(words) == 0
    assert '"status": "done"' in (tmp_path / "rows").read_text()


def test_a_remembered_token_gives_only_its_own_rights_until_it_expires(node):
    with httpx.Client(base_url=f"http://127.0.0.1:{node.port}", trust_env=False) as link:

        def me(bearer):
            return link.get("/me", headers={"Authorization": f"Bearer {bearer}"})

        ann, bob, guest, brief = token(), token("bob"), token(role="guest"), token(seconds=3)
        assert me(brief).status_code == 200
        for _ in range(3):
            assert [me(one).json()["user"] for one in (ann, bob)] == ["ann", "bob"]
            assert [me(one).status_code for one in (guest, ann[:-4])] == [403, 401]
            assert me(ann).headers["cache-control"] == "private, no-cache"
        wait_until(lambda: me(brief).status_code == 401, "the token has expired")


def test_an_asgi_response_has_only_declared_fields(node, client, tmp_path, monkeypatch):
    monkeypatch.setenv("SECRET", SECRET)
    monkeypatch.chdir(tmp_path)
    app = importlib.import_module("nodes._somart.asgi").AsgiApp(
        importlib.import_module("nodes.program").PROGRAM
    )
    draft = {"date": "2028-02-29", "at": None, "price": "1.50", "status": "done"}
    target, headers = f"http://localhost/t/{UUID(int=1)}", {"Authorization": f"Bearer {token()}"}

    async def exchange():
        async with (
            app.lifespan(None),
            httpx.AsyncClient(transport=httpx.ASGITransport(app), headers=headers) as link,
        ):
            assert "id" in (await link.put(target, json=draft)).json()
            assert (await link.patch(target, json={})).json() == draft

    asyncio.run(exchange())
