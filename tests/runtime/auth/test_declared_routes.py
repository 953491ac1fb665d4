"""Routes: matching, binding, statuses, error shaping, OpenAPI, clients and their checks."""

import json

import pytest
import trio
from openapi_spec_validator import validate

from somac.check import check
from somac.formatter import format_text
from somac.load import load_text
from somac.manifest import Manifest
from somart.client import _request
from somart.core.http.messages.message import Request
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import attempt, respond

SHOP = """
cell type Item { name: String, cents: Int }

cell Stock {
    memory { items: Map<String, Item> [persistent] }
    on wipe() { items.delete("1") }
}

cell Api {
    on put_item(id: Int, item: Item, quiet: Bool = false) -> Item [PUT "/items/{id}", status(201)] {
        items.set(id, item)
        item
    }
    on item(key: Int) -> Item [GET "/items/{key}"] {
        require items.has(key) else 404 "no item {key}"
        items.get(key)
    }
    on remove(id: Int) [DELETE "/items/{id}", status(204)] { items.delete(id) }
    on newest(tag: List<String>?, most: Int = 10) [GET "/items/new"] { [tag, most] }
    on ticket(name: String) [POST "/tickets", status(201)] { [name, next_id()] }
    on wrapped(item: Item) [PATCH "/wrapped", embed] { item.name }
    on moved() [POST "/moved", status(201)] { response(202, {}) }
    on echo(word: String) [GET "/{word}"] { word }
    on mine(req: Request) [GET "/my/orders", user] { req.user }
    on broken() [GET "/my/broken"] { 1.get(2) + {} }
    on helper() { 1 }
}
"""
SHAPED = (
    SHOP
    + """
cell Errors {
    on shape(error: Map) [error_handler] {
        if error.path == "/items/8" { return () }
        if error.path == "/items/9" { return response(410, { gone: true }) }
        require error.path != "/items/10" else 500 "broken"
        { kind: error.kind, fields: error.fields |> map(row => row.field) }
    }
}
"""
)
PEN = '{"name": "pen", "cents": 5}'


@pytest.fixture(scope="module")
def shop():
    return Served(SHOP, cors=("https://app.example",))


def test_a_route_binds_path_query_and_body(shop):
    for target, body in (
        ("/items/1", PEN),
        ("/items/1?quiet=true&utm=x", PEN),
        ("/items/1", f'{{"item": {PEN}, "quiet": true}}'),
    ):
        response = shop.ask("PUT", target, body)
        assert (response.status, response.json) == (201, json.loads(PEN))
    assert shop.ask("GET", "/items/1").json == json.loads(PEN)
    assert shop.ask("HEAD", "/items/1").status == 200
    assert shop.ask("DELETE", "/items/1", "ignored").status == 204
    assert shop.ask("GET", "/items/1").status == 404
    assert shop.ask("GET", "/items/new?tag=a&tag=b").json == [["a", "b"], 10]
    assert shop.ask("GET", "/a%2Fb%20c").json == {"result": "a/b c"}
    assert shop.ask("POST", "/tickets", '{"name": "a"}').json[0] == "a"
    assert shop.ask("POST", "/tickets?name=b").json[0] == "b"
    assert shop.ask("PATCH", "/wrapped", f'{{"item": {PEN}}}').json == {"result": "pen"}
    assert shop.ask("POST", "/moved").status == 202


@pytest.mark.parametrize(
    ("method", "target", "body", "field"),
    [
        ("GET", "/items/x", "", "key"),
        ("GET", "/items/new?most=many", "", "most"),
        ("PUT", "/items/1", '{"name": "pen", "cents": "x"}', "item.cents"),
        ("PUT", "/items/1", "", "item"),
        ("POST", "/tickets", '{"name": "a", "more": 1}', "more"),
        ("PATCH", "/wrapped", "{}", "item"),
        ("PATCH", "/wrapped", "[]", "body"),
    ],
)
def test_invalid_input_of_a_route_names_the_field(shop, method, target, body, field):
    response = shop.ask(method, target, body)
    assert (response.status, response.json["fields"][0]["field"]) == (422, field)


