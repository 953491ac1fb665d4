"""Clients from the usual OpenAPI generators compile, and call a running node."""

import json
import subprocess
from pathlib import Path

import pytest

from tests.compiler.cli.external_tools import command
from tests.support.commands import SOMA
from tests.support.nodes import Server

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Error { code: Int }
cell type Line { sku: String, count: Int, gift: Bool = false }
cell type Order { id: String, lines: List<Line>, note: String?, extra: Map }
cell Shop {
    memory { orders: Map<String, Order> [persistent] }
    on put(order: Order) -> Order {
        require !orders.has(order.id) else 409 "known"
        orders.set(order.id, order)
        order
    }
    on title(id: String) -> String {
        require orders.has(id) else 404 "no order"
        "Order {id}"
    }
    on tag(labels: Map, items: List) { [labels, items] }
    on last() -> Error { { code: 7 } }
    on page() { html("<h1>Shop</h1>") }
    on size(file: Bytes) -> Bytes { file }
}
"""

PYTHON = """
import json, sys
from shop import Client
from shop.api.default import last, page, put, tag, title
from shop.models import OrderInput, TagBody

client = Client(sys.argv[1], raise_on_unexpected_status=True)
order = OrderInput.from_dict({"id": "p", "lines": [{"sku": "tea", "count": 2}], "extra": {"a": 1}})
results = [
    put.sync(client=client, body=order),
    put.sync(client=client, body=order),
    title.sync(client=client, id="p"),
    title.sync(client=client, id="none"),
    tag.sync(client=client, body=TagBody.from_dict({"labels": {"a": 1}, "items": [2]})),
    last.sync(client=client),
    page.sync(client=client),
]
print(json.dumps(results, default=lambda model: model.to_dict()))
"""

TYPESCRIPT = """
import createClient from "openapi-fetch";
import type { paths } from "./shop.js";

const client = createClient<paths>({ baseUrl: "URL" });
const order = { id: "t", lines: [{ sku: "tea", count: 2 }], extra: { a: 1 } };
const stored = await client.POST("/put", { body: order });
const count: number | undefined = stored.data?.lines[0]?.count;
const missing = await client.GET("/title", { params: { query: { id: "none" } } });
const tagged = await client.POST("/tag", { body: { labels: { a: 1 }, items: [2] } });
const code: number | undefined = (await client.GET("/last")).data?.code;
const message: string | undefined = stored.error?.fields?.[0]?.wanted ?? missing.error?.error;
// @ts-expect-error: the types are not `any`
const wrong = () => client.POST("/put", { body: { ...order, id: 1 } });
console.log(JSON.stringify([count, missing.error, tagged.data, code]));
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("node")
    (folder / "app.cell").write_text(PROGRAM, "utf-8")
    server = Server([*SOMA, "serve", "app.cell"], folder, folder / "data")
    yield server
    server.stop()


def run(folder: Path, *words: object) -> str:
    words = [str(word) for word in words]
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=200)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_a_python_client_gets_every_response(node, tmp_path):
    generator = command("openapi-python-client").resolve()
    (tmp_path / "config.yml").write_text("post_hooks: []\n")
    options = ["--meta=none", "--output-path=shop", "--config=config.yml", "--fail-on-warning"]
    run(tmp_path, generator, "generate", "--url", f"{node.url}/openapi.json", *options)
    printed = run(tmp_path, generator.with_name("python"), "-c", PYTHON, node.url)
    stored, again, *rest = json.loads(printed)
    assert (stored["lines"], stored["extra"]) == (
        [{"sku": "tea", "count": 2, "gift": False}],
        {"a": 1},
    )
    assert again["error"] == "known"
    assert rest == [
        {"result": "Order p"},
        {"error": "no order"},
        [{"a": 1}, [2]],
        {"code": 7},
        "<h1>Shop</h1>",
    ]


def test_a_typescript_client_compiles_and_calls(node, tmp_path):
    generator = command("openapi-typescript")
    (tmp_path / "node_modules").symlink_to(generator.parents[1])
    (tmp_path / "main.mts").write_text(TYPESCRIPT.replace("URL", node.url))
    run(tmp_path, generator, f"{node.url}/openapi.json", "-o", "shop.d.ts")
    options = ["--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022"]
    run(tmp_path, generator.with_name("tsc"), *options, "main.mts")
    printed = run(tmp_path, command("node"), "main.mjs")
    assert json.loads(printed) == [2, {"error": "no order"}, [{"a": 1}, [2]], 7]
