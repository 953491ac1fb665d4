"""Reads a request's body after its authentication, and streams its files into the store."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Container, Mapping
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import trio

from ..base import limits
from ..errors import SomaError
from ..jobs.file_transfer import FileWriter
from ..model.parameter_sources import BODY
from ..model.program_spec import HandlerInfo
from ..txn.file_store import FileStore
from ..validation.forms import Form, outer_name
from ..validation.handler_signature import ValidationError
from ..values import Value
from .admission import Admission
from .body_parsing import FORM, MULTIPART, media_type, reject_coding
from .idempotency import HEADER as IDEMPOTENCY_KEY
from .incoming_body import IncomingBody
from .message import JSON_TYPE, Request, RequestRejected, Response
from .route_parameters import RouteParameters
from .routing import GuardedRoute, Router
from .streamed_body import StreamedResponse

if TYPE_CHECKING:
    from ..executor.app import App

_LARGE_FORM_BYTES = 1024 * 1024
_REPLICATED = (
    f"the file is too large: under Raft or etcd, a file can have {limits.FILE_REPLICATED_BYTES}"
    " bytes; larger ones need PostgreSQL, or a program without `scale`"
)


class Uploads:
    """Decides which bodies wait for their route, and reads those. `most` is the usual limit."""

    def __init__(
        self,
        app: App,
        cell: str,
        handlers: Mapping[tuple[str, str], HandlerInfo],
        router: Router,
        admission: Admission,
        most: int,
    ) -> None:
        self._app, self._cell, self._handlers = app, cell, handlers
        self._router, self._admission, self._most = router, admission, most
        self._has_limits = any(info.route and info.route.max_body for info in handlers.values())
        self._authenticates_body = any(
            handlers[declared.cell, declared.handler].requests
            for declared in admission.gate.handlers
        )

    def deferred_limit(self, head: Callable[[], Request], is_costly: bool) -> int | None:
        """Return the limit of a body that is to be read on demand, or None to read it first.

        A body `is_costly` if it is large, or if its client waits for `100 Continue`.
        """
        if not (is_costly or self._has_limits):
            return None
        try:
            route = self._router.route(head())
        except (
            RequestRejected,
            ValidationError,
            SomaError,
        ):  # `ProgramSite.respond` will report it
            return None
        if not isinstance(route, GuardedRoute):
            return None
        info = self._handlers[route.cell or self._cell, route.handler]
        if info.route is not None and info.route.max_body:
            overrun = limits.FORM_OVERRUN_BYTES if _shows_errors(route.parameters, head()) else 0
            return info.route.max_body + overrun
        if not is_costly or self._needs_body(info):
            return None
        may_be_rejected = info.access or info.rate_limits
        return self._most if may_be_rejected or self._is_large_form(route, info, head()) else None

    def _is_large_form(self, route: GuardedRoute, info: HandlerInfo, head: Request) -> bool:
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

    @asynccontextmanager
    async def received(
        self, route: GuardedRoute, info: HandlerInfo, request: Request, sender: str
    ) -> AsyncIterator[list[Response]]:
        """Authenticate a request and read its body. Its files exist at least during the block.

        If the block appends a download to the list that it gets, they last until that is sent.
        Raises RequestRejected or SomaError.
        """
        body: IncomingBody = request.incoming
        request.incoming = None
        store, parameters = self._app.files, route.parameters
        has_files = info.route and info.route.max_body and parameters and parameters.files
        files = _ReceivedFiles(self._app, store, has_files) if store and has_files else None
        is_early = files is not None or not self._needs_body(info)
        if is_early:
            await self._admission.authenticate_call(info, request, sender)
            self._admission.gate.admit(info, request, sender)
        began, responses = trio.current_time(), list[Response]()
        try:
            if parameters is not None and files is not None:
                await self._admission.wait_until_open()
                await self._stream(request, body, parameters, files)
            elif parameters is not None and self._is_large_form(route, info, request):
                await self._read_held_form(request, body, parameters)
            else:
                request.body = await body.read_all(body.most)
            if not is_early or trio.current_time() - began > limits.STREAM_ACCESS_SECONDS:
                await self._admission.authenticate_call(info, request, sender)
            yield responses
        finally:
            if files is not None:
                await files.release_after(responses[0] if responses else None)

    async def _read_held_form(
        self, request: Request, body: IncomingBody, parameters: RouteParameters
    ) -> None:
        """Parse a form as it arrives, with the outcome that reading it first would have."""
        if not (await body.peek()).startswith(b"-"):  # it may be empty, or JSON after all
            request.body = await body.read_all(body.most)
            return
        try:
            await self._read_form(request, body, parameters, None)
        except RequestRejected:
            await body.discard()  # so that the connection can be used again
            raise

    async def _read_form(
        self,
        request: Request,
        body: IncomingBody,
        parameters: RouteParameters,
        files: _ReceivedFiles | None,
    ) -> None:
        from .multipart import FormReader  # lazy: few programs receive files

        reader = FormReader(request, parameters.contract.binary_fields, files)
        if files is not None and _shows_errors(parameters, request):
            reader.most = body.most - limits.FORM_OVERRUN_BYTES
        while data := await body.read():
            reader.feed(data)
            if files is not None:
                if reader.held > self._most:
                    reason = f"the form's fields, apart from its files, exceed {self._most} bytes"
                    raise RequestRejected(413, reason)
                await files.flush()
        request.upload, request.upload_bytes = reader.finish(), reader.held

    async def _stream(
        self,
        request: Request,
        body: IncomingBody,
        parameters: RouteParameters,
        files: _ReceivedFiles,
    ) -> None:
        """Set the request's `upload`, or its `body` if that is neither a form nor a file."""
        from .multipart import raw_file_value

        if media_type(request) == MULTIPART:
            await self._read_form(request, body, parameters, files)
        elif _is_raw(request) and (field := parameters.raw_file(parameters.query_fields(request))):
            _check_is_whole(request)
            files.begin(field)
            while data := await body.read():
                files.write(data)
                await files.flush()
            request.upload = Form({field: [raw_file_value(request, body.size, files.end(True))]})
            request.upload_bytes = 0
            await files.flush()
        else:
            request.body = await body.read_all(self._most)


