"""Bodies, forms, cookies and CORS as browsers and other clients send them."""

import json
from urllib.parse import unquote

import pytest
from hypothesis import given
from hypothesis import strategies as st

from somart.core.http.messages.body_parsing import decode_percent
from somart.core.http.messages.message import RequestRejected
from somart.core.http.routes.response_builder import reply
from somart.core.std import response
from tests.runtime.auth.served_programs import Served

PROGRAM = """
cell type Member { name: String, age: Int?, news: Bool, tags: List<String> }
cell A {
    on take(text: String) { [text] }
    on save(data: Map) { [data] }
    on names(all: List<String>) { [len(all)] }
    on prices(all: List<Decimal>) { [len(all)] }
    on one(x: Any) { [x] }
    on enrol(member: Member) { [member] }
    on form(name: String, age: Int?, size: Int = 3, news: Bool, note: String?) {
        [name, age, size, news, note]
    }
    on tick(news: Bool) { [news] }
    on upload(name: String, photo: Bytes?) { [photo] }
    on number(n: Int, x: Float = 0.0) { [n, x] }
    on cookie(req: Request) { [req.cookies.name] }
    on created() { response(201, "", "Location", "/a", "Set-Cookie", "a=1") }
}
"""
FORM, JSON = "application/x-www-form-urlencoded", "application/json"
MULTIPART = "multipart/form-data; boundary=B"
MEMBER = {"name": "Ann", "age": None, "news": False, "tags": []}


@pytest.fixture(scope="module")
def served():
    return Served(PROGRAM, cors=("https://app.example", "*"))


def post(served, target, kind, body):
    return served.ask("POST", target, body, {"Content-Type": kind})


def multipart(*parts):
    head = b"--B\r\nContent-Disposition: form-data; "
    return b"".join(head + b"%b\r\n\r\n%b\r\n" % part for part in parts) + b"--B--\r\n"


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        ("text/csv", "id,link\r\n1,https://example.org/?page=2\r\n"),
        ("application/xml", '<a href="x"/>'),
        ("application/x-ndjson", '{"text": "a"}\n{"text": "b"}\n'),
        ("application/x-ndjson", '{"text": "a"}\n'),
        ("text/plain", '{"id": 1}'),
        ("text/plain", "[1, 2]"),
        ("text/plain", "a=b"),
    ],
)
def test_a_string_parameter_gets_a_text_body_unchanged(served, kind, body):
    assert post(served, "/take", kind, body).json == [body]


@pytest.mark.parametrize(
    ("target", "kind", "body", "argument"),
    [
        ("/take", "text/plain;charset=UTF-8", '{"text": "from fetch"}', "from fetch"),
        ("/take", FORM, '{"text": "from curl"}', "from curl"),
        ("/take", "text/csv", "a;b".encode("utf-16"), "a;b"),
        ("/save", JSON, '{"data": {"id": 1}, "v": 2}', {"data": {"id": 1}, "v": 2}),
        ("/save", JSON, '{"data": 5}', {"data": 5}),
        ("/save", JSON, '{"data": {"id": 1}}', {"id": 1}),  # as typed clients send it
        ("/save", JSON, '{"data": {"data": {}}}', {"data": {}}),
        ("/one", JSON, '{"x": 5}', 5),
        ("/enrol", JSON, json.dumps({"member": MEMBER}), MEMBER),
        ("/enrol", FORM, "name=Ann&age=", MEMBER),
        ("/enrol", FORM, "name=Ann&news=on&tags=a", {**MEMBER, "news": True, "tags": ["a"]}),
        ("/names", JSON, json.dumps(["a"] * 500_000), 500_000),
        ("/tick", FORM, "", False),
        ("/upload/a", MULTIPART, multipart((b'name="photo"; filename=""', b"")), None),
    ],
    ids=lambda value: str(value)[:24],
)
def test_the_signature_and_content_type_decide(served, target, kind, body, argument):
    assert post(served, target, kind, body).json == [argument]


