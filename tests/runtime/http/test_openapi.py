"""`/openapi.json` describes requests and responses, and `/docs` renders it offline."""

import json
from typing import Any

import pytest
from jsonschema import Draft202012Validator
from openapi_spec_validator import validate

from somac.manifest import Manifest, ServeSection
from somart import ProgramSpec
from tests.runtime.http.serve_cells import run, serving
from tests.support.programs import compile_text

SHOP = """
cell Shop {
    face { signal put(order: Order) -> Order }
    memory { orders: Map<String, Order> [persistent] }
    on put(order: Order) { orders.set(order.id, order) order }
    on find(id: String, first: Int = 20, tags: List<String>?) {
        orders.get(id) ?? response(404, { error: "no order {id}" })
    }
    on count(x: Int?) -> Int { orders.len + (x ?? 0) }
    on page(title: String) { html("<h1>{title}</h1>") }
    on echo(v: Any) { v }
    on pair(a: Int, b: Map<String, Int>?, c: Int = 3) { [a, b, c] }
    on feed() { sse("x") }
    on _own() { 1 }
}
cell type Line { sku: String  count: Int }
cell type Order { id: String  amount: Float  note: String?  lines: List<Line>? }
"""


def compiled(source: str, docs: bool = True) -> ProgramSpec:
    return compile_text(source, manifest=Manifest(serve=ServeSection(docs=docs)))


def document_of(source: str) -> dict[str, Any]:
    found: dict[str, Any] = {}

    async def test() -> None:
        async with serving(program=compiled(source)) as harness:
            found.update(await harness.client().json("GET", "/__soma/openapi.json"))

    run(test)
    return found


def test_the_document_is_valid_openapi() -> None:
    document = document_of(SHOP)
    validate(document)
    assert document["openapi"] == "3.1.0"
    assert {path: list(methods) for path, methods in document["paths"].items()} == {
        "/put": ["post"],
        "/find": ["get"],
        "/count": ["get"],
        "/page": ["get"],
        "/echo": ["get"],
        "/pair": ["post"],
        "/feed": ["get"],
    }


def test_other_cells_are_documented_where_they_are_reached() -> None:
    cells = "cell A { on f() { 1 } on B() { 2 } } cell B { on g() { 1 } }"
    other = "cell C { on f(n: Int) { next_id() } on _own() { 1 } on request() { 1 } }"
    assert list(document_of(f"{cells} {other}")["paths"]) == ["/f", "/B", "/C/f"]
    every = "cell A { on request(m: String, p: String, b: String) { p } on f() { 1 } }"
    document = document_of(f"{every} {other}")
    assert list(document["paths"]) == ["/f"]
    assert "on request" in document["info"]["description"]


def test_parameters_and_bodies_are_the_declared_types() -> None:
    document = document_of(SHOP)
    paths = document["paths"]
    assert paths["/find"]["get"]["parameters"] == [
        {"name": "id", "in": "query", "required": True, "schema": {"type": "string"}},
        {
            "name": "first",
            "in": "query",
            "required": False,
            "schema": {"type": "integer", "default": 20},
        },
        {
            "name": "tags",
            "in": "query",
            "required": False,
            "schema": {"type": "array", "items": {"type": "string"}},
        },
    ]
    order = {"$ref": "#/components/schemas/Order"}
    body = paths["/put"]["post"]["requestBody"]
    assert body == {"required": True, "content": {"application/json": {"schema": order}}}
    pair = paths["/pair"]["post"]["requestBody"]["content"]["application/json"]["schema"]
    assert pair["required"] == ["a"]
    assert pair["properties"]["b"]["type"] == ["object", "null"]
    record = document["components"]["schemas"]["Order"]
    assert record["required"] == ["id", "amount"]


@pytest.mark.parametrize(
    ("method", "target", "body", "status"),
    [
        ("POST", "/put", {"id": "a", "amount": 1}, 200),
        ("POST", "/put", {"id": "a"}, 422),
        ("GET", "/find?id=a&tags=x&tags=y", None, 200),
        ("GET", "/find?id=b", None, 404),
        ("GET", "/find?id=b&first=x", None, 422),
        ("GET", "/find?id=%ff", None, 400),
        ("GET", "/count", None, 200),
        ("GET", "/count?x=7", None, 200),
        ("POST", "/pair", {"a": 5}, 200),
        ("GET", "/echo?v=x", None, 200),
        ("GET", "/page?title=x", None, 200),
    ],
)
def test_responses_match_the_documented_schema(
    method: str, target: str, body: object, status: int
) -> None:
    async def test() -> None:
        async with serving(program=compiled(SHOP)) as harness:
            client = harness.client()
            await client.json("POST", "/put", {"id": "a", "amount": 2})
            document = await client.json("GET", "/openapi.json")
            sent = b"" if body is None else json.dumps(body).encode()
            got, headers, content = await client.ask(method, target, sent)
            assert got == status, content
            operation = document["paths"][target.partition("?")[0]][method.lower()]
            answer = operation["responses"][str(status)]
            if "$ref" in answer:
                answer = document["components"]["responses"][answer["$ref"].rpartition("/")[2]]
            media = headers["content-type"].partition(";")[0]
            whole = {**answer["content"][media]["schema"], "components": document["components"]}
            sent = content.decode() if media.startswith("text/") else json.loads(content)
            Draft202012Validator(whole).validate(sent)

    run(test)


def test_the_docs_page_is_self_contained_and_escaped() -> None:
    async def test() -> None:
        spec = compiled('cell A { on f(a: String = "<script>\\"") { a } }')
        async with serving(program=spec) as harness:
            status, headers, body = await harness.client().ask("GET", "/docs")
            text = body.decode()
            assert (status, headers["content-type"]) == (200, "text/html; charset=utf-8")
            assert "default-src 'none'" in headers["content-security-policy"]
            assert "http://" not in text
            assert "https://" not in text
            assert text.count("<script>") == 1
            assert 'value="&lt;script&gt;&quot;"' in text

    run(test)


def test_programs_can_override_or_disable_the_docs_paths() -> None:
    async def test() -> None:
        own = 'cell A { on docs() { "mine" } }'
        every = "cell A { on request(method: String, path: String, body: String) { path } }"
        for source, docs, answers in [
            (own, True, {"/docs": b'{"result": "mine"}', "/__soma/docs": b"<!doctype"}),
            (every, True, {"/docs": b'{"result": "/docs"}', "/__soma/openapi.json": b'{"openapi"'}),
            (own, False, {"/openapi.json": b'{"error"', "/__soma/docs": b'{"error"'}),
        ]:
            async with serving(program=compiled(source, docs)) as harness:
                for path, begin in answers.items():
                    _, _, body = await harness.client().ask("GET", path)
                    assert body.startswith(begin), path

    run(test)


def test_the_programs_types_keep_their_names() -> None:
    types = (
        "cell type Error { code: Int } cell type SomaError { a: Int } cell type Unfit { b: Int }"
    )
    document = document_of(f"{types} cell A {{ on f(e: Error) {{ next_id() }} }}")
    validate(document)
    schemas, responses = (document["components"][part] for part in ("schemas", "responses"))
    assert schemas["Error"]["required"] == ["code"]
    for response in responses.values():
        name = response["content"]["application/json"]["schema"]["$ref"].rpartition("/")[2]
        assert schemas[name]["required"] == ["error"]
