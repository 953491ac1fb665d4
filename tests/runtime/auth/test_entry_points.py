"""Every way into a handler, against every kind of guard and every kind of caller."""

import hmac
import json
import random
from contextlib import nullcontext, suppress
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from somac.manifest import load_manifest
from somart.asgi.messages import request_of
from somart.core.bus.program_links import Links
from somart.core.context.call_context import SYSTEM
from somart.core.errors import SomaError
from somart.core.http.messages.message import Request, RequestRejected
from somart.core.http.servers.websocket import SocketAccess
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.handshake import Hello
from somart.core.std.web.connections import _listen
from somart.core.validation.handler_signature import ValidationError
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import attempt, respond

SECRET = "s" * 40
MANIFEST = """[auth.jwt]
secret = "env:SECRET"
[webhooks.hub]
scheme = "github"
secret = "env:SECRET"
"""
ROLES = {"user": [], "staff": ["staff"], "both": ["staff", "finance"]}
EVERYONE = {"anonymous", *ROLES, "signer", "peer"}

# The handler's name, its annotations, and the callers that may run it.
GUARDS = {
    "none": ("act", "", EVERYONE),
    "public": ("act", "public", EVERYONE),
    "user": ("act", "user", {*ROLES, "peer"}),
    "any role": ("act", "role(staff, finance)", {"staff", "both", "peer"}),
    "all roles": ("act", "role(staff), role(finance)", {"both", "peer"}),
    "mistaken": ("act", "staff", {"staff", "both", "peer"}),
    "signed": ("act", "signed(hub)", {"signer", "peer"}),
    "signed user": ("act", "signed(hub), user", {"peer"}),
    "private": ("_act", "", set()),
    "callback": ("job_failed", "", set()),
    "helper": ("helper", "", set()),
    "imported": ("imported", "", set()),
    "policy": ("act", "", {*ROLES}),
    "policy on roles": ("act", "", {"both"}),
    "policy and guard": ("act", "role(staff)", {"staff", "both"}),
    "public policy": ("act", "", EVERYONE - {*ROLES}),
    "bypassed policy": ("act", "bypass_policies", EVERYONE),
}
POLICIES = {
    "policy": 'for n in ran { caller.user == "ann" }',
    "policy on roles": 'for n in ran { contains(caller.roles, "finance") }',
    "policy and guard": "for n in ran { true }",
    "public policy": "[public] for n in ran { caller.user == () }",
    "bypassed policy": "for n in ran { false }",
}


def serve(folder, guard, way):
    name, notes, _ = GUARDS[guard]
    if name == "act" and way == "websocket":
        name = "ws"
    if name == "act" and way == "route":
        notes = f'POST "/act", {notes}'
    handler = f"on {name}(n: Int) [{notes}] {{ ran.append(n) }}"
    (folder / "lib").mkdir(exist_ok=True)
    (folder / "lib/b.cell").write_text(f"cell B {{ {handler if guard == 'imported' else ''} }}")
    (folder / "soma.toml").write_text(MANIFEST)
    text = f"""use lib::b
    cell A {{
        memory {{ ran: List<Any> }}
        {f'policy "p" {POLICIES[guard]}' if guard in POLICIES else ""}
        on runs() [{'GET "/runs"' if guard == "helper" else ""}] {{ ran.len }}
        on token(roles: List) {{ issue_token("ann", roles) }}
        on job() {{ later job() }}
        {"" if guard == "imported" else handler}
    }}"""
    path = str(folder / "app.cell")
    return Served(text, load_manifest(path)[0], {"SECRET": SECRET}, path=path), name


def request(served, caller, target, value):
    body, headers = json.dumps({"n": value}).encode(), {b"content-type": b"application/json"}
    if caller in ROLES:
        token = served.app.call("A", "token", [ROLES[caller]])
        headers[b"authorization"] = f"Bearer {token}".encode()
    if caller == "signer":
        signature = hmac.new(SECRET.encode(), body, "sha256").hexdigest()
        headers[b"x-hub-signature-256"] = f"sha256={signature}".encode()
    return Request("POST", target, headers, body)


