"""Reads a request's body after its authentication, and streams its files into the store."""

import re
from collections.abc import Awaitable, Callable, Container
from contextlib import suppress
from io import BytesIO

import trio
from msgspec.structs import replace

from ...base import limits
from ...executor.file_transfer import BATCH_BYTES, FileScope, FileTooLarge, FileWriter
from ...model.parameter_sources import BODY, HEADER
from ...model.program_spec import HandlerInfo
from ...validation.forms import Form, outer_name
from ...values import Value
from ...values.json_codec import parse_if_json
from ..access.admission import Admission, complete
from ..access.exchange import Driver, Exchange, Wait
from ..access.idempotency import HEADER as IDEMPOTENCY_KEY
from ..messages.body_parsing import FORM, MULTIPART, media_type, reject_coding
from ..messages.incoming_body import IncomingBody, too_large
from ..messages.message import JSON_TYPE, Request, RequestRejected, Response
from ..messages.stopped_clock import clock_stopped_at
from ..routes.route_parameters import RouteParameters
from ..routes.routing import HandlerRoute
from ..routes.streamed_body import keep_for_download
lazy from ...executor.app import App
lazy from ..access.authenticator import Authenticator
lazy from ..messages.multipart import FormReader, raw_file_value
lazy from ..routes.site_routing import SiteRouting

_LARGE_FORM_BYTES = 1024 * 1024


