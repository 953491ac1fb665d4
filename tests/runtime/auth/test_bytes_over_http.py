"""Bytes arrive in a body, a form or JSON, and are returned unchanged."""

import trio

from somart.core.http.messages.message import Request
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import respond

PICTURE = bytes(range(240, 256)) + b"\0{"
PROGRAM = """
cell Pictures {
    memory { kept: Map<String, Bytes> [persistent] }
    on put(id: String, picture: Bytes) { kept.set(id, picture) len(picture) }
    on maybe(picture: Bytes?) { picture == () }
    on get(id: String) -> Bytes { kept.get(id) }
    on page(id: String) { response(200, kept.get(id), "Content-Type", "image/png") }
    on plain(id: String) { response(201, kept.get(id)) }
    on whole(picture: Bytes, req: Request) { [len(picture), req.method] }
}
"""


def put(target: str, body: bytes, kind: str = "") -> bytes:
    """Send `body` to `target` and return what is stored for the picture `a`."""
    served = Served(PROGRAM)
    answer = served.ask("POST", target, body, {"Content-Type": kind} if kind else {})
    assert (answer.status, answer.json) == (200, {"result": len(PICTURE)}), answer.body
    found: bytes = served.app.call("Pictures", "get", ["a"])
    return found


def test_the_body_binds_to_the_unbound_parameter() -> None:
    form = "application/x-www-form-urlencoded"  # curl's default content type
    assert put("/put/a", PICTURE) == PICTURE
    assert put("/put?id=a", PICTURE, form) == PICTURE
    assert put("/put?which=a", PICTURE, "image/png") == PICTURE


def test_a_form_file_binds_to_bytes() -> None:
    head = '--x\r\nContent-Disposition: form-data; name="picture"; filename="a"\r\n\r\n'
    body = head.encode() + PICTURE + b"\r\n--x--\r\n"
    assert put("/put/a", body, "multipart/form-data; boundary=x") == PICTURE


def test_base64_in_json() -> None:
    body = b'{"id": "a", "picture": "8PHy8_T19vf4-fr7_P3-_wB7"}'
    assert put("/put", body, "application/json") == PICTURE


def test_non_base64_strings_are_rejected_in_json() -> None:
    answer = Served(PROGRAM).ask("POST", "/put", '{"id": "a", "picture": "a cat!"}')
    assert answer.status == 422
    assert answer.json["fields"][0]["wanted"] == "Bytes (in base64)"


def test_bytes_parameter_next_to_a_request_parameter() -> None:
    assert Served(PROGRAM).ask("POST", "/whole", PICTURE).json == [len(PICTURE), "POST"]


def test_an_optional_bytes_parameter_may_be_omitted() -> None:
    served = Served(PROGRAM)
    assert served.ask("POST", "/maybe").json == {"result": True}
    assert served.ask("POST", "/maybe", PICTURE).json == {"result": False}


def test_a_user_defined_bytes_type_takes_precedence() -> None:
    own = "cell type Bytes { count: Int } cell A { on f(b: Bytes) { b.count } }"
    assert Served(own).ask("POST", "/f", '{"count": 3}').json == {"result": 3}


def test_bytes_responses_are_sent_raw() -> None:
    served = Served(PROGRAM)
    served.app.call("Pictures", "put", ["a", PICTURE])

    def got(target: str, method: str = "GET", key: bytes = b"") -> tuple[int, str, bytes]:
        headers = {b"host": b"shop.example", **({b"idempotency-key": key} if key else {})}
        request = Request(method, target, headers, b"")
        found = trio.run(respond, served.site, request, False, "127.0.0.1")
        return found.status, found.content_type, found.body

    assert got("/get/a") == (200, "application/octet-stream", PICTURE)
    assert got("/page/a") == (200, "image/png", PICTURE)
    assert got("/plain/a") == (201, "application/octet-stream", PICTURE)
    first, again = (got("/page/a", "POST", b"k1") for _ in range(2))
    assert first == again == (200, "image/png", PICTURE)


def test_openapi_describes_bytes() -> None:
    paths = Served(PROGRAM).ask("GET", "/openapi.json").json["paths"]
    asked = paths["/maybe"]["post"]["requestBody"]["content"]
    binary = {"schema": {"type": "string", "format": "binary"}}
    assert asked["application/octet-stream"] == binary
    field = asked["application/json"]["schema"]["properties"]["picture"]
    assert field == {"type": ["string", "null"], "contentEncoding": "base64"}
    answered = paths["/get"]["get"]["responses"]["200"]["content"]
    assert answered == {"application/octet-stream": binary}