def _shows_errors(parameters: RouteParameters | None, request: Request) -> bool:
    """Return whether a browser submits files to a `Form<T>`, and will display the response."""
    if parameters is None or parameters.form is None or not parameters.files:
        return False
    return media_type(request) == MULTIPART and b"text/html" in request.headers.get(b"accept", b"")


def _is_raw(request: Request) -> bool:
    """Return whether a body may be a file, and is not arguments in JSON or a browser's form."""
    kind, headers = media_type(request), request.headers
    has_arguments = kind == JSON_TYPE or (kind == FORM and b"origin" in headers)
    return not has_arguments or b"content-disposition" in headers


def _check_is_whole(request: Request) -> None:
    """Raise RequestRejected if a body is only a part of its file (RFC 9110 §14.5), or encoded."""
    if b"content-range" in request.headers:
        raise RequestRejected(400, "Content-Range is not supported: send the whole file")
    reject_coding(request)


class _ReceivedFiles:
    """The `FileSink` of one request, for the files of some `fields`."""

    def __init__(self, app: App, store: FileStore, fields: Container[str]) -> None:
        self._app, self._store, self._fields = app, store, fields
        self._writers: list[FileWriter] = []
        self._open: FileWriter | None = None
        self._ended: list[FileWriter] = []
        chunks = store.chunks
        self._is_replicated = chunks.strong and getattr(chunks, "backend", "") != "postgresql"

    def begin(self, field: str) -> bool:
        if outer_name(field) in self._fields or field in self._fields:
            self._open = FileWriter(self._app, self._store)
            self._writers.append(self._open)
        return self._open is not None

    def write(self, data: bytes) -> None:
        assert self._open is not None
        self._open.write(data)
        if self._is_replicated and self._open.size > limits.FILE_REPLICATED_BYTES:
            raise RequestRejected(413, _REPLICATED)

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

    async def release_after(self, response: Response | None) -> None:
        if isinstance(response, StreamedResponse) and response.stream is not None:
            response.keep(self)
        else:
            await self.release()

    async def release(self) -> None:
        try:
            for writer in self._writers:
                await writer.end_lease()
        finally:
            self.abandon()

    def abandon(self) -> None:
        writers, self._writers = self._writers, []
        for writer in writers:
            writer.release()
