"""Sends the same request to a site through each of its drivers, and records what comes of it."""

import io
import json
import re
from collections import Counter
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import trio
from msgspec.structs import replace

from somart.asgi.request_handler import AsgiExchange
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from somart.core.http.access.exchange import Exchange
from somart.core.http.access.idempotency import IdempotencyStore
from somart.core.http.messages.incoming_body import IncomingBody
from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions, served_cell
from somart.core.http.servers.connection import HttpConnection
from somart.core.http.servers.server import HttpServer
from somart.core.http.servers.socket_poller import make_poller, pipe_for
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from somart.postgres.peers.forwarder import Forwarder
from somart.postgres.peers.incoming import ForwardedRequest
from somart.postgres.peers.messages import Reply
from somart.postgres.peers.outgoing import Outgoing
from tests.runtime.http.serve_cells import Client, socket_pair


class DrivenSite:
    """A site with empty memory. Each `by_…` method returns the status and the body of a request."""

    def __init__(self, spec):
        engine, self._log = StandaloneEngine(None), io.StringIO()
        responses = IdempotencyStore(spec, engine)
        self.app = App(spec, engine)
        log = ServerLog(stream=self._log)
        self.site = Site(self.app, served_cell(spec), SiteOptions(), log, None, responses)
        self.site.open()
        self.server = HttpServer(self.site, self.site.limits)
        self.cookies = {}
        self.special_runs = 0
        """The requests that have run inline, or on the receiving end of a link."""

    @asynccontextmanager
    async def running(self):
        self._poller = make_poller(self.site.limits.turn_reads)
        async with trio.open_nursery() as self._nursery:
            self._nursery.start_soon(self.server.commit_waiter.run)
            if self._poller is not None:
                self._nursery.start_soon(self._poller.run)
            yield
            self._nursery.cancel_scope.cancel()
        if self._poller is not None:
            self._poller.close()

    def log(self):
        """Return the log without times."""
        return re.sub(r"(?m)^\S+Z | \d+ms", "", self._log.getvalue()).splitlines()

    def rows(self):
        return self.app.call("Desk", "rows")

    async def change(self, kind, user):
        if kind in ("grant", "deny"):
            await self.app.invoke("Desk", "grant", [user, ["staff"] if kind == "grant" else []])
            return
        target = f"/login/{user}" if kind == "login" else "/logout"
        response = await self.site.respond(Exchange(Request("POST", target, self.headers(user))))
        assert response.status == 200, response.body
        if kind == "login":  # after a logout, the client goes on sending its revoked cookie
            self.cookies[user] = dict(response.headers)["Set-Cookie"].partition(";")[0].encode()

    def headers(self, user):
        cookie = {b"cookie": self.cookies[user]} if user in self.cookies else {}
        return {b"host": b"desk.example", **cookie}

    def request(self, call):
        headers = self.headers(call.user)
        if call.is_cross_site:
            headers[b"origin"] = b"https://other.example"
        if call.is_form:
            headers[b"content-type"] = b"application/x-www-form-urlencoded"
            body = f"n={call.n}&_key={call.key}" if call.key else f"n={call.n}"
        else:
            headers[b"content-type"] = b"application/json"
            body = json.dumps({"n": call.n})
            if call.key:
                headers[b"idempotency-key"] = call.key.encode()
        return Request("POST", f"/{call.action}", headers, body.encode(), sender=call.address)

    async def _logged(self, exchange):
        response = await self.site.respond(exchange)
        self.server.log_request(exchange, response, 0.0)
        return response

    async def by_task(self, request):
        response = await self._logged(Exchange(request))
        return response.status, response.body

    async def by_upload(self, request):
        body = IncomingBody(len(request.body))
        body.add(request.body)
        body.is_complete = True
        response = await self._logged(Exchange(replace(request, body=b""), incoming=body))
        return response.status, response.body

    async def by_connection(self, request):
        """Use the node's own server, which runs a call inline if it can."""
        ours, theirs = socket_pair()
        pipe = pipe_for(theirs, self._poller)
        pipe.address, pipe.local = request.sender, False
        finish = self.server.inline.finish

        def counted(*args):
            self.special_runs += 1
            return finish(*args)

        async def serve():
            await HttpConnection(self.server, pipe).run()
            await pipe.close()

        self.server.inline.finish = counted
        self._nursery.start_soon(serve)
        lines = [
            b"POST %b HTTP/1.1" % request.target.encode(),
            b"content-length: %d" % len(request.body),
        ]
        lines += [b"%b: %b" % header for header in request.headers.items()]
        async with ours:
            await ours.send_all(b"\r\n".join([*lines, b"", request.body]))
            status, _, body = await Client(ours).answer()
        await trio.testing.wait_all_tasks_blocked()
        self.server.inline.finish = finish
        return status, body

    async def by_asgi(self, request):
        scope = {"type": "http", "method": "POST", "path": request.path}
        scope |= {"headers": [*request.headers.items()], "client": (request.sender, 4711)}
        received, sent = [{"type": "http.request", "body": request.body}], []

        async def receive():
            return received.pop() if received else await trio.sleep_forever()

        async def send(message):
            sent.append(message)

        # The access log is the ASGI server's own, so the portal writes it here.
        portal = SimpleNamespace(acall=lambda _respond, exchange: self._logged(exchange))
        await AsgiExchange(self.site, portal, scope, send).run(receive)
        return sent[0]["status"], sent[1]["body"]

    async def by_forwarding(self, request):
        """Let the site forward every call to itself, in the messages of a link."""

        async def serve(message):
            reply = await ForwardedRequest(self.site, message, link).serve()
            self.special_runs += isinstance(reply, Reply)
            outgoing._receive(reply)

        async def run(exchange, ready, run_here):
            if exchange.origin is not None:
                return await run_here()
            return await Forwarder._forward(sender, outgoing, exchange, ready) or await run_here()

        send = partial(self._nursery.start_soon, serve)
        link = SimpleNamespace(id=b"link", is_open=True, send=send)
        outgoing = Outgoing(link, SimpleNamespace(available=list))
        sender = SimpleNamespace(_site=self.site, _results=Counter())
        self.site.calls.forwarding = SimpleNamespace(run=run)
        try:
            return await self.by_task(request)
        finally:
            self.site.calls.forwarding = None