def by_http(path, served, name, caller, value):
    cell = "B" if name == "imported" else "A"
    sent = request(served, caller, path.format(cell=cell, name=name, value=value), value)
    trio.run(respond, served.site, sent, False)


def by_fast_path(served, name, caller, value):
    async def send(sent):
        return attempt(served.site, sent) or await respond(served.site, sent, False)

    trio.run(send, request(served, caller, f"/{name}", value))


def by_asgi(served, name, caller, value):
    sent = request(served, caller, f"/{name}", value)
    scope = {"type": "http", "method": "POST", "path": sent.path, "headers": sent.headers.items()}
    trio.run(respond, served.site, request_of(scope, sent.body), False)


def by_websocket(served, name, caller, value):
    handshake = request(served, caller, "/", value)
    handshake.headers[b"upgrade"] = b"websocket"
    if served.site.has_socket:
        with suppress(RequestRejected):
            trio.run(SocketAccess(served.site, handshake).handle_message, str(value))


def by_bus(dialled, served, name, caller, value):
    links = Links(
        served.app,
        Hello("link", "app", "app-1"),
        config=ClusterConfig(),
        protection=SimpleNamespace(authenticates=caller == "peer"),
        rng=random.Random(0),
        log=print,
    )
    signal = SimpleNamespace(name=name, args=json.dumps([value]))
    with suppress(SomaError, ValidationError):
        cell = links.find(signal, dialled)
        served.app.call(cell, name, links.arguments(cell, signal))


def by_subscribe(served, name, caller, value):
    async def messages():
        yield json.dumps({"event": name, "data": value})

    trio.run(_listen, served.app, SimpleNamespace(stream=nullcontext(), messages=messages))


# How to call, and the callers that can identify themselves that way.
WAYS = {
    "name": (partial(by_http, "/{name}"), EVERYONE - {"peer"}),
    "qualified": (partial(by_http, "/{cell}/{name}"), EVERYONE - {"peer"}),
    "route": (partial(by_http, "/{name}"), EVERYONE - {"peer"}),
    "signal": (partial(by_http, "/signal/{name}?n={value}"), EVERYONE - {"peer", "signer"}),
    "fast path": (by_fast_path, EVERYONE - {"peer"}),
    "asgi": (by_asgi, EVERYONE - {"peer"}),
    "websocket": (by_websocket, EVERYONE - {"peer", "signer"}),
    "incoming link": (partial(by_bus, False), {"anonymous", "peer"}),
    "outgoing link": (partial(by_bus, True), {"anonymous", "peer"}),
    "subscribe": (by_subscribe, {"anonymous"}),
}


@pytest.mark.parametrize("guard", GUARDS)
@pytest.mark.parametrize("way", WAYS)
def test_a_handler_runs_only_for_authorized_callers_with_valid_arguments(tmp_path, way, guard):
    (served, name), (send, identified) = serve(tmp_path, guard, way), WAYS[way]

    def runs(caller, value):
        before = served.app.call("A", "runs", caller=SYSTEM)
        send(served, name, caller, value)
        return served.app.call("A", "runs", caller=SYSTEM) > before

    for caller in sorted(EVERYONE):
        is_allowed = (caller if caller in identified else "anonymous") in GUARDS[guard][2]
        assert runs(caller, 5) == is_allowed, caller
        assert not runs(caller, "five"), caller


@pytest.mark.parametrize("method", ["TRACE", "CONNECT"])
def test_unserved_methods_do_not_take_the_fast_path(method):
    served = Served("cell A { on act() { 1 } }")
    assert attempt(served.site, Request(method, "/act")) is None
    response = served.ask(method, "/act")
    assert (response.status, "GET" in response.headers["allow"]) == (405, True)
