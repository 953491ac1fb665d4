"""Hands requests to a site without a socket, through its task driver or its inline driver."""

from msgspec.structs import replace

from somart.core.executor.call_queue import Permit
from somart.core.http.access.exchange import Driver, Exchange
from somart.core.http.routes.streamed_body import StreamedResponse
from somart.core.http.servers.inline_calls import InlineCalls
from somart.core.http.servers.websocket import SocketAccess


def sent_by(request, local=False, sender=""):
    return replace(request, is_local=local, sender=sender or request.sender)


async def respond(site, request, local=False, sender="", permit=None):
    permit = permit or Permit(site.limits.queue_seconds)
    return await site.respond(Exchange(sent_by(request, local, sender), permit))


async def whole_body(response):
    """Return the body of a response, after reading all of it if it is a download."""
    if not isinstance(response, StreamedResponse):
        return response.body
    chunks = []
    while chunk := await response.next_chunk():
        chunks.append(chunk)
    return b"".join(chunks)


def attempt(site, request, local=False, sender="", failure=None):
    """Return the response of an inline call, or None if it needs a task."""
    inline = InlineCalls(site)
    exchange = Exchange(sent_by(request, local, sender), driver=Driver.INLINE)
    if (call := inline.admit(exchange)) is None or (ended := inline.start(call)) is None:
        return None
    return inline.finish(exchange, ended, failure)


def socket_of(site, handshake, sender="", local=False):
    return SocketAccess(site, sent_by(handshake, local, sender))


def stream_check(site, handler, exchange):
    """Return the check that a stream of a handler repeats for its events."""
    return site.streams.access_check(site.app.ready(site.cell, handler).info, exchange)