class Uploads:
    """Decides which bodies wait for their route, and reads those. `most` is the usual limit."""

    def __init__(
        self,
        app: App,
        routing: SiteRouting,
        admission: Admission,
        gate: Authenticator,
        wait_until_open: Wait,
        most: int,
    ) -> None:
        self._app = app
        self._routing = routing
        self._admission = admission
        self._wait_until_open = wait_until_open
        self._most = most
        handlers = routing.handlers
        self._has_limits = any(info.route and info.route.max_body for info in handlers.values())
        self._authenticates_body = any(
            handlers[declared.cell, declared.handler].requests for declared in gate.handlers
        )

    def deferred_limit(self, head: Callable[[], Request], is_costly: bool) -> int | None:
        """Return the limit of a body that is to be read on demand, or None to read it first.

        A body `is_costly` if it is large, or if its client waits for `100 Continue`.
        """
        if not (is_costly or self._has_limits):
            return None
        try:
            route = self._routing.route(head())
        except RequestRejected:  # `ProgramSite.respond` will report it
            return None
        if not isinstance(route, HandlerRoute):
            return None
        info = self._routing.handlers[route.cell, route.handler]
        if info.route is not None and info.route.max_body:
            overrun = limits.FORM_OVERRUN_BYTES if _shows_errors(route.parameters, head()) else 0
            return info.route.max_body + overrun
        if not is_costly or self._needs_body(info):
            return None
        may_be_rejected = info.access or info.rate_limits
        return self._most if may_be_rejected or self._is_large_form(route, info, head()) else None

    def _is_large_form(self, route: HandlerRoute, info: HandlerInfo, head: Request) -> bool:
        """Return whether to parse a form as it arrives, since nothing needs a copy of its body."""
        length = head.headers.get(b"content-length", b"").strip()
        return (
            (not length.isdigit() or int(length[:18]) > _LARGE_FORM_BYTES)
            and media_type(head) == MULTIPART
            and bool(route.parameters and route.parameters.contract.binary_fields)
            and not (route.parameters and route.parameters.body_source == BODY)
            and not (info.requests or IDEMPOTENCY_KEY in head.headers or self._needs_body(info))
        )

    def _needs_body(self, info: HandlerInfo) -> bool:
        """Return whether a signature or an `[authenticate]` handler may depend on the body."""
        access = info.access
        is_signed = access is not None and any(part.signed for part in (access, *access.also))
        return is_signed or self._authenticates_body

    async def respond(
        self, exchange: Exchange, run: Callable[[Exchange], Awaitable[Response]]
    ) -> Response:
        """Admit a routed request, read its body on the way, and `run` it.

        Its files exist until then, or until a download has been sent. Raises like the steps.
        """
        admission, route, info = self._admission, exchange.route, exchange.handler.info
        body, exchange.driver = exchange.incoming, Driver.UPLOAD
        assert isinstance(route, HandlerRoute)
        assert body is not None
        scope = FileScope(self._app, self._app.files)
        fields = info.route and info.route.max_body and route.parameters and route.parameters.files
        files = _ReceivedFiles(scope, fields) if self._app.files and fields else None
        # A stranger's body stays unread, unless it may decide who the caller is.
        is_early = files is not None or not self._needs_body(info)
        last = admission.check_access if is_early else admission.limit_by_address
        await complete(exchange, admission.between(admission.find_route, last))
        exchange.evidence = replace(exchange.evidence, transfer=exchange.caller)
        exchange.incoming = None  # until here, `read_texts` can have it
        began = trio.current_time()
        async with scope:
            content = await self._read(exchange.request, body, route, info, files)
            exchange.request = _with_content(exchange.request, content)
            if not is_early or trio.current_time() - began > limits.STREAM_ACCESS_SECONDS:
                steps = admission.between(admission.limit_by_address, admission.limit_by_user)
                with clock_stopped_at(exchange.received_at if is_early else None):
                    await complete(exchange, steps)
            await complete(exchange, admission.between(after=admission.limit_by_user))
            response = await run(exchange)
            keep_for_download(response, scope)
            return response

    async def _read(
        self,
        request: Request,
        body: IncomingBody,
        route: HandlerRoute,
        info: HandlerInfo,
        files: _ReceivedFiles | None,
    ) -> bytes | Form:
        if route.parameters is not None and files is not None:
            await self._wait_until_open()
            return await self._stream(request, body, route.parameters, files)
        if route.parameters is not None and self._is_large_form(route, info, request):
            return await self._read_held_form(request, body, route.parameters)
        return await body.read_all(body.most)

    async def read_texts(self, exchange: Exchange) -> None:
        """Read a form that was rejected before its body, so that a page can keep its texts."""
        request, body = exchange.request, exchange.incoming
        if body is None:
            return
        exchange.incoming = None
        with suppress(RequestRejected):
            if media_type(request) != MULTIPART:
                content = await body.read_all(min(body.most, self._most))
                exchange.request = replace(request, body=content)
                return
            reader = FormReader(request, (), _SkippedFiles())
            while reader.held <= self._most and (data := await body.read(reader.held)):
                reader.feed(data)
            exchange.request = replace(request, upload=reader.finish())

    async def _read_held_form(
        self, request: Request, body: IncomingBody, parameters: RouteParameters
    ) -> bytes | Form:
        """Parse a form as it arrives, with the outcome that reading it first would have."""
        if not (await body.peek()).startswith(b"-"):  # it may be empty, or JSON after all
            return await body.read_all(body.most)
        try:
            return await self._read_form(request, body, parameters, None)
        except RequestRejected:
            await body.discard()  # so that the connection can be used again
            raise

    async def _read_form(
        self,
        request: Request,
        body: IncomingBody,
        parameters: RouteParameters,
        files: _ReceivedFiles | None,
    ) -> Form:
        reader = FormReader(request, parameters.contract.binary_fields, files)
        if files is not None and _shows_errors(parameters, request):
            reader.most = body.most - limits.FORM_OVERRUN_BYTES
        while data := await body.read(None if files is None else reader.held + _unflushed(body)):
            reader.feed(data)
            if files is not None:
                if reader.held > self._most:
                    reason = f"the form's fields, apart from its files, exceed {self._most} bytes"
                    raise RequestRejected(413, reason)
                await files.flush()
        return reader.finish()

    async def _stream(
        self,
        request: Request,
        body: IncomingBody,
        parameters: RouteParameters,
        files: _ReceivedFiles,
    ) -> bytes | Form:
        """Store a body's files, and return their form. Any other body is returned as it is."""
        if media_type(request) == MULTIPART:
            return await self._read_form(request, body, parameters, files)
        field = None
        if not _is_browser_form(request):
            field = parameters.raw_file(parameters.query_fields(request))
        if field is None:
            return await body.read_all(self._most)
        start = b""
        if media_type(request) == JSON_TYPE and b"content-disposition" not in request.headers:
            start = await _read_beyond(body, self._most)
            if _has_arguments(start, field, is_whole=len(start) <= self._most):
                if len(start) > self._most:
                    raise too_large(self._most)
                return start
        _check_is_whole(request, parameters)
        files.begin(field)
        files.write(start)
        while data := await body.read(len(start) + _unflushed(body)):
            files.write(data)
            await files.flush()
        form = Form({field: [raw_file_value(request, body.size, files.end(True))]})
        await files.flush()
        return form