def test_openapi_documents_the_unambiguous_form_of_a_map_body(served):
    operation = served.ask("GET", "/openapi.json").json["paths"]["/save"]["post"]
    assert operation["requestBody"]["content"][JSON]["schema"]["required"] == ["data"]


def test_blank_and_unticked_controls(served):
    assert post(served, "/form", FORM, "name=&age=&size=&note=").json == ["", None, 3, False, ""]
    assert served.ask("GET", "/form?name=a&age=&news=on").json == ["a", None, 3, True, None]
    assert post(served, "/number", FORM, "n=5.0").json == [5, 0.0]


@pytest.mark.parametrize(
    ("target", "kind", "body", "status", "cause"),
    [
        ("/number", FORM, "n=", 422, "n: expected Int"),
        ("/number", FORM, "n=5.5", 422, "n: expected Int"),
        ("/number", FORM, "n=1&x=1e999", 422, "x: expected Float"),
        ("/form", JSON, '{"name": "a"}', 422, "news: expected Bool"),
        ("/save", "text/csv", "a,b=c", 422, "data: expected Map"),
        ("/take", MULTIPART, multipart((b'name="text"', b"Zo\xeb")), 400, "'text' is not valid"),
        ("/take", FORM, b"\xff\xfe", 400, "UTF-8"),
        ("/take", "text/plain; charset=punycode", "a", 400, "punycode"),
        ("/number", JSON, '{"n": ' + "9" * 4001 + "}", 400, "digits"),
        ("/take", FORM, "a=&" * 10_001, 413, "10000 fields"),
        ("/prices", JSON, "[" + "1.5," * 200_000 + "1]", 413, "too many values"),
        ("/take", FORM, "text=" + "%" * 33, 400, "%25"),
        ("/take", MULTIPART, multipart(*[(b'name="a"', b"")] * 2001), 413, "2000 fields"),
        ("/take", MULTIPART, multipart(*[(b"a=b;" * 900, b"")] * 80), 413, "headers"),
    ],
    ids=lambda value: str(value)[:24],
)
def test_bad_or_costly_input_is_rejected_with_its_cause(served, target, kind, body, status, cause):
    answer = post(served, target, kind, body)
    assert (answer.status, cause in answer.json["error"]) == (status, True), answer.body


def test_an_error_names_a_bounded_number_of_unknown_fields(served):
    body = json.dumps({"n": 1} | {f"field{n}" * 50: 0 for n in range(1000)})
    answer = post(served, "/number", JSON, body)
    assert (len(answer.json["fields"]), len(answer.body) < 10_000) == (20, True)


@pytest.mark.slow
@given(st.lists(st.sampled_from([*"%=a4 _é\r\n\t", "%41", "%3D", "%c3%a9", "%0A"]), max_size=12))
def test_percent_decoding_agrees_with_the_standard_library(pieces):
    text = "".join(pieces)
    try:
        expected = unquote(text, errors="strict")
    except UnicodeDecodeError:
        with pytest.raises(RequestRejected):
            decode_percent(text)
    else:
        assert decode_percent(text) == expected


def test_cookies_come_back_as_they_were_set(served):
    assert served.ask("GET", "/cookie", headers={"Cookie": "name=Zoë"}).json == ["Zoë"]
    cookies = [("Set-Cookie", f"{name}=1") for name in "abc"]
    assert list(reply(response(200, "", *sum(cookies, ()))).headers) == cookies


def test_only_a_named_origin_gets_credentials_and_any_allowed_one_sees_the_headers(served):
    named = served.ask("POST", "/created", headers={"Origin": "https://app.example"}).headers
    other = served.ask("POST", "/created", headers={"Origin": "https://other.example"}).headers
    assert named["access-control-allow-origin"] == "https://app.example"
    assert named["access-control-allow-credentials"] == "true"
    assert other["access-control-allow-origin"] == "*"
    assert "access-control-allow-credentials" not in other
    for headers in (named, other):
        assert (headers["access-control-expose-headers"], headers["vary"]) == ("Location", "Origin")
