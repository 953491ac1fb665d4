"""The prover takes the arguments of a call to be valid, so no way in may let an invalid one pass.

Each program stores a number from its argument in a slot without constraints. It has no rule, whose
check at commit would hide the argument.
"""

import json
import random
import re
from contextlib import nullcontext, suppress
from functools import partial
from types import SimpleNamespace
from typing import NamedTuple
from urllib.parse import quote

import pytest
import trio

from somac.manifest import Manifest
from somac.verify.prover import prove
from somart.asgi.messages import request_of
from somart.core.bus.program_links import Links
from somart.core.errors import SomaError
from somart.core.http.messages.message import Request, RequestRejected
from somart.core.http.servers.websocket import SocketAccess
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.handshake import Hello
from somart.core.std.web.connections import _listen
from somart.core.validation.handler_signature import ValidationError
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import attempt, respond
from tests.support.programs import build_package, imported_package, load_program

pytestmark = pytest.mark.slow

PROGRAM = """cell type Line { id: Int, qty: Int [ge(1)] }
cell type Order { lines: List<Line> }
cell A [public] {
    memory {
        seen: Map<String, Decimal>
        cart: Map<Int, Line>
    }
    on stored() -> Decimal? [GET "/stored"] { seen["x"] }
    on fill() [POST "/cart"] { cart.set(1, { id: 1, qty: 1 }) }
    on _base() -> Line { cart[1] ?? { id: 1, qty: 1 } }
    %s
}"""
RULE = 'rule "r" for x in seen { x >= 1 && x == decimal(x, 0) }'
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


class Shape(NamedTuple):
    """A parameter's type, and the `number` in its value `x`.

    `sent` and `computed` are that value as JSON and as code, with `N` for the number.
    """

    type: str
    number: str
    sent: str
    computed: str
    invalid: str = "0"

    def json(self, number):
        return self.sent.replace("N", number)


_LINE, _OTHER_LINE = '{"id": 1, "qty": N}', "{ ..._base(), qty: N }"
SHAPES = {
    "number": Shape("Int [ge(1)]", "x", "N", "N"),
    "places": Shape("Decimal [ge(1), places(0)]", "x", "N", "N", "1.5"),
    "length": Shape("String [min_length(2)]", "len(x) - 1", '"N"', '"{N}"'),
    "field": Shape("Line", "x.qty", _LINE, _OTHER_LINE),
    "optional": Shape("Line?", "x?.qty ?? 1", _LINE, _OTHER_LINE),
    "item": Shape("List<Line>", "first(x)?.qty ?? 1", f"[{_LINE}]", f"[{_OTHER_LINE}]"),
    "nested": Shape(
        "Order",
        "first(x.lines)?.qty ?? 1",
        f'{{"lines": [{_LINE}]}}',
        f"{{ lines: [1] |> map(_ => {_OTHER_LINE}) }}",
    ),
}
SCALARS = ("number", "places", "length")
VALID = "22"


def handler(shape, head="act(x: TYPE)", notes=""):
    signature = head.replace("TYPE", shape.type)
    return f'on {signature} {notes} {{ seen.set("x", decimal({shape.number})) }}'


def check(shape, send, stored):
    """Check that an invalid value is not stored, and that a valid one takes the same way."""
    send(shape.invalid)
    assert stored() is None
    send(VALID)
    assert stored() is not None


def check_served(shape, code, send):
    served = Served(PROGRAM % code)
    check(shape, partial(send, served), lambda: served.app.call("A", "stored"))


@pytest.mark.parametrize("name", SHAPES)
def test_a_proof_rests_on_the_constraint(name):
    code = handler(SHAPES[name], notes='[POST "/act"]')
    text = PROGRAM % f"{RULE}\n{code}"
    assert prove(load_program(text), Manifest())["r"].proved
    for constraint in (" [ge(1)]", ", places(0)", " [min_length(2)]"):
        text = text.replace(constraint, "")
    assert not prove(load_program(text), Manifest())["r"].proved


# --- Callers outside the program ------------------------------------------------------------------


def _request(path, value):
    headers = {b"content-type": b"application/json"}
    return Request("POST", path, headers, f'{{"x": {value}}}'.encode())


def by_http(path, served, value):
    trio.run(respond, served.site, _request(path, value), False)


def by_fast_path(served, value):
    async def send(request):
        return attempt(served.site, request) or await respond(served.site, request, False)

    trio.run(send, _request("/act", value))


