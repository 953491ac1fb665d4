"""The client in a built package: typed calls, from threads, asyncio and trio."""

import asyncio
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType

import pytest
import trio

from somac.cli import run_command
from somart.core.http.auth.api_keys import add_to_file, new_key
from tests.support.commands import python_module
from tests.support.faces import with_faces
from tests.support.nodes import Server
from tests.support.programs import imported_package

SHOP = """
cell type Line { sku: String  count: Int }
cell type Order { id: String  lines: List<Line>  from: String?  share: Float }
cell Shop [public] {
    memory { orders: Map<String, Order> [persistent] }
    on place(order: Order, times: Int = 2) -> Order { orders.set(order.id, order) order }
    on find(id: String) -> Order { orders.get(id) ?? response(404, { error: "no order {id}" }) }
    on count() { orders.len }
    on share_of(id: String) -> Float { orders.get(id)?.share ?? 0.0 }
    on note(a: String, b: Int?) -> String { if b == () { a } else { "{a}{b}" } }
    on nothing() { () }
    on sizes() { { result: orders.len } }
    on page(title: String) { html(markup("<b>{title}</b>")) }
    on close(id: String) { id }
    on next() { next_id() }
    on events() { sse("x") }
    on fail() { 1 / 0 }
}
cell Audit [public] {
    on start() { "started" }
    on sum(a: Int, b: Int = 2) { a + b }
    on mine(req: Request, first: Int = 20) [role(clerk)] { "{req.user} {first}" }
    on paid(event: Map) [signed(github)] { event }
}
"""
MANIFEST = """
[auth]
keys = "file:api.keys"
[webhooks.github]
secret = "file:github.secret"
"""
ORDER = {"id": "ä/7", "lines": [{"sku": "tea", "count": 2**70}], "from": None, "share": 0.5}


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ModuleType, Server]]:
    """Serve a package, and yield its client module and the server."""
    folder = tmp_path_factory.mktemp("client")
    (folder / "shop.cell").write_text(with_faces(SHOP), "utf-8")
    (folder / "soma.toml").write_text(MANIFEST)
    name = "typed_shop"
    command = ["build", str(folder / "shop.cell"), "-o", str(folder / "dist"), "--package", name]
    assert run_command(command) == 0
    (folder / "dist" / "api.keys").touch()
    (folder / "dist" / "github.secret").write_text("the secret of the webhook")
    server = Server(python_module(name), folder / "dist", folder / "data")
    try:
        with imported_package(folder / "dist", f"{name}.client") as client:
            yield client, server
    finally:
        server.stop()


@pytest.mark.slow
def test_values_round_trip(package: tuple[ModuleType, Server]) -> None:
    client, server = package
    with client.Client(server.url) as shop:
        assert shop.place(ORDER) == shop.find("ä/7") == ORDER
        assert (shop.count(), shop.share_of("ä/7")) == (1, 0.5)
        for text in ("007", "{}", '{"a": 1}', "[x] milk"):
            assert shop.note(text) == text
        assert shop.note("a", 5) == "a5"
        assert (shop.nothing(), shop.sizes()) == (None, {"result": 1})
        assert (shop.page("x"), shop.close_("y")) == ("<b>x</b>", "y")
        assert not hasattr(shop, "events")
    with client.AuditClient(server.url) as audit:
        assert (audit.sum(1), audit.start()) == (3, "started")


@pytest.mark.slow
def test_rejections_include_the_reason(package: tuple[ModuleType, Server]) -> None:
    client, server = package
    with client.Client(server.url) as shop:
        with pytest.raises(client.ServiceError, match="404: no order x") as missing:
            shop.find("x")
        assert (missing.value.status, missing.value.fields) == (404, [])
        with pytest.raises(
            client.ServiceError, match=r"422: order\.share: expected Float"
        ) as invalid:
            shop.place({**ORDER, "share": "much"})
        assert invalid.value.fields == [
            {
                "field": "order.share",
                "got": '"much"',
                "wanted": "Float",
                "path": ["order", "share"],
                "code": "type",
                "params": {"type": "Float"},
            }
        ]
        with pytest.raises(client.ServiceError, match="500: internal server error"):
            shop.fail_()
    with pytest.raises(ValueError, match="invalid service URL: 'localhost:80'"):
        client.Client("localhost:80")
    with pytest.raises(OSError, match="refused"), client.Client("http://127.0.0.1:1") as nobody:
        nobody.count()


@pytest.mark.slow
def test_api_key_identifies_the_caller(package: tuple[ModuleType, Server]) -> None:
    client, server = package
    shown, key = new_key("till", ["clerk"])
    add_to_file(Path(str(client.__file__)).parents[1] / "api.keys", key)
    with client.AuditClient(server.url, key=shown) as audit:
        assert (audit.mine(), audit.mine(first=5)) == ("till 20", "till 5")
        assert not hasattr(audit, "paid"), "only its sender can sign it"
    with (
        client.AuditClient(server.url) as stranger,
        pytest.raises(client.ServiceError, match="401: authentication required"),
    ):
        stranger.mine()


@pytest.mark.slow
def test_threads_asyncio_and_trio(package: tuple[ModuleType, Server]) -> None:
    client, server = package

    async def with_asyncio() -> list[int]:
        async with client.AsyncClient(server.url) as shop:
            return await asyncio.gather(*[shop.next() for _ in range(20)])

    async def with_trio() -> list[int]:
        found: list[int] = []

        async def one() -> None:
            found.append(await shop.next())

        async with client.AsyncClient(server.url) as shop, trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(one)
        return found

    with client.Client(server.url) as shop, ThreadPoolExecutor(8) as pool:
        found = list(pool.map(lambda _: shop.next(), range(60)))
    found += asyncio.run(with_asyncio()) + trio.run(with_trio)
    assert len(set(found)) == 100


@pytest.mark.slow
def test_mypy_detects_an_invalid_call(
    package: tuple[ModuleType, Server], tmp_path: Path, mypy_cache: str
) -> None:
    client, _ = package
    script = tmp_path / "use.py"
    script.write_text(
        "from typed_shop.client import Client, Order\n"
        'order: Order = {"id": "a", "lines": [], "share": 0.5}\n'
        "Client().place(order, times=3)\n"
        "Client().note(5)\n"
        'Client().find("a")["lines"][0]["count"].bit_length()\n',
        "utf-8",
    )
    dist = Path(str(client.__file__)).parents[1]
    done = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", "--cache-dir", mypy_cache, str(script)],
        cwd=dist,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    lines = done.stdout.splitlines()
    assert len(lines) == 2, done.stdout
    assert 'use.py:4: error: Argument 1 to "note" of "Client" has incompatible type' in lines[0]
