"""Routing: selecting the handler and binding its arguments."""

import gzip
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart.core.http.messages.body_parsing import parse_json_body
from somart.core.http.messages.message import Request, RequestRejected, Response
from somart.core.http.routes.routing import HandlerRoute, Router, StaticFile, SystemPage
from somart.core.model.program_spec import HandlerInfo
from somart.core.validation.dispatcher import visible_handlers
from somart.core.validation.handler_signature import ValidationError
from somart.core.values.json_codec import InvalidJSON, parse_json


@dataclass(frozen=True)
class Info:
    name: str
    params: tuple[str, ...]
    types: tuple[str, ...] = ()
    defaults: Mapping[str, Any] = field(default_factory=dict)

    inner = False
    private = HandlerInfo.private

    @property
    def least(self) -> int:
        return len(self.params) - len(self.defaults)


@dataclass(frozen=True)
class HandlerCall:
    handler: str
    args: list
    cell: str = "Shop"


def routed(router, request):
    """Return a route, or the call with its arguments if it leads to a handler."""
    found = router.route(request)
    if isinstance(found, HandlerRoute):
        return HandlerCall(found.handler, found.bind(request), found.cell)
    return found


def router_of(cell, handlers, others=()):
    """Return a router for the handlers that the dispatcher publishes."""
    own = visible_handlers({info.name: info for info in handlers}, True)
    others = [(c, info) for c, info in others if visible_handlers({info.name: info}, c == cell)]
    return Router(cell, own, others=others)


PLAIN = router_of(
    "Shop",
    [Info("add", ("a", "b")), Info("one", ("v",)), Info("none", ()), Info("_hidden", ())],
)


def with_request(*params: str) -> Router:
    return Router("Shop", [Info("add", ("a", "b")), Info("request", params)])


def route(method: str, target: str, body: bytes = b"", router: Router = PLAIN) -> Any:
    return routed(router, Request(method, target, {}, body))


@pytest.mark.parametrize(
    ("method", "target", "body", "handler", "args"),
    [
        ("GET", "/add/1/2", b"", "add", [1, 2]),
        ("GET", "/add/1/2/", b"", "add", [1, 2]),
        ("GET", "/add/-1/+2", b"", "add", [-1, 2]),
        ("GET", "/add/1?b=2", b"", "add", [1, "2"]),
        ("GET", "/add?x=1&y=2", b"", "add", ["1", "2"]),
        ("GET", "/add?b=1&a=2", b"", "add", ["2", "1"]),
        ("GET", "/signal/add?b=1&a=2", b"", "add", ["2", "1"]),
        ("GET", "/add/1.5/true", b"", "add", ["1.5", "true"]),
        ("GET", "/one/9223372036854775807", b"", "one", [2**63 - 1]),
        ("GET", "/one/9223372036854775808", b"", "one", ["9223372036854775808"]),
        ("GET", "/one/a%20b%2Fc", b"", "one", ["a b/c"]),
        ("GET", "/one?v=a+b%2Bc", b"", "one", ["a b+c"]),
        ("GET", "/one?v", b"", "one", [""]),
        ("HEAD", "/none", b"", "none", []),
        ("PUT", "/one/1", b'{"v": 2}', "one", [1]),
        ("PUT", "/add/5", b'{"b": 2}', "add", [5, 2]),
        ("PATCH", "/add", b"b=2&a=1", "add", ["1", "2"]),
        ("POST", "/add", b'{"b": 2, "a": 1}', "add", [1, 2]),
        ("POST", "/add", b"b=2&a=x+y", "add", ["x y", "2"]),
        ("POST", "/add", b'{"a": 1}', "add", [1, None]),
        ("POST", "/add/5", b'{"b": 2}', "add", [5, 2]),
        ("POST", "/add/5", b'{"z": 2}', "add", [5, {"z": 2}]),
        ("POST", "/one", b'{"z": 1, "c": 2}', "one", [{"c": 2, "z": 1}]),
        ("POST", "/one", b'{"v": 1, "c": 2}', "one", [1]),
        ("POST", "/one", b"[1, 2]", "one", [[1, 2]]),
        ("POST", "/one", b"hello", "one", ["hello"]),
        ("POST", "/none", b'{"z": 1}', "none", []),
        ("GET", "/signal/add?x=1&y=2", b"", "add", ["1", "2"]),
        ("DELETE", "/signal/none", b"", "none", []),
        ("GET", "http://here/add/1/2", b"", "add", [1, 2]),
    ],
)
def test_calls(method: str, target: str, body: bytes, handler: str, args: list[Any]) -> None:
    call = route(method, target, body)
    assert call == HandlerCall(handler, args)
    assert [type(arg) for arg in call.args] == [type(arg) for arg in args]


