"""What a browser gets in place of a JSON error: its form again, the login page, or a message."""

from collections.abc import Callable, Container, Sequence
from contextlib import suppress
from dataclasses import replace
from urllib.parse import quote

from ...context.call_context import name_of_user
from ...errors import Blame, SomaError, as_soma_error
from ...model.page_handlers import OPENING_OF
from ...model.program_spec import HandlerInfo
from ...txn.outcomes.customer_messages import customer_message, status_message
from ...txn.outcomes.form_outcomes import InvalidForm
from ...validation.blamed_fields import with_rejection
from ...validation.form_merge import as_resent
from ...validation.form_values import form_record
from ...validation.handler_signature import HandlerContract, ValidationError
from ...values import Value
from ...values.markup import is_markup
from ..messages.body_parsing import parse_query
from ..messages.browser_requests import has_form_type, is_from_browser, submitted_fields
from ..messages.message import READING, Caller, Request, RequestRejected, Response
from ..routes.rejection_pages import TOO_LARGE_HINT, Submission, Wording, error_page
from ..routes.response_builder import reply
from ..routes.routing import HandlerRoute, path_of
from ..routes.site_routing import NO_HANDLER, SiteRouting
lazy from ...executor.app import App
lazy from ...executor.call_queue import CallQueue
lazy from ..access.credential_check import CredentialCheck
lazy from ..access.exchange import Exchange
lazy from .call_runner import CallRunner
lazy from .uploads import Uploads

Report = Callable[[SomaError, "Exchange"], None]

ERROR = "error"
"""The parameter of a `rejected_to` handler that gets the fields of the rejection."""