def test_unmatched_requests_get_404_405_or_a_redirect(shop):
    assert shop.ask("GET", "/no/such/path").status == 404
    for method, status in (("POST", 405), ("OPTIONS", 204)):
        response = shop.ask(method, "/items/1")
        assert response.status == status
        assert response.headers["allow"] == "DELETE, GET, HEAD, PUT, OPTIONS"
    response = shop.ask("GET", "/items/1/?a=b")
    assert (response.status, response.headers["location"]) == (307, "../1?a=b")
    preflight = shop.ask("OPTIONS", "/my/orders", headers={"Origin": "https://app.example"})
    assert preflight.headers["access-control-allow-origin"] == "https://app.example"
    assert shop.ask("GET", "/my/orders").status == 401


def test_handlers_without_a_route_are_private(shop):
    for path in ("/Api/helper", "/signal/helper", "/Stock/wipe", "/Api/ticket", "/ticket/a"):
        assert shop.ask("POST", path).status == 404
    assert shop.ask("POST", "/helper").status == 405  # only `GET /{word}` has this path


def test_on_request_receives_what_no_route_matches():
    served = Served("""cell A {
        on one() [GET "/one"] { 1 }
        on request(method: String, path: String, body: String) { path }
    }""")
    assert [served.ask("GET", p).json["result"] for p in ("/one", "/request")] == [1, "/request"]


def test_a_retry_replays_the_success_status(shop):
    first, second = (
        shop.ask("POST", "/tickets?name=a", headers={"Idempotency-Key": "k"}) for _ in range(2)
    )
    assert (second.status, second.body) == (201, first.body)
    assert second.headers["idempotent-replayed"] == "true"


def test_the_fast_path_uses_the_success_status_and_is_counted():
    site = Served(SHOP).site

    async def main():
        request = Request("POST", "/tickets?name=a")
        assert attempt(site, request).status == 201
        assert attempt(site, Request("GET", "/my/orders")) is None
        await respond(site, Request("POST", "/tickets"), True)
        return (await respond(site, Request("GET", "/__soma/metrics"), True)).body.decode()

    text = trio.run(main)
    for status in (201, 422):
        labels = f'method="POST",route="/tickets",status="{status}"'
        assert f"soma_http_requests_total{{{labels}}} 1" in text


def test_the_error_handler_shapes_errors(capfd):
    served = Served(SHAPED)
    for method, target, status, kind, fields in (
        ("GET", "/items/x", 422, "validation", ["key"]),
        ("GET", "/items/7", 404, "rejected", []),
        ("GET", "/my/orders", 401, "unauthenticated", []),
        ("GET", "/my/broken", 500, "failed", []),
        ("GET", "/a/b/c", 404, "not_found", []),
        ("POST", "/items/7", 405, "method_not_allowed", []),
    ):
        response = served.ask(method, target)
        assert (response.status, response.json) == (status, {"kind": kind, "fields": fields})
    assert "allow" in response.headers
    assert served.ask("GET", "/items/8").json == {"error": "no item 8"}
    assert served.ask("GET", "/items/9").status == 410
    assert served.ask("GET", "/items/10").json == {"error": "no item 10"}
    assert "error handler 'shape' failed" in "".join(capfd.readouterr())


def test_openapi_lists_each_route(shop):
    document = shop.ask("GET", "/openapi.json").json
    validate(document)
    assert sum(map(len, document["paths"].values())) == 10
    item = document["paths"]["/items/{id}"]
    assert [(p["name"], p["in"]) for p in item["put"]["parameters"]] == [
        ("id", "path"),
        ("quiet", "query"),
    ]
    schema = item["put"]["requestBody"]["content"]["application/json"]["schema"]
    assert schema == {"$ref": "#/components/schemas/Item"}
    assert "201" in item["put"]["responses"]
    assert "200" not in item["delete"]["responses"]
    assert "/items/{id}" in shop.ask("GET", "/docs").body