NESTINGS = [(b"[", b"]"), (b"[1,", b"]"), (b'{"a":', b"}"), (b'{"}":', b"}"), (b"[1e3,", b"]")]


@pytest.mark.parametrize(("opening", "closing"), NESTINGS)
def test_a_body_has_the_json_nesting_limit(opening, closing) -> None:
    assert route("POST", "/one", opening * 127 + b"1" + closing * 127).handler == "one"
    for depth in (128, 600, 20_000):
        with pytest.raises(RequestRejected, match="not valid JSON: nested too deeply") as refused:
            route("POST", "/one", opening * depth + b"1" + closing * depth)
        assert refused.value.status == 400


WORDS = st.text(max_size=4).map(lambda word: json.dumps(word, ensure_ascii=len(word) == 2))
NUMBERS = st.from_regex(r"-?[0-9]{1,22}(\.[0-9]{1,22})?([eE][-+]?[0-9]{1,3})?", fullmatch=True)
TEXTS = st.recursive(
    WORDS | NUMBERS | st.sampled_from(["null", "true", "-0", "NaN", '"\\ud800"']),
    lambda inner: (
        st.lists(inner).map(lambda items: f"[{','.join(items)}]")
        | st.lists(st.tuples(WORDS, inner).map(":".join)).map(
            lambda items: f"{{{', '.join(items)}}}"
        )
    ),
    max_leaves=6,
)


@pytest.mark.slow
@settings(max_examples=300, deadline=None)
@given(TEXTS)
def test_a_body_is_parsed_like_from_json(written: str) -> None:
    def outcome(parse, *args) -> str:
        try:
            return repr(parse(*args))
        except InvalidJSON as error:
            return str(error)

    assert outcome(parse_json_body, written.encode()) == outcome(parse_json, written, True)


def test_json_body_keys_are_sorted() -> None:
    call = route("POST", "/one", b'{"z": {"b": 1, "a": [{"d": 1, "c": 2}]}, "a": 1}')
    assert str(call.args) == "[{'a': 1, 'z': {'a': [{'c': 2, 'd': 1}], 'b': 1}}]"


@pytest.mark.parametrize(
    ("target", "body", "message"),
    [
        ("/add/1", b"", "add() expected 2 arguments, got 1"),
        ("/one", b"", "one() expected 1 argument, got 0"),
        ("/none/1", b"", "none() expected 0 arguments, got 1"),
        ("/none", b"hello", "none() expected 0 arguments, got 1"),
        ("/one/1/2", b'{"v": 1}', "one() expected 1 argument, got 2"),
    ],
)
def test_invalid_calls_are_client_errors(target: str, body: bytes, message: str) -> None:
    with pytest.raises(ValidationError) as failed:
        route("POST", target, body)
    assert str(failed.value) == message


def test_an_unknown_signal_is_not_found() -> None:
    assert route("POST", "/signal/nobody").status == 404


