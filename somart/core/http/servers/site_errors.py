"""The responses to failed requests, and their reports to the log and to error trackers."""

from collections.abc import Awaitable, Callable, Sequence

import trio

from ...base.log_escaping import printable
from ...context import trace_context
from ...errors import SomaError, as_soma_error, error_status
from ...executor import reentrant_calls
from ...executor.call_queue import ShedCall
from ...model.error_location import callers, locate
from ...txn.outcomes.call_metrics import is_rejection
from ...txn.outcomes.failure_reports import report_failure
from ...validation.blamed_fields import blamed_inputs
from ...validation.handler_signature import FieldError, ValidationError
from ...values import Value
from ..access.authenticator import Authenticator
from ..messages.message import RequestRejected, Response
from ..messages.site_log import SiteLog
from ..routes.disclosure import Disclosure
from ..routes.error_handler import error_details, shape_error
from ..routes.navigation import continue_page, is_navigation
from ..routes.response_builder import error_reply, rejection_reply, validation_reply
from .browser_errors import BrowserErrors
lazy from ...executor.app import App
lazy from ..access.exchange import Exchange
lazy from ..routes.site_routing import SiteRouting

Invoke = Callable[[str, str, Sequence[Value]], Awaitable[Value]]
"""Runs a handler, given its cell, its name and its arguments."""


class SiteErrors:
    """Turns errors into responses. Once the site has `opened`, an `[error_handler]` shapes them."""

    def __init__(
        self,
        app: App,
        routing: SiteRouting,
        gate: Authenticator,
        log: SiteLog,
        invoke: Invoke,
        opened: trio.Event,
        pages: BrowserErrors,
    ) -> None:
        self._spec = app.spec
        self._codecs = app.codecs
        self.pages = pages
        self._gate = gate
        self._log = log
        self._invoke = invoke
        self._opened = opened
        self.disclosure = Disclosure(app.spec)
        shaping = (key for key, info in routing.handlers.items() if info.error_handler)
        self._handler = next(shaping, None)
        self.has_handler = self._handler is not None

    async def respond(self, exchange: Exchange, error: Exception) -> Response:
        """Report an error, and return its response without the common headers."""
        response, shown = self.default_response(error, exchange)
        request = exchange.request
        if isinstance(error, RequestRejected) and self._is_cross_site_link(exchange, error):
            return continue_page(request, error.reason)
        if self.pages.may_replace(exchange):
            trace_context.CURRENT.set(exchange.trace)
            details = error_details(request, error, response, shown, self._blamed(error, exchange))
            if page := await self.pages.respond(exchange, error, response, details):
                return page
        is_for_program = self._opened.is_set() and not request.path.startswith("/__soma")
        if self.has_handler and is_for_program:
            trace_context.CURRENT.set(exchange.trace)
            response = await self.shape(exchange, error, response, shown)
        elif is_for_program and self.pages.may_replace(exchange):
            response = self.pages.for_unknown_address(exchange, response)
        return response

    async def shed(self, exchange: Exchange, error: SomaError) -> Response:
        """Return the response to a request that the node has no capacity for. No handler runs."""
        response = error_reply(error)
        if not self.pages.may_replace(exchange):
            return response
        return await self.pages.respond(exchange, error, response, {}) or response

    def _is_cross_site_link(self, exchange: Exchange, rejected: RequestRejected) -> bool:
        """Return whether a user's session was ignored because another site linked to `effects`."""
        info, request = exchange.handler.info, exchange.request
        is_link = info.effects and is_navigation(request)
        return is_link and rejected.reason == self._gate.csrf_reason(info, request)

    async def shape(
        self,
        exchange: Exchange,
        error: Exception,
        default: Response,
        shown: dict[str, Value],
    ) -> Response:
        """Return the error handler's response, or `default` if there is none or it fails."""
        if self._handler is None:
            return default
        cell, name = self._handler
        blamed = self._blamed(error, exchange)
        details = error_details(exchange.request, error, default, shown, blamed)
        try:
            return await shape_error(
                lambda value: self._invoke(cell, name, [value]), error, default, details
            )
        except Exception as failure:
            self._log.error(f"error handler '{name}' failed: {printable(str(failure))}")
            source_map = self._spec.source_map
            report_failure(as_soma_error(failure), source_map, f"error handler {cell}.{name}")
            return default

    def default_response(
        self, error: Exception, exchange: Exchange
    ) -> tuple[Response, dict[str, Value]]:
        """Return the response to an error, and the fields that replace its message there."""
        if isinstance(error, RequestRejected):
            self._log.denial(exchange.request.path, error.detail)
            return rejection_reply(error.status, error.reason, error.closes, error.headers), {}
        if isinstance(error, ValidationError):
            return validation_reply(error), {}
        if isinstance(error, reentrant_calls.CallDepthExceeded):
            return rejection_reply(508, "too many nested requests to this server"), {}
        failure = as_soma_error(error)
        shown = self.disclosure.error_fields(failure, exchange.request)
        self.report(failure, exchange, shown)
        fields = [field.as_value(with_details=True) for field in self._blamed(failure, exchange)]
        has_own_body = failure.value is not None and type(failure.value) is not str
        added = {**shown, "fields": fields} if fields and not has_own_body else shown
        response = error_reply(failure, added, self._spec.to_wire)
        if "request_id" in shown:  # also as a header, which survives an error handler
            response.headers += (("Soma-Request-Id", shown["request_id"]),)
        response.location = self.location(failure)
        return response, shown

    def _blamed(self, error: Exception, exchange: Exchange) -> list[FieldError]:
        """Return the inputs of a request that its rejection names."""
        if not (isinstance(error, SomaError) and error.blamed):
            return []
        return blamed_inputs(error.blamed, exchange.handler.info, self._codecs)

    def report(
        self, error: SomaError, exchange: Exchange, shown: dict[str, Value], subject: str = ""
    ) -> None:
        """Log what the `shown` fields withhold, and tell error trackers of a failure."""
        request_id, source_map = shown.get("request_id"), self._spec.source_map
        is_failure = error_status(error) >= 500 and not isinstance(error, ShedCall)
        if request_id is None and not is_failure:
            return
        # A path may hold a user's data, and would split one failure into many.
        request, handler = exchange.request, exchange.handler.name or None
        route = exchange.handler.info.route
        subject = subject or f"{request.method} {route.path if route else handler or 'page'}"
        if request_id is not None:
            at = locate(error, source_map)
            self._log.withheld(request_id, str(error), subject, at and f"{at.file}:{at.line}")
        if is_failure:
            report_failure(
                error,
                source_map,
                subject,
                exchange.span,
                route=subject,
                handler=handler,
                user=exchange.user,
                request_id=request_id,
                client_request_id=request.headers.get(b"x-request-id", b"").decode("latin-1")
                or None,
                trace_id=None if exchange.trace is None else exchange.trace.id,
            )

    def location(self, error: SomaError) -> str | None:
        """Return an error's location for the log. A failure has one more line for each caller."""
        location = locate(error, self._spec.source_map)
        if location is None:
            return None
        chain = () if is_rejection(error) else callers(error, self._spec.source_map)
        return "\n".join([str(location), *chain])