def test_the_client_sends_what_routes_accept(shop):
    def call(route, **given):
        method, target, body, _ = _request(route, given)
        return shop.ask(method, target, body or b"")

    assert call("PUT /items/{id}", id=2, item=json.loads(PEN), quiet=True).status == 201
    assert call("GET /items/new", tag=["[a"], most=3).json == [["[a"], 3]
    assert call("GET /items/new", tag=None, most=3).json == [None, 3]
    assert call("GET /{word}", word="a/b?é").json == {"result": "a/b?é"}
    assert call("DELETE /items/{id}", id=2).status == 204
    with pytest.raises(ValueError, match="is empty"):
        call("GET /{word}", word="")


@pytest.mark.parametrize(
    ("handlers", "code"),
    [
        ('on a() [get "/a"] { 1 }', "E400"),
        ('on a() [HEAD "/a"] { 1 }', "E400"),
        ('on a() [GET "a"] { 1 }', "E400"),
        ('on a(x: Int) [GET "/a/:x"] { x }', "E400"),
        ('on a() [GET "/a//b"] { 1 }', "E400"),
        ('on a() [GET "/a?b=1"] { 1 }', "E400"),
        ('on a() [GET "/__soma/a"] { 1 }', "E400"),
        ('on a(x: Int) [GET "/{x"] { x }', "E400"),
        ('on a(x: Int) [GET "/{x}/{x}"] { x }', "E400"),
        ('on a() [GET "/a", POST "/a"] { 1 }', "E400"),
        ('on a() [GET "/a", status(404)] { 1 }', "E400"),
        ('on a() [POST] { 1 } on b() [GET "/b"] { 1 }', "E400"),
        ('interior { cell B { on a() [GET "/a"] { 1 } } }', "E400"),
        ('on a(x: Int) [GET "/{x}"] { x } on b(y: Int) [GET "/{y}"] { y }', "E401"),
        ('on a(x: Int) [GET "/{x}/b"] { x } on b(x: Int) [GET "/a/{x}"] { x }', "E401"),
        ('on a(x: Int) [GET "/{y}"] { x }', "E402"),
        ('on a(x: Map) [POST "/{x}"] { x }', "E402"),
        ('on a(x: Map) [GET "/a"] { x }', "E402"),
        ('on a() [GET "/a"] { b() } on b() { next_id() }', "E403"),
        ('on a() [GET "/a"] { later b() } on b() { 1 }', "E403"),
        ("on a(e: Map) [error_handler] { next_id() }", "E404"),
        ("on a(e: Map) [error_handler] { e } on b(e: Map) [error_handler] { e }", "E404"),
        ('on a(x: Int) [GET "/{x}"] { x } on b() [GET "/"] { 1 } on c() [GET "/c"] { 1 }', None),
    ],
)
def test_check_rejects_invalid_routes(handlers, code):
    program = load_text(f"cell A {{ {handlers} }}").program
    codes = [found.code for found in check(program, Manifest()) if found.code.startswith("E4")]
    assert codes == ([code] if code else [])


def test_a_python_handler_can_have_a_route():
    text = 'cell A { on a(x: Int) [GET "/a/{x}", python("m:f"), pure] }'
    assert load_text(text).program.cells[0].sections[0].routes[0].path == "/a/{x}"


def test_long_route_annotations_get_their_own_line():
    head = "on comment(slug: String, comment: String, req: Request) -> Map"
    notes = '[POST "/api/articles/{slug}/comments", status(201), user]'
    short = '    on a() [GET "/a", user] { 1 }\n'
    wanted = f"cell A {{\n{short}    {head}\n        {notes}\n    {{\n        {{}}\n    }}\n}}\n"
    given = f'cell A {{\non a() [GET   "/a" user] {{1}}\n{head} {notes} {{ {{}} }} }}'
    assert format_text(given).text == wanted
    assert format_text(wanted).text == wanted
