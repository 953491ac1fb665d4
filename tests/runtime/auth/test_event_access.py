"""Restricted events reach only the listeners that may see them."""

from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from somart.core.http.access.evidence import Evidence
from somart.core.http.access.exchange import Exchange
from somart.core.http.messages.message import Request, TokenIdentity
from somart.core.http.servers.sse import EventStream
from somart.core.http.servers.websocket import SocketAccess
from somart.core.txn.event_hub import Event
from tests.runtime.auth.served_programs import Served

STREAMS = """
    on audit() [role(admin)] { _orders() }
    on _orders() { sse("ordered", "news") }
    on news() { sse("news") }
    on inbox(req: Request) [user] { let name = "inbox:" + req.user  sse(name) }
    on everything() { sse() }
    on topic(name: String) { sse(name) }
    on firehose() [role(admin)] { sse() }
"""
EVENTS = ["ordered", "news", "inbox:ann", "inbox:bob", "other"]


def evidence_of(user):
    return Evidence(user and TokenIdentity(user, (user,), float("inf")))


@pytest.mark.parametrize(
    ("target", "user", "expected"),
    [
        ("/audit", "admin", ["ordered", "news"]),
        ("/inbox", "ann", ["inbox:ann"]),
        ("/everything", None, ["news", "other"]),
        ("/everything", "ann", ["news", "other"]),
        ("/everything", "admin", ["ordered", "news", "other"]),
        ("/topic/ordered", None, []),
        ("/topic/inbox:bob", "ann", []),
        ("/topic/other", None, ["other"]),
        ("/firehose", "admin", EVENTS),
    ],
)
def test_event_streams_live_and_resumed(target, user, expected):
    served = Served(f"cell A {{ {STREAMS} on send(name: String) {{ publish(name, 1) }} }}")

    async def listen(last_id, names):
        lines = []

        async def send(data):
            lines.extend(bytes(data).decode().splitlines())

        pipe = SimpleNamespace(
            send=send, try_send=lambda _: 0, receive=trio.testing.MemoryReceiveStream().receive_some
        )
        response = await served.site.respond(
            Exchange(Request("GET", target), evidence=evidence_of(user))
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(EventStream(served.site, pipe, response, False, last_id).run, b"")
            await wait_all_tasks_blocked()
            for name in names:
                await served.app.invoke("A", "send", [name])
            await wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
        assert [line[7:] for line in lines if line.startswith("event: ")][1:] == expected
        return lines[0].removeprefix("id: ")

    trio.run(listen, trio.run(listen, "", EVENTS), [])


@pytest.mark.parametrize(
    ("handlers", "user", "expected"),
    [
        ("on ws(m: String) [events(news)] { m }", None, ["news"]),
        ("on ws(m: String) { m }", None, []),
        ("on ws(m: String) [events(news)] { sse(m) }", None, ["ordered", "news"]),
        ("on ws(m: String) { sse(m) }" + STREAMS, None, []),
        (
            'on ws(r: Request, m: String) [user] { sse("inbox:{r.user}") }' + STREAMS,
            "bob",
            ["inbox:bob"],
        ),
    ],
)
def test_websockets(handlers, user, expected):
    site = Served(f"cell A {{ {handlers} }}").site
    socket = SocketAccess(site, Request("GET", "/"))
    socket._exchange.evidence = evidence_of(user)
    trio.run(socket.handle_message, "ordered")
    assert [name for name in EVENTS if trio.run(socket.receives, Event(name, ()))] == expected
