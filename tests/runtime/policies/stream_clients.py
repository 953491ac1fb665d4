"""Clients of an app's event streams and WebSockets, without sockets."""

import re
from contextlib import asynccontextmanager

import trio

from somart.core.http.access.evidence import Evidence
from somart.core.http.access.exchange import Exchange
from somart.core.http.auth.credentials import credentials_of
from somart.core.http.messages.message import Request, TokenIdentity
from somart.core.http.servers.application import SiteOptions, served_cell
from somart.core.http.servers.sse import EventStream
from somart.core.http.servers.websocket import SocketAccess
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from tests.support.waiting import until

END = "the end"
"""The payload of the event that tells a client that all earlier ones have arrived."""


class StreamClient:
    """The pipe of an `EventStream`. It stops reading while `is_reading` is not set."""

    def __init__(self):
        self.text, self.is_reading = "", trio.Event()
        self.is_reading.set()

    def try_send(self, data):
        return 0

    async def send(self, data):
        await self.is_reading.wait()
        self.text += bytes(data).decode()

    async def receive(self, _size):
        await trio.sleep_forever()

    @property
    def last_id(self):
        return re.findall("^id: (.*)", self.text, re.MULTILINE)[-1]

    async def events(self):
        """Return the name and data of the events before the next `END`, and drop them."""
        await until(lambda: END in self.text)
        head, _, self.text = self.text.partition(END)
        events = re.findall("event: (.*)\ndata: (.*)", head)[:-1]
        return [event for event in events if event[0] != "connected"]


class Clients:
    """Opens streams of the served cell, which run in a nursery."""

    def __init__(self, app, nursery):
        options = SiteOptions(credentials=credentials_of(app.spec, None, environment={}))
        self.site = Site(app, served_cell(app.spec), options, ServerLog(requests=False))
        self._nursery = nursery
        self.site.open()

    async def stream(self, target, user, last_id=""):
        exchange = Exchange(Request("GET", target), evidence=_evidence_of(user))
        response = await self.site.respond(exchange)
        assert response.status == 200, response.body
        client = StreamClient()
        self._nursery.start_soon(EventStream(self.site, client, response, False, last_id).run, b"")
        await until(lambda: "event: connected" in client.text)
        return client

    async def socket(self, user, message):
        """Return the events of a WebSocket that has sent a message, as a list that grows."""
        await self.site.app.events.catch_up()
        access, events = SocketAccess(self.site, Request("GET", "/")), []
        access._exchange.evidence = _evidence_of(user)

        async def listen(task_status):
            with access.subscribed() as feed:
                await access.handle_message(message)
                task_status.started()
                while event := await access.next_event(feed):
                    events.append((event.name, event.payload))

        await self._nursery.start(listen)
        return events


@asynccontextmanager
async def clients_of(app):
    async with trio.open_nursery() as nursery:
        yield Clients(app, nursery)
        nursery.cancel_scope.cancel()


def _evidence_of(user):
    return Evidence(TokenIdentity(user, (), float("inf")))