def by_asgi(served, value):
    sent = _request("/act", value)
    scope = {"type": "http", "method": "POST", "path": sent.path, "headers": sent.headers.items()}
    trio.run(respond, served.site, request_of(scope, sent.body), False)


def by_bus(served, value):
    links = Links(
        served.app,
        Hello("link", "app", "app-1"),
        config=ClusterConfig(),
        protection=SimpleNamespace(authenticates=True),
        rng=random.Random(0),
        log=print,
    )
    signal = SimpleNamespace(name="act", args=f"[{value}]")
    with suppress(SomaError, ValidationError):
        served.app.call("A", "act", links.arguments("A", signal))


def by_subscribe(served, value):
    async def messages():
        yield f'{{"event": "act", "data": {value}}}'

    trio.run(_listen, served.app, SimpleNamespace(stream=nullcontext(), messages=messages))


ROUTE = '[POST "/act", embed]'
WITH_JSON = {
    "route": (ROUTE, partial(by_http, "/act")),
    "fast path": (ROUTE, by_fast_path),
    "asgi": (ROUTE, by_asgi),
    "name": ("", partial(by_http, "/act")),
    "qualified name": ("", partial(by_http, "/A/act")),
    "bus": ("[public]", by_bus),
    "subscribe": ("[public]", by_subscribe),
}


@pytest.mark.parametrize("name", SHAPES)
@pytest.mark.parametrize("way", WITH_JSON)
def test_json_is_validated(way, name):
    shape, (notes, send) = SHAPES[name], WITH_JSON[way]
    code = handler(shape, notes=notes)
    text = PROGRAM % code
    served = Served(text if notes else re.sub(r'\[(GET|POST) "/\w+"\]', "", text))
    check(shape, lambda x: send(served, shape.json(x)), lambda: served.app.call("A", "stored"))


def _ask(method, target, body="", **headers):
    def send(served, number):
        named = {key: value.replace("§", number) for key, value in headers.items()}
        served.ask(method, target.replace("§", quote(number)), body.replace("§", number), named)

    return send


def by_socket(served, number):
    handshake = Request("GET", "/", {b"upgrade": b"websocket"})
    with suppress(RequestRejected):
        trio.run(SocketAccess(served.site, handshake).handle_message, number)


WITH_STRINGS = {
    "path": ("", '[POST "/act/{x}"]', _ask("POST", "/act/§")),
    "query": ("query", ROUTE, _ask("POST", "/act?x=§")),
    "header": ("header", '[POST "/act"]', _ask("POST", "/act", x="§")),
    "cookie": ("cookie", '[POST "/act"]', _ask("POST", "/act", Cookie="x=§")),
    "form field": ("", ROUTE, _ask("POST", "/act", "x=§", **FORM)),
}


@pytest.mark.parametrize("name", SCALARS)
@pytest.mark.parametrize("way", WITH_STRINGS)
def test_a_string_of_a_request_is_validated(way, name):
    shape, (source, notes, send) = SHAPES[name], WITH_STRINGS[way]
    if source:
        shape = shape._replace(type=shape.type.replace("]", f", {source}]"))
        notes = '[POST "/act"]'
    check_served(shape, handler(shape, notes=notes), send)


@pytest.mark.parametrize("name", SCALARS)
def test_the_message_of_a_socket_is_validated(name):
    check_served(SHAPES[name], handler(SHAPES[name], "ws(x: TYPE)", "[public]"), by_socket)


@pytest.mark.parametrize(
    ("declared", "number"), [("Line", "x.qty"), ("Form<Line>", "x.value?.qty ?? fail(422, 1)")]
)
def test_the_fields_of_a_form_are_validated(declared, number):
    shape = Shape(declared, number, "", "")
    code = handler(shape, notes='[POST "/act"]')
    check_served(shape, code, _ask("POST", "/act", "id=1&qty=§", **FORM))


def test_the_credential_of_an_authenticating_handler_is_validated():
    code = """on identify(x: String [min_length(2)]) -> Caller? [authenticate, effects] {
            seen.set("x", decimal(len(x) - 1))
            return { user: "ann" }
        }
        on me(req: Request) [POST "/me", user] { req.user }"""
    check_served(SHAPES["length"], code, _ask("POST", "/me", Authorization="Bearer §"))


