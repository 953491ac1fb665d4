"""Runs the calls that another node has forwarded, through the site like any request."""

import os
from copy import copy
from functools import wraps
from inspect import isawaitable

from msgspec import msgpack

from ...core.errors import UNAVAILABLE, SomaError
from ...core.executor.call_queue import Permit
from ...core.executor.transaction_loop import Body
from ...core.http.access.exchange import Exchange
from ...core.http.messages.message import Request, RequestRejected, Response
from ...core.http.routes.response_builder import reply
from ...core.operations.site import Site
from ...core.txn.transaction import CURRENT
from ...core.values import Value
from ..store.receipts import RECEIPT, Declined, Receipt
from .link import NONCE_BYTES, Link
from .messages import Call, Decline, Reply

MOST_BYTES = 256 * 1024
"""The largest body of a forwarded request or response. Other calls run where they arrive."""


class ForwardedRequest:
    """A request that has come over a `link`, and the `Origin` of its exchange."""

    def __init__(self, site: Site, call: Call, link: Link) -> None:
        self.link = link
        self.is_abandoned = False
        self._site = site
        self._message = call
        self._receipt = Receipt(link.id, call.slot, call.databases)
        request = Request(
            call.method,
            call.target.decode("utf-8", "surrogatepass"),
            call.headers,
            call.body,
            http10=call.http10,
            sender=call.sender,
            is_local=call.local,
            secure=call.secure,
            root=call.root,
        )
        self._exchange = Exchange(request, trace=call.trace)

    async def serve(self) -> Reply | Decline:
        """Run the call, in a task of its own."""
        site, call, exchange = self._site, self._message, self._exchange
        if site.startup.unready_reason() is not None:
            return Decline(call.number)
        timeout = (call.deadline - site.app.engine.clock()) / 1000
        exchange.permit = Permit(timeout, lambda: self.is_abandoned or not self.link.is_open, True)
        exchange.origin = self
        RECEIPT.set(self._receipt)
        try:
            return self._reply(await site.respond(exchange))
        except Declined:
            return Decline(call.number)
        finally:
            exchange.origin = None  # which would form a reference cycle

    def with_receipt(self, body: Body) -> Body:
        """See `Origin.with_receipt`."""

        @wraps(body)
        async def run(*args: Value) -> Response:
            transaction, self._receipt.content = CURRENT.get(), b""
            value = body(*args)
            value = await value if isawaitable(value) else value
            status = self._exchange.handler.status
            response = value if type(value) is Response else reply(value, status)
            written = (table for table, pending in transaction.writes.items() if pending.data)
            has_rows = any(table.remote and not getattr(table, "ids", None) for table in written)
            is_portable = response.stream is None and len(response.body) <= MOST_BYTES
            if not is_portable or (transaction.events and not has_rows):  # these get no receipt
                transaction.abort()
                raise Declined
            if has_rows:
                signed = self._site.calls.reply(self._exchange, transaction, copy(response))
                nonce, content = os.urandom(NONCE_BYTES), msgpack.encode(self._reply(signed))
                sealed = self.link.receipt_cipher.encrypt(nonce, content, None)
                self._receipt.content = nonce + sealed
            return response

        return run

    def failed(self, error: Exception) -> None:
        """See `Origin.failed`. The other node has accepted the request's credentials."""
        self._receipt.content = b""
        is_cut_off = isinstance(error, SomaError) and error.kind == UNAVAILABLE and error.definite
        if is_cut_off or isinstance(error, RequestRejected):
            raise Declined

    def _reply(self, response: Response) -> Reply:
        entity, call = self._exchange.entity, self._exchange.call
        return Reply(
            self._message.number,
            response.status,
            response.body,
            _unicode(response.content_type),
            tuple((name, _unicode(value)) for name, value in response.headers),
            response.error and _unicode(response.error),
            response.location,
            entity and _unicode(entity),
            call.rows_read if call else 0,
            call.round_trips if call else 0,
        )


def _unicode(text: str) -> str:
    """Replace lone surrogates, as the server does when it sends them."""
    return text.encode("utf-8", "replace").decode()
