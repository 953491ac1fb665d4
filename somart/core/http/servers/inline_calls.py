"""The driver for requests that need no task, because nothing before their commit waits.

Whenever it cannot go on, nothing has taken effect, and `ProgramSite.respond` takes the exchange.
"""

from collections.abc import Callable, Sequence
from functools import partial

from ...context import trace_context
from ...context.call_context import name_of_user
from ...errors import as_soma_error
from ..access.admission import REJECTIONS, passes_at_once
from ..access.evidence import Confirmation
from ..access.idempotency import has_key
from ..access.session_confirmation import CallSessions
from ..messages.message import Response
from ..routes.page_files import wanted_file
from ..routes.site_routing import NO_HANDLER
from .call_runner import CALL_HEADER, CAUSAL_TOKEN
lazy from ...executor.app import BoundHandler
lazy from ...executor.transaction_loop import Ended
lazy from ...txn.sessions import Session
lazy from ..access.exchange import Exchange
lazy from .application import ProgramSite

InlineCall = tuple["Exchange", "BoundHandler", Sequence["Session"]]
"""An admitted request, its handler, and the sessions that this may confirm or revoke."""


class InlineCalls:
    """Admits, starts and finishes the inline calls of one site."""

    def __init__(self, site: ProgramSite) -> None:
        self._site = site
        self._app = site.app
        self._has_revocations = site.app.sessions.table is not None

    def admit(self, exchange: Exchange) -> InlineCall | None:
        """Admit an exchange of `Driver.INLINE`. Return None if it must wait or is rejected."""
        site, request = self._site, exchange.request
        if site.log.verbose or not site.startup.opened.is_set():
            return None
        # The call would wait, so admitting these first would be in vain.
        headers = request.headers
        if request.method == "HEAD" or CALL_HEADER in headers or CAUSAL_TOKEN in headers:
            return None
        if has_key(request) or wanted_file(request):
            return None
        try:
            if not passes_at_once(exchange, site.admission.routing_steps):
                return None
            if (handler := exchange.handler) is NO_HANDLER or handler.info.rate_limits:
                return None
            ready = site.calls.bound(handler.cell, handler.info.name, request.method)
            if not self._app.may_start(ready):
                return None
            if not passes_at_once(exchange, site.admission.inline_steps):
                return None
        except REJECTIONS:
            return None
        sessions = self._sessions(exchange)
        return None if sessions is None else (exchange, ready, sessions)

    def _sessions(self, exchange: Exchange) -> Sequence[Session] | None:
        """Return the sessions of a call, or None if finding or revoking them may have to wait."""
        gate, evidence = self._site.gate, exchange.evidence
        may_sign_out = self._has_revocations and exchange.handler.info.changes
        if may_sign_out and gate.may_be_revoked(exchange.request):
            return gate.recall_revocable(exchange)
        if evidence.confirmation is Confirmation.ASSUMED and evidence.session is not None:
            return [evidence.session]
        return ()

    def prefetch(self, call: InlineCall, then: Callable[[], None]) -> bool:
        """Return whether `start` should wait for `then`. The sessions are fetched with the rows."""
        exchange, ready, sessions = call
        with CallSessions(exchange, sessions):
            return self._app.prefetch(ready, exchange.args or (), then, exchange.caller)

    def start(self, call: InlineCall) -> Ended | None:
        """Run a handler up to its commit. Return None if it has to wait after all."""
        exchange, ready, sessions = call
        site, args, caller = self._site, exchange.args or (), exchange.caller
        by = (caller and name_of_user(caller.user)) or site.gate.address(exchange.request)
        exchange.enter_trace(site.log.structured)
        try:
            if not sessions:
                return self._app.start(ready, args, by, caller)
            with CallSessions(exchange, sessions):
                return self._app.start(ready, args, by, caller)
        except REJECTIONS:
            return None
        finally:
            if exchange.trace is not None:  # the next callback in this context is another request's
                trace_context.CURRENT.set(None)

    def finish(self, exchange: Exchange, ended: Ended, failure: Exception | None) -> Response:
        """Return the response once the commit is durable, or has ended in `failure`."""
        site, transaction = self._site, ended[0]
        exchange.entity, exchange.call = transaction.entity, transaction.cause
        try:
            if failure is not None:
                self._app.call_metrics.count(transaction.cause, as_soma_error(failure))
                raise failure
            response = site.calls.reply(exchange, transaction, self._app.end(ended))
            response = site.calls.tied_to_client(exchange, response)
        except Exception as error:  # from the program or the runtime; sent to the client
            # Their handlers may wait, so the connection's task runs them.
            if site.errors.has_handler or site.errors.pages.may_replace(exchange):
                return Response(500, shaped=partial(site.failure, exchange, error))
            response, _ = site.errors.default_response(error, exchange)
        return site.finish(exchange, response)