@pytest.mark.parametrize("name", SHAPES)
def test_soma_run_validates(name, soma_on):
    shape = SHAPES[name]
    text = PROGRAM % handler(shape, notes=ROUTE)

    def send(number):
        soma_on(text, "run", "act", shape.json(number).strip('"'))

    check(shape, send, lambda: soma_on(text, "run", "stored").out.strip("()\nnul") or None)


def test_the_python_api_validates(tmp_path):
    handlers = (handler(SHAPES[name], f"{name}(x: TYPE)", "[public]") for name in SHAPES)
    forget = 'on forget() [POST "/forget"] { seen.delete("x") }'
    (source := tmp_path / "validating.cell").write_text(PROGRAM % "\n".join((*handlers, forget)))
    dist = build_package(source, tmp_path / "dist", "--runtime", "shared")
    with imported_package(dist, "validating") as package, package.open_app(None) as app:

        def send(view, name, number):
            with suppress(package.SomaError, ValueError, TypeError):
                view.call("A", name, json.loads(SHAPES[name].json(number)))

        for view in (app, app.as_user("ann")):
            for name, shape in SHAPES.items():
                check(shape, partial(send, view, name), app.A.stored)
                app.A.forget()


# --- Arguments that the program computes ----------------------------------------------------------


def _computed(shape, source):
    number = source if "Decimal" in shape.type else f"(to_int({source}) ?? 0)"
    return shape.computed.replace("N", number)


@pytest.mark.parametrize("name", SHAPES)
@pytest.mark.parametrize("kind", ["button", "form"])
def test_the_arguments_of_a_page_are_validated(kind, name):
    shape = SHAPES[name]
    head, typed = "act(x: TYPE)", ""
    if kind == "form":
        head, typed = "act(x: TYPE, note: String)", "note=a"
    argument = _computed(shape, '(limits["x"] ?? 0)')
    code = f"""memory {{ limits: Map<String, Decimal> }}
        on prepare(n: Decimal) [POST "/limits/{{n}}"] {{ limits.set("x", n) }}
        {handler(shape, head, ROUTE)}
        page home() [GET "/"] {{ {kind} "Act" act({argument}) }}"""

    def send(served, number):
        served.ask("POST", f"/limits/{number}")
        served.ask("POST", "/-/act", typed, FORM)

    check_served(shape, code, send)


def test_what_a_user_enters_into_the_form_of_a_page_is_validated():
    shape = SHAPES["field"]
    code = f'{handler(shape, notes=ROUTE)}\npage home() [GET "/"] {{ form "Act" act({{ id: 1 }}) }}'
    check_served(shape, code, _ask("POST", "/-/act", "qty=§", **FORM))


INDIRECT = {
    "call": "on go(n: Decimal) ROUTE { act(VALUE) }",
    "signal": """}\ncell B [public] {
        on _base() -> Line { return { id: 1, qty: 1 } }
        on go(n: Decimal) ROUTE { emit act(VALUE) }""",
    "job": "on go(n: Decimal) ROUTE { later act(VALUE) [tries 1] }",
    "callback": """on go(n: Decimal) ROUTE { later work(n) [tries 1] }
        on work(n: Decimal) -> Any [outside] { return VALUE }""",
    "workflow step": """on go(n: Decimal) ROUTE { flow("{n}", n) }
        workflow flow(id: String, n: Decimal) { step acting: act(VALUE) [tries 1] }""",
    "workflow input": """on go(n: Decimal) ROUTE { flow("{n}", VALUE) }
        workflow flow(id: String, x: TYPE) { step acting: act(x) [tries 1] }""",
}


@pytest.mark.parametrize("name", SHAPES)
@pytest.mark.parametrize("way", INDIRECT)
def test_an_argument_from_the_program_is_validated_or_leaves_the_rule_unproved(way, name):
    shape = SHAPES[name]
    head = "work_done(n: Decimal, x: TYPE)" if way == "callback" else "act(x: TYPE)"
    start = INDIRECT[way].replace("ROUTE", '[POST "/go/{n}"]').replace("TYPE", shape.type)
    code = f"{handler(shape, head)}\n{start.replace('VALUE', _computed(shape, 'n'))}"
    served = Served(PROGRAM % code)

    def stored_after(number):
        served.ask("POST", f"/go/{number}")
        trio.run(JobDispatcher(served.app, lambda _line: None).run_due_jobs)
        return served.app.call("A", "stored")

    if stored_after(shape.invalid) is not None:
        assert not prove(load_program(PROGRAM % f"{RULE}\n{code}"), Manifest())["r"].proved
    assert stored_after(VALID) in (1, 22)
