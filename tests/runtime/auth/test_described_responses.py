"""Errors, events and requests are as the OpenAPI document describes them."""

import json
from functools import cache

import pytest
from jsonschema import Draft202012Validator
from openapi_spec_validator import validate

from tests.runtime.auth.served_programs import Served

PROGRAM = """
cell type Reason { variants { Late = "late", Full = "full" } }
cell type Problem [camel_case] { error_code: Int }
cell type Line [camel_case] { unit_count: Int = 1 }
cell type Order { lines: List<Line> }
cell type OrderInput { note: String = "" }
cell type Trace { trace_id: Int }
cell type Unrelated { n: Int }
cell Guards {
    on deny(n: Int) { require n != 0 else 402 "pay" }
    on problem(status: Int) { response(status, { problem: status }) }
    on identify(token: String) -> Caller? [authenticate] { fail(423, { locked: true }) }
}
cell Shop {
    memory { stock: Map<Int, Int> [persistent] }
    policy "all read" [read] for n in stock { true }
    policy "nobody writes 7" [write] for n in stock { n != 7 }
    rule "not negative" [enforced] for n in stock { n >= 0 }
    on refuse(n: Int) [GET "/refuse/{n}"] {
        Guards.deny(n)
        require n != 1 else 404 Problem { error_code: 1 }
        require n != 2 else 404 { missing: [n] }
        require n != 3 else 410 Late
        require n != 4 else 422 { odd: n }
        require n != 5 else 400 [n]
        let status = if n == 6 { 418 } else { 451 }
        response(status, { why: "because" })
    }
    on page() [GET "/page"] { fail(404, markup("<p>gone</p>")) }
    on computed(status: Int) [GET "/computed/{status}"] { Guards.problem(status) }
    on put(n: Int) [GET "/put/{n}", effects] { stock.set(1, n) }
    on limited() [GET "/limited", rate_limit(1, "1h", ip)] { 1 }
    on me() [GET "/me", user] { 1 }
    on login() [POST "/login"] { sign_in("ann", []) }
    on order(id: Int, order: Order) -> Order [POST "/orders/{id}"] {
        publish("order:{id}", order)
        publish("other:{id}", Unrelated { n: 1 })
        emit counted(id)
        order
    }
    on note(note: OrderInput) [POST "/notes", embed] { 1 }
    on traced(trace: Trace [header]) [POST "/traced"] { 1 }
    on live(id: Int) [GET "/live/{id}"] { sse("order:{id}", "counted") }
}
"""
ERROR_HANDLERS = [
    "",
    "{ code: error.kind }",
    "if error.status == 404 { return () } return { code: 1 }",
    'response(error.status, { title: "no" }, "Content-Type", "application/problem+json")',
    'if error.kind == "validation" { return response(406, { bad: 1 }) } return { code: 1 }',
]


@cache
def served(error_handler=""):
    shaping = f"cell Errors {{ on failed(error: Map) [error_handler] {{ {error_handler} }} }}"
    return Served(PROGRAM + (shaping if error_handler else ""))


def content_of(document, path, status):
    responses = document["paths"][path]["get"]["responses"]
    response = responses.get(str(status)) or responses["default"]
    if "$ref" in response:
        response = document["components"]["responses"][response["$ref"].rpartition("/")[2]]
    return response["content"]


@pytest.mark.slow
@pytest.mark.parametrize("error_handler", ERROR_HANDLERS)
def test_every_error_has_a_precise_schema(error_handler):
    ask = served(error_handler).ask
    document = ask("GET", "/openapi.json").json
    validate(document)
    ask("GET", "/limited")
    requests = [("/refuse/{n}", f"/refuse/{n}", {}) for n in (*range(8), "x")]
    requests += [("/computed/{status}", f"/computed/{n}", {}) for n in (400, 404)]
    requests += [("/put/{n}", f"/put/{n}", {}) for n in (7, -1)]
    requests += [("/limited", "/limited", {}), ("/me", "/me", {})]
    requests += [("/me", "/me", {"Authorization": "Bearer t"})]
    for path, target, headers in requests:
        answer = ask("GET", target, headers=headers)
        assert answer.status >= 400, target
        schemas = [body["schema"] for body in content_of(document, path, answer.status).values()]
        validator = Draft202012Validator({"anyOf": schemas, "components": document["components"]})
        assert validator.is_valid(answer.json), (target, answer)
        if not error_handler:
            assert not validator.is_valid({"error": 1}), target


@pytest.mark.slow
def test_events_inputs_pages_and_the_session_are_described():
    document = served().ask("GET", "/openapi.json").json
    schemas = document["components"]["schemas"]
    assert "text/html" in content_of(document, "/page", 404)
    events = schemas["LiveEvents"]["properties"]
    assert events["order:*"] == {"$ref": "#/components/schemas/Order"}
    assert events["counted"] == {"type": "integer"}
    assert "Unrelated" not in schemas

    assert "/SomaOrderInput" in str(document["paths"]["/orders/{id}"]["post"]["requestBody"])
    assert "/LineInput" in str(schemas["SomaOrderInput"])
    assert schemas["Line"]["properties"]["unitCount"]["default"] == 1
    assert "default" not in schemas["LineInput"]["properties"]["unitCount"]
    assert "default" not in schemas["OrderInput"]["properties"]["note"]

    cookie = served().ask("POST", "/login").headers["set-cookie"].partition("=")[0]
    assert document["components"]["securitySchemes"]["session"]["name"] == cookie
    assert {"session": []} in document["paths"]["/me"]["get"]["security"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "body", "field", "path"),
    [
        (
            "/orders/1",
            {"lines": [{"unitCount": "x"}]},
            "order.lines.0.unitCount",
            ["lines", 0, "unitCount"],
        ),
        ("/orders/1", {"order": {}}, "order.lines", ["order", "lines"]),
        ("/orders/1", [], "order", []),
        ("/orders/1", None, "order", []),
        ("/orders/x", {"lines": []}, "id", ["id"]),
        ("/notes", {"note": {"note": 1}}, "note.note", ["note", "note"]),
        ("/traced", None, "trace_id", ["trace-id"]),
    ],
)
def test_a_validation_error_has_the_path_that_was_sent(target, body, field, path):
    sent = "" if body is None else json.dumps(body)
    answer = served().ask("POST", target, sent, {"Content-Type": "application/json"})
    assert [(entry["field"], entry["path"]) for entry in answer.json["fields"]] == [(field, path)]


@pytest.mark.slow
def test_an_error_handler_gets_the_paths_beside_the_released_fields():
    ask = served("{ names: error.fields[0].keys, paths: error.paths }").ask
    names = ["field", "got", "wanted"]
    assert ask("POST", "/orders/1", "{}").json == {"names": names, "paths": [["lines"]]}


def test_a_decimal_is_a_number_only_in_requests():
    source = 'cell type P { d: Decimal }  cell A { on f(p: P) -> P [POST "/"] { p } }'
    schemas = Served(source).ask("GET", "/openapi.json").json["components"]["schemas"]
    types = [schemas[name]["properties"]["d"]["type"] for name in ("P", "PInput")]
    assert types == ["string", ["string", "number"]]
