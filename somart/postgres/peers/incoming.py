"""Runs the calls that another node has forwarded, through the site like any request."""

import os
from copy import copy
from functools import wraps
from inspect import isawaitable

from msgspec import msgpack

from ...core.errors import UNAVAILABLE, SomaError
from ...core.executor.call_queue import Permit
from ...core.executor.transaction_loop import Body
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


class ForwardedRequest(Request):
    """A request that has come over a `link`."""

    is_forwarded = True

    def __init__(self, call: Call, link: Link) -> None:
        target = call.target.decode("utf-8", "surrogatepass")
        super().__init__(call.method, target, call.headers, call.body, http10=call.http10)
        self.secure, self.root, self.trace = call.secure, call.root, call.trace
        self.link = link
        self.is_abandoned = False
        self._message = call
        self._receipt = Receipt(link.id, call.slot, call.databases)

    async def serve(self, site: Site) -> Reply | Decline:
        """Run the call, in a task of its own."""
        call = self._message
        if site.unready_reason() is not None:
            return Decline(call.number)
        timeout = (call.deadline - site.app.engine.clock()) / 1000
        permit = Permit(timeout, lambda: self.is_abandoned or not self.link.is_open, True)
        RECEIPT.set(self._receipt)
        try:
            return self._reply(await site.respond(self, call.local, call.sender, permit))
        except Declined:
            return Decline(call.number)

    def with_receipt(self, site: Site, body: Body) -> Body:
        """See `Forwarding.with_receipt`."""

        @wraps(body)
        async def run(*args: Value) -> Response:
            transaction, self._receipt.content = CURRENT.get(), b""
            value = body(*args)
            value = await value if isawaitable(value) else value
            response = (
                value
                if type(value) is Response
                else reply(value, site.routing.success_status(self))
            )
            written = (table for table, pending in transaction.writes.items() if pending.data)
            has_rows = any(table.remote and not getattr(table, "ids", None) for table in written)
            is_portable = response.stream is None and len(response.body) <= MOST_BYTES
            if not is_portable or (transaction.events and not has_rows):  # these get no receipt
                transaction.abort()
                raise Declined
            if has_rows:
                signed = site.reply(self, transaction, copy(response), self._message.sender)
                nonce, content = os.urandom(NONCE_BYTES), msgpack.encode(self._reply(signed))
                sealed = self.link.receipt_cipher.encrypt(nonce, content, None)
                self._receipt.content = nonce + sealed
            return response

        return run

    def failed(self, error: Exception) -> None:
        """See `Forwarding.failed`. The other node has accepted the request's credentials."""
        self._receipt.content = b""
        is_cut_off = isinstance(error, SomaError) and error.kind == UNAVAILABLE and error.definite
        if is_cut_off or isinstance(error, RequestRejected):
            raise Declined

    def _reply(self, response: Response) -> Reply:
        return Reply(
            self._message.number,
            response.status,
            response.body,
            _unicode(response.content_type),
            tuple((name, _unicode(value)) for name, value in response.headers),
            response.error and _unicode(response.error),
            response.location,
            self.entity and _unicode(self.entity),
            self.call.rows_read if self.call else 0,
            self.call.round_trips if self.call else 0,
        )


def _unicode(text: str) -> str:
    """Replace lone surrogates, as the server does when it sends them."""
    return text.encode("utf-8", "replace").decode()