@pytest.mark.parametrize(
    ("body", "content_type", "wanted"),
    [
        (b' \n{"v": 1}', "", 1),
        (b'\xef\xbb\xbf{"v": 1}', "application/json", 1),
        (b'"a=b & c"', "application/json", "a=b & c"),
        (b"12345678901234567890", "application/json; charset=utf-8", 12345678901234567890),
        (b"[1]", "application/vnd.api+json", [1]),
        (b"1+1=2", "text/plain", "1+1=2"),
        (b"{curly", "text/plain", "{curly"),
        (b"caf\xe9", "text/plain; charset=latin-1", "caf\xe9"),
        (b"caf\xe9", 'text/csv; header=present; Charset="ISO-8859-1"', "caf\xe9"),
        ("café".encode(), "text/plain; charset=utf-8", "café"),
        (b"v=a+b", "application/x-www-form-urlencoded", "a b"),
        (b'{"v": 1}', "application/x-www-form-urlencoded", 1),
    ],
)
def test_the_type_of_a_body_is_respected(body: bytes, content_type: str, wanted: Any) -> None:
    headers = {b"content-type": content_type.encode()} if content_type else {}
    found = routed(PLAIN, Request("POST", "/one", headers, body))
    assert found == HandlerCall("one", [wanted])


@pytest.mark.parametrize(
    ("body", "content_type", "status"),
    [
        (b'{"v": 1,}', "", 400),
        (b'\n{"v": 1', "application/json", 400),
        (b"v=1", "application/json", 400),
        (b"--x\r\nbroken", "multipart/form-data; boundary=x", 400),
        (b"--x--\r\n", "multipart/form-data", 400),
        (b"x", "text/plain; charset=klingon", 400),
        (b"78", "text/plain; charset=hex", 400),
    ],
)
def test_broken_bodies_are_rejected(body: bytes, content_type: str, status: int) -> None:
    with pytest.raises(RequestRejected) as refused:
        routed(PLAIN, Request("POST", "/one", {b"content-type": content_type.encode()}, body))
    assert refused.value.status == status
    assert not refused.value.closes


def test_a_compressed_body_is_not_text() -> None:
    headers = {b"content-type": b"application/json", b"content-encoding": b"gzip"}
    with pytest.raises(RequestRejected) as refused:
        routed(PLAIN, Request("POST", "/one", headers, gzip.compress(b'{"v": 1}')))
    assert refused.value.status == 415
    assert refused.value.headers == (("Accept-Encoding", "identity"),)
    plain = routed(PLAIN, Request("POST", "/one", headers, b'{"v": 1}'))  # not actually compressed
    assert plain == HandlerCall("one", [1])


def test_a_form_with_files() -> None:
    parts = (
        b'Content-Disposition: form-data; name="title"\r\n\r\ntea & "milk"=1',
        b'Content-Disposition: form-data; name="file"; filename="a b.txt"\r\n'
        b"Content-Type: text/plain\r\n\r\nhello\n",
        b'Content-Disposition: form-data; name="file"; filename="b.bin"\r\n\r\n\xff\x00',
    )
    body = b"".join(b"--x\r\n%b\r\n" % part for part in parts) + b"--x--\r\n"
    headers = {b"content-type": b"multipart/form-data; boundary=x"}
    router = Router("Shop", [Info("save", ("title", "file"), ("String", "List<Map>"))])
    call = routed(router, Request("POST", "/save", headers, body))
    title, files = call.args
    assert title == 'tea & "milk"=1'
    assert files[0] == {"name": "a b.txt", "type": "text/plain", "bytes": 6, "text": "hello\n"}
    assert files[1]["base64"] == "/wA="


TYPED = Router(
    "Bank",
    [
        Info("pay", ("to", "amount"), ("String", "Int")),
        Info("note", ("text", "tags"), ("String", "List<String>?")),
        Info("keep", ("data",), ("Map<String, Int>",)),
    ],
)