def _with_content(head: Request, content: bytes | Form) -> Request:
    if isinstance(content, Form):
        return replace(head, upload=content)
    return replace(head, body=content)


def _unflushed(body: IncomingBody) -> int:
    """Return the most that a body's files have in memory on their way to the store."""
    return min(body.size, BATCH_BYTES)


def _shows_errors(parameters: RouteParameters | None, request: Request) -> bool:
    """Return whether a browser submits files to a `Form<T>`, and will display the response."""
    if parameters is None or parameters.form is None or not parameters.files:
        return False
    return media_type(request) == MULTIPART and b"text/html" in request.headers.get(b"accept", b"")


def _is_browser_form(request: Request) -> bool:
    """Return whether a body is a URL-encoded form. `curl --data-binary` has that type too."""
    headers = request.headers
    is_form = media_type(request) == FORM and b"origin" in headers
    return is_form and b"content-disposition" not in headers


async def _read_beyond(body: IncomingBody, most: int) -> bytes:
    """Return the whole body, or else a start of more than `most` bytes."""
    start = BytesIO()
    while start.tell() <= most and (data := await body.read()):
        start.write(data)
    return start.getvalue()


def _has_arguments(body: bytes, field: str, is_whole: bool) -> bool:
    """Return whether JSON describes the `File` of a parameter, instead of being that file."""
    if not is_whole:
        opening = rb'\s*\{\s*"%s"\s*:\s*\{' % re.escape(field.encode())
        return re.match(opening, body) is not None
    value = parse_if_json(body.decode(errors="replace"))
    if type(value) is not dict:
        return not body
    return type(value.get(field)) is dict or value.keys() >= {"name", "content_type", "content"}


def _check_is_whole(request: Request, parameters: RouteParameters) -> None:
    """Raise RequestRejected if a body is only a part of its file (RFC 9110 §14.5), or encoded.

    A handler that has a parameter for `Content-Range` puts the parts together itself.
    """
    headers = (parameter for parameter in parameters.head if parameter.source == HEADER)
    declared = {name.lower() for parameter in headers for name in parameter.sent_names}
    if b"content-range" in request.headers and "content-range" not in declared:
        raise RequestRejected(400, "Content-Range is not supported: send the whole file")
    reject_coding(request)


class _SkippedFiles:
    """A `FileSink` that keeps no content."""

    def begin(self, field: str) -> bool:
        return True

    def write(self, data: bytes) -> None:
        pass

    def end(self, is_kept: bool) -> Value:
        return b""


class _ReceivedFiles:
    """The `FileSink` of one request, for the files of some `fields`."""

    def __init__(self, scope: FileScope, fields: Container[str]) -> None:
        self._scope, self._fields = scope, fields
        self._open: FileWriter | None = None
        self._ended: list[FileWriter] = []

    def begin(self, field: str) -> bool:
        if outer_name(field) in self._fields or field in self._fields:
            self._open = self._scope.new_writer()
        return self._open is not None

    def write(self, data: bytes) -> None:
        assert self._open is not None
        try:
            self._open.write(data)
        except FileTooLarge as error:
            raise RequestRejected(413, error.message) from None

    def end(self, is_kept: bool) -> Value:
        writer, self._open = self._open, None
        assert writer is not None
        if is_kept:
            self._ended.append(writer)
        return writer.reference.as_value()

    async def flush(self) -> None:
        while self._ended:
            await self._ended.pop().flush(is_complete=True)
        if self._open is not None:
            await self._open.flush(is_complete=False)