class BrowserErrors:
    """Serves `[rejected_to(handler)]` and `[login_page]`. `report` logs a handler's failure."""

    def __init__(
        self,
        app: App,
        routing: SiteRouting,
        credentials: CredentialCheck,
        uploads: Uploads,
        calls: CallRunner,
        queue: CallQueue,
        report: Report,
    ) -> None:
        self._codecs = app.codecs
        self._routing = routing
        self._credentials = credentials
        self._uploads = uploads
        self._calls = calls
        self._queue = queue
        self._report = report
        self._redraws = {
            f"{cell.soma_name}.{route}": routing.handlers[cell.soma_name, name]
            for cell in app.spec.live
            for route, name in cell.soma_rejected_to.items()
        }
        self._login = next((x.soma_login_page for x in app.spec.live if x.soma_login_page), "")

    def may_replace(self, exchange: Exchange) -> bool:
        """Return whether an error of this request may become a page."""
        is_unknown = exchange.handler is NO_HANDLER and self._redraws
        has_pages = self._login or is_unknown or exchange.handler.name in self._redraws
        return bool(has_pages) and is_from_browser(exchange.request)

    async def respond(
        self, exchange: Exchange, error: Exception, default: Response, details: Value
    ) -> Response | None:
        """Return what replaces the `default` response, if anything does.

        `details` are the fields that an error handler would get.
        """
        request, handler = exchange.request, exchange.handler
        info, is_reading = handler.info, request.method in READING
        if handler is NO_HANDLER or (isinstance(error, SomaError) and is_markup(error.value)):
            return None
        if not is_reading and self._credentials.gate.csrf_reason(info, request):
            return None  # a page of ours must neither show nor send what another site has chosen
        redraw = self._redraws.get(handler.name)
        may_log_in = bool(self._login) and b"authorization" not in request.headers
        needs_login = may_log_in and _needs_login(info, error, default.status)
        if needs_login and is_reading:
            return self._login_redirect(request, default)
        if redraw is None and not needs_login:
            return None
        await self._uploads.read_texts(exchange)
        message = status_message(default.status)
        if isinstance(error, SomaError) and not needs_login:
            message = customer_message(error)
        page = None
        if redraw is not None and default.status < 500 and not needs_login:
            details = {**details, "message": message}
            page = await self._redrawn(redraw, exchange, error, details)
        if page is None:
            submission = Submission.of(submitted_fields(exchange.request), info, self._codecs)
            login = request.root + self._login if needs_login else ""
            wording = Wording.of(request, self._codecs)
            hint = TOO_LARGE_HINT if default.status == 413 else ""
            page = error_page(message, submission, wording, request, login, hint)
        return _with_page(default, page)

    def for_unread_body(self, head: Request, default: Response) -> Response:
        """Return a page in place of the 413 for a form that has not reached its route."""
        has_pages = self._login or self._redraws
        is_shown = b"text/html" in head.headers.get(b"accept", b"") and has_form_type(head)
        if default.status != 413 or not (has_pages and is_shown):
            return default
        wording = Wording.of(head, self._codecs)
        message, nothing = status_message(default.status), Submission([], True)
        return _with_page(default, error_page(message, nothing, wording, head, hint=TOO_LARGE_HINT))

    def for_unknown_address(self, exchange: Exchange, default: Response) -> Response:
        """Return a page in place of the 404 for an address that no route has."""
        if default.status != 404 or exchange.handler is not NO_HANDLER:
            return default
        wording = Wording.of(exchange.request, self._codecs)
        page = error_page("There is no such page.", Submission([], True), wording, exchange.request)
        return _with_page(default, page)

    def _login_redirect(self, request: Request, default: Response) -> Response:
        # A browser reads `//host` and `/\host` as the address of another site.
        path = "/" + path_of(request).replace("\\", "%5C").lstrip("/")
        back = f"{request.root}{path}?{request.query}".removesuffix("?")
        location = f"{request.root}{self._login}?back={quote(back, errors='replace')}"
        headers = (("Location", location), ("Cache-Control", "no-store"))
        return Response(303, b"", "", headers, error=default.error)

    async def _redrawn(
        self, redraw: HandlerInfo, exchange: Exchange, error: Exception, details: Value
    ) -> Response | None:
        """Return the page of a `rejected_to` handler, or None if it has none for this caller."""
        if isinstance(error, RequestRejected) and error.closes:  # the body may be incomplete
            return None
        gate, info, route = self._credentials.gate, exchange.handler.info, exchange.route
        assert isinstance(route, HandlerRoute)
        opening = self._routing.handlers.get((route.cell, OPENING_OF + info.name))
        if opening is not None and details["status"] == 429:
            return None  # its checks would tell whether a guess is right
        needed = {*redraw.params, *(opening.params if opening else ())}
        try:
            # No `[authenticate]` handler runs here: after a 429, that would test a password.
            await gate.verify_token(info, exchange)
            await self._credentials.confirm_session(exchange)
            caller, request = gate.admit(info, exchange), exchange.request
            if redraw.route is not None:
                gate.admit(redraw, exchange)
            values = {ERROR: details, **self._arguments(route, info, needed, request)}
            for name in {*info.requests, *redraw.requests}:
                values[name] = gate.value(caller, request, path_of(request))
            args = self._with_errors(redraw, values, request, error, details["message"])
            self._queue.release(exchange.permit)  # else rejections could fill the queue
            if opening is not None and not await self._passes(route.cell, opening, values, caller):
                return None
            by = name_of_user(caller.user)
            page = reply(await self._calls.invoke_queued(route.cell, redraw.name, args, by, caller))
        except RequestRejected, ValidationError:
            return None
        except Exception as failure:  # from the program or the store
            self._report(as_soma_error(failure), exchange)
            return None
        return page if page.status < 300 and page.content_type.startswith("text/html") else None

    async def _passes(
        self, cell: str, opening: HandlerInfo, values: dict[str, Value], caller: Caller
    ) -> bool:
        """Return whether a caller passes the checks of a route that need none of its input."""
        args = [values[name] for name in opening.params]
        try:
            await self._calls.invoke_queued(
                cell, opening.name, args, name_of_user(caller.user), caller
            )
        except SomaError:
            return False
        return True

    def _arguments(
        self, route: HandlerRoute, info: HandlerInfo, names: Container[str], request: Request
    ) -> dict[str, Value]:
        """Return the route's arguments by name. If its body is invalid, the URL may suffice."""
        given, table = info.given, self._routing.table
        with suppress(ValidationError):
            return dict(zip(given.params, route.bind(request), strict=True))
        match = None if table is None else table.find(request.method, path_of(request))
        assert match is not None
        typed = zip(given.params, given.types, strict=False)
        types = {name: declared for name, declared in typed if name in names}
        needed = replace(given, params=tuple(types), types=tuple(types.values()))
        contract, query = HandlerContract(needed, self._codecs), parse_query(request.query)
        args = contract.route_arguments(match.variables, query, None, "")
        return dict(zip(types, args, strict=True))

    def _with_errors(
        self,
        redraw: HandlerInfo,
        values: dict[str, Value],
        request: Request,
        error: Exception,
        message: str,
    ) -> list[Value]:
        """Return the arguments of a `rejected_to` handler, with the rejection in its form."""
        blamed: Sequence[Blame] = error.blamed if isinstance(error, SomaError) else ()
        for name, kind in zip(redraw.params, map(self._codecs.of, redraw.types), strict=False):
            if form_record(kind) is None:
                continue
            values[name] = form = _latest_form(values[name], error)
            if not (isinstance(error, InvalidForm) and form is error.form):
                values[name] = with_rejection(form, kind, blamed, message)
        return [values[name] for name in redraw.params]


def _with_page(default: Response, page: Response) -> Response:
    headers = default.headers + page.headers
    return replace(default, body=page.body, content_type=page.content_type, headers=headers)


def _needs_login(info: HandlerInfo, error: Exception, status: int) -> bool:
    """Return whether an error means that the session has ended, and not that a field is wrong."""
    is_for_users = info.access is not None and bool(info.access.user or info.access.roles)
    return status == 401 and is_for_users and not (isinstance(error, SomaError) and error.blamed)


def _latest_form(submitted: Value, error: Exception) -> Value:
    """Return the route's form as the rejected handler last knew it."""
    if isinstance(error, SomaError) and error.is_resent:
        return as_resent(submitted)
    if not isinstance(error, SomaError) or error.form is None:
        return submitted
    # A bound form has parts of a row, which the program has just refused to this caller.
    is_refused = error.value is not None and error.status in (401, 403, 404)
    is_same_type = error.form["fields"].keys() == submitted["fields"].keys()
    return error.form if is_same_type and not is_refused else submitted