@pytest.mark.parametrize(
    ("method", "target", "body", "args"),
    [
        ("GET", "/pay/007/007", b"", ["007", 7]),
        ("GET", "/pay?amount=5&to=+49", b"", [" 49", 5]),
        ("POST", "/pay", b'{"amount": 5.0, "to": "7"}', ["7", 5]),
        ("POST", "/pay/ann", b"amount=5", ["ann", 5]),
        ("POST", "/note", b'{"text": "a"}', ["a", None]),
        ("GET", "/note/a", b"", ["a", None]),
        ("GET", "/note?text=a&tags=x&tags=y", b"", ["a", ["x", "y"]]),
        ("POST", "/keep", b'{"a": 1}', [{"a": 1}]),
    ],
)
def test_arguments_have_the_declared_types(
    method: str, target: str, body: bytes, args: list[Any]
) -> None:
    call = route(method, target, body, TYPED)
    assert call.args == args
    assert [type(arg) for arg in call.args] == [type(arg) for arg in args]


@pytest.mark.parametrize(
    ("target", "body", "message"),
    [
        ("/pay", b'{"to": "ann", "amount": "three"}', 'amount: expected Int, got "three"'),
        (
            "/pay",
            b'{"to": "ann", "amout": 5}',
            "amout: expected amount, got an unknown field; amount: expected Int, got nothing",
        ),
        ("/pay/ann/x", b"", 'amount: expected Int, got "x"'),
        ("/keep", b'{"a": 1, "b": "x"}', 'data.b: expected Int, got "x"'),
        ("/keep", b"hello", 'data: expected Map<String, Int>, got "hello"'),
    ],
)
def test_invalid_input_names_the_field(target: str, body: bytes, message: str) -> None:
    with pytest.raises(ValidationError) as failed:
        route("POST", target, body, TYPED)
    assert str(failed.value) == message


def test_startup_handlers_are_not_callable_by_clients() -> None:
    hooks = router_of("Shop", [Info("init", ()), Info("start", ()), Info("add", ("a", "b"))])
    assert route("POST", "/init", router=hooks).status == 404
    assert route("POST", "/start", router=hooks) == HandlerCall("start", [])
    with_argument = router_of("Shop", [Info("start", ("job",))])
    assert route("POST", "/start/7", router=with_argument) == HandlerCall("start", [7])


def test_private_handlers_cannot_be_reached() -> None:
    assert route("GET", "/_hidden").status == 404
    assert route("GET", "/%5fhidden").status == 404
    assert route("GET", "/signal/_hidden").status == 404
    assert route("GET", "/signal/%5Fhidden").status == 404


def test_not_found_names_the_public_handlers_in_one_string() -> None:
    found = route("GET", '/nope?"=1')
    assert found.status == 404
    assert found.body.startswith(
        b'{"error": "no handler for \'/nope?\\"=1\'", "available": ["add, one, none"], '
    )


def test_on_request_receives_unmatched_paths() -> None:
    three = with_request("method", "path", "body")
    assert route("GET", "/a%20b?x=1", router=three) == HandlerCall("request", ["GET", "/a%20b", ""])
    assert route("PUT", "/a", b"x=1", router=three) == HandlerCall(
        "request", ["PUT", "/a", {"x": "1"}]
    )
    assert route("GET", "/", router=three) == HandlerCall("request", ["GET", "/", ""])
    assert route("HEAD", "/", router=three) == HandlerCall("request", ["GET", "/", ""])
    assert route("GET", "/add/1/2", router=three) == HandlerCall("add", [1, 2])


def test_request_gets_the_query_iff_it_declares_it() -> None:
    four = with_request("method", "path", "body", "query")
    wanted = ["POST", "/a", [1], {"x": "2", "y": "a b"}]
    assert route("POST", "/a?x=1&y=a+b&x=2", b"[1]", router=four) == HandlerCall("request", wanted)
    assert route("GET", "/a", router=four) == HandlerCall("request", ["GET", "/a", "", {}])


TWO_CELLS = router_of(
    "Shop",
    [Info("add", ("a", "b")), Info("init", ()), Info("Stock", ("v",))],
    others=[
        ("Shop", Info("init", ())),  # the list includes the served cell
        ("Stock", Info("put", ("item", "level"), ("String", "Int"))),
        ("Store", Info("put", ("item", "level"), ("String", "Int"))),
        ("Store", Info("init", ())),
        ("Store", Info("_hidden", ())),
    ],
)


@pytest.mark.parametrize(
    ("method", "target", "body", "call"),
    [
        ("GET", "/Store/put/007/3", b"", HandlerCall("put", ["007", 3], "Store")),
        (
            "POST",
            "/Store/put",
            b'{"level": 3, "item": "pen"}',
            HandlerCall("put", ["pen", 3], "Store"),
        ),
        ("GET", "/Shop/add/1/2", b"", HandlerCall("add", [1, 2], "Shop")),
        (
            "GET",
            "/Store/init",
            b"",
            HandlerCall("init", [], "Store"),
        ),  # only the served cell's `init` is a hook
        ("GET", "/Stock/put", b"", HandlerCall("Stock", ["put"])),  # paths of the served cell win
    ],
)
def test_all_cells_are_routed_under_their_names(
    method: str, target: str, body: bytes, call: HandlerCall
) -> None:
    assert route(method, target, body, TWO_CELLS) == call


def test_unpublished_handlers_are_not_found() -> None:
    for target in ("/Store", "/Store/_hidden", "/Store/%5Fhidden", "/Store/add", "/Shop/init"):
        found = route("GET", target, router=TWO_CELLS)
        assert found.status == 404
        assert b'["add, Stock, Stock/put, Store/put, Store/init"]' in found.body


def test_arguments_of_other_cells_are_checked_as_well() -> None:
    with pytest.raises(ValidationError, match="level"):
        route("GET", "/Store/put/pen/many", router=TWO_CELLS)


def test_a_catch_all_handler_shadows_other_cells() -> None:
    catching = Router(
        "Shop", [Info("request", ("m", "p", "b"))], others=[("Store", Info("all", ()))]
    )
    assert route("GET", "/Store/all", router=catching) == HandlerCall(
        "request", ["GET", "/Store/all", ""]
    )


def test_pages_and_files_come_before_handlers() -> None:
    router = Router(
        "Shop", [Info("static", ()), Info("signal", ()), Info("request", ("m", "p", "b"))]
    )
    assert route("GET", "/static/a%20b.css?v=1", router=router) == StaticFile("a b.css")
    assert route("GET", "/__soma", router=router) == SystemPage("")
    assert route("GET", "/__soma/", router=router) == SystemPage("")
    assert route("GET", "/__soma/health", router=router) == SystemPage("health")
    assert route("GET", "/__soma/ready", router=router) == SystemPage("ready")
    assert route("GET", "/__soma/other").status == 404
    assert route("POST", "/__soma/", router=router).status == 405
    assert route("POST", "/static/a", router=router).status == 405
    other = HandlerCall("request", ["GET", "/__soma/other", ""])
    assert route("GET", "/__soma/other", router=router) == other
    assert route("GET", "/__somatic", router=router) == HandlerCall(
        "request", ["GET", "/__somatic", ""]
    )
    assert route("GET", "/static", router=router) == HandlerCall("static", [])


def test_options_runs_no_handler() -> None:
    found = route("OPTIONS", "/add/1/2")
    assert isinstance(found, Response)
    assert (found.status, found.body) == (204, b"")
    assert not [name for name, _ in found.headers if name.startswith("Access-Control")]


@pytest.mark.parametrize("target", ["/one/%ff", "/one?v=%ff", "/static/%ff", "/a#b", "one"])
def test_unreadable_urls_are_rejected(target: str) -> None:
    with pytest.raises(RequestRejected) as refused:
        route("GET", target)
    assert refused.value.status == 400


def test_a_body_that_is_not_utf_8_is_rejected() -> None:
    for body in (b"\xff", b'{"a": "\xff"}', b"a=\xff"):
        with pytest.raises(RequestRejected) as refused:
            route("POST", "/one", body)
        assert refused.value.status == 400
