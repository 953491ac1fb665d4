"""Runs the handler of an admitted request, and turns its result into a response."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from time import perf_counter
from typing import Protocol

from msgspec.structs import replace

from ...base import limits
from ...base.secret_text import MASK
from ...context.call_context import call_scope, name_of_user
from ...errors import UNAVAILABLE, SomaError
from ...executor import reentrant_calls
from ...executor.call_queue import CallQueue, Overloaded, Permit
from ...executor.file_transfer import FileScope
from ...executor.transaction_loop import Body, memory_only
from ...model import parameter_sources
from ...model.program_spec import HandlerInfo
from ...txn.cell import handler_info
from ...txn.transaction import Transaction
from ...validation.handler_signature import CATCH_ALL
from ...values import Value, text
from ...values.masking import mask
from ..access.evidence import Confirmation
from ..access.session_confirmation import CallSessions
from ..messages.message import READING, Caller, RequestRejected, Response
from ..routes.dry_run import read_only, with_rollback
from ..routes.file_response import FileResponse, select_bytes
from ..routes.page_files import sending_file, wanted_file
from ..routes.response_builder import reply
from ..routes.result_encoding import encoding_result
from ..routes.streamed_body import StreamedResponse, keep_for_download
lazy from ...base.metrics import MetricFamily
lazy from ...executor.app import App, BoundHandler
lazy from ...executor.time_slicer import in_slices
lazy from ..access.credential_check import CredentialCheck
lazy from ..access.exchange import Exchange, Wait
lazy from ..access.stream_guard import StreamGuard
lazy from ..messages.site_log import SiteLog
lazy from .site_startup import NodeStatusSource

CALL_HEADER = reentrant_calls.HEADER.lower().encode()
TOKEN_HEADER = "Soma-Token"
CAUSAL_TOKEN = TOKEN_HEADER.lower().encode()

Respond = Callable[[], Awaitable[Response]]


class Forwarding(Protocol):
    """Moves contended calls between the nodes of a database (`postgres/peers/forwarder.py`)."""

    def is_remote(self, ready: BoundHandler, args: Sequence[Value], permit: Permit) -> bool:
        """Return whether another node owns a call. Its conflicts are observed from now on."""

    async def run(self, exchange: Exchange, ready: BoundHandler, run_here: Respond) -> Response:
        """Return the response of the call's owner, or else that of `run_here`."""

    def metrics(self) -> list[MetricFamily]: ...


class CallRunner:
    """Runs the calls of one site. `causal` is its node, if clients carry a causal token."""

    def __init__(
        self,
        app: App,
        queue: CallQueue,
        queue_seconds: float,
        credentials: CredentialCheck,
        streams: StreamGuard,
        causal: NodeStatusSource | None,
        wait_until_open: Wait,
        log: SiteLog,
    ) -> None:
        self._app = app
        self._queue = queue
        self._queue_seconds = queue_seconds
        self._credentials = credentials
        self._gate = credentials.gate
        self._streams = streams
        self._causal = causal
        self._wait_until_open = wait_until_open
        self._log = log
        self._bound: dict[tuple[str, str, bool], BoundHandler] = {}
        self.forwarding: Forwarding | None = None

    def bound(self, cell: str, handler: str, http_method: str = "") -> BoundHandler:
        """Return a handler whose result is ready to be sent."""
        is_read_only = handler == CATCH_ALL and http_method in READING
        key = cell, handler, is_read_only
        if (bound := self._bound.get(key)) is None:
            ready = self._app.ready(cell, handler)
            method = encoding_result(ready.method, ready.info, self._app.codecs)
            if is_read_only and not (ready.info.is_safe or ready.info.route):
                method = read_only(method)
            if self._credentials.sessions.can_confirm(ready.info):
                method = self._credentials.sessions.with_confirmation(method)
            bound = self._bound[key] = self._app.with_method(ready, method)
        return bound

    # --- requests ---------------------------------------------------------------------------------

    async def respond(self, exchange: Exchange) -> Response:
        """Wait for the turn of an admitted request, and run it on the node that owns it."""
        request, handler = exchange.request, exchange.handler
        if self._causal is not None and (token := request.headers.get(CAUSAL_TOKEN)) is not None:
            await _wait_for_token(self._causal, token.decode("latin-1"))
        ready = self.bound(handler.cell, handler.info.name, request.method)
        await self._wait_and_log(ready.info, exchange.args or ())
        run_here: Respond = partial(self._run_here, exchange, ready)
        if self._app.files is not None:
            run_here = partial(self._keeping_files, run_here)
        if self._app.calls.caller() is not None:  # it must not queue behind its own caller
            exchange.permit.began = perf_counter()
            return self.tied_to_client(exchange, await run_here())
        await self._queue.acquire(exchange.permit, ready)
        if self.forwarding is None or not _may_forward(exchange):
            return self.tied_to_client(exchange, await run_here())
        return self.tied_to_client(exchange, await self.forwarding.run(exchange, ready, run_here))

    async def _keeping_files(self, respond: Respond) -> Response:
        """Keep the files that a handler generates until its response has been sent."""
        async with FileScope(self._app, self._app.files) as files:
            response = await respond()
            keep_for_download(response, files)
            return response

    async def _run_here(self, exchange: Exchange, ready: BoundHandler) -> Response:
        app, request, (owner, info, *_) = self._app, exchange.request, ready
        if is_large := len(request.body) > limits.LIGHT_BYTES:
            app.expect_long_input(owner, info.name)
        is_async, body = _wrapped(exchange, ready)
        by = name_of_user(exchange.user) or self._gate.address(request)
        may_sign_out = app.sessions.table is not None
        sessions = await self._gate.revocable(exchange) if may_sign_out else ()
        with (
            CallSessions(exchange, sessions),
            call_scope(owner.soma_path, info.name, by, exchange.caller) as exchange.call,
        ):
            ended = await app.settled(owner, is_async, body, exchange.args or (), exchange.permit)
            transaction = ended[0]
            exchange.entity = transaction.entity
            try:
                value = await app.finish(owner, ended)
            finally:
                del ended  # an error in it would form a reference cycle with this frame
        if may_sign_out:
            await self._credentials.outlast_revocation(transaction)
        if is_large:
            return await in_slices(partial(self.reply, exchange, transaction, value))
        return self.reply(exchange, transaction, value)

    def reply(self, exchange: Exchange, transaction: Transaction, value: Value) -> Response:
        """Return the response to a committed call, with the cookie for any sign-in or sign-out."""
        response = value if type(value) is Response else reply(value, exchange.handler.status)
        if type(response) is FileResponse:
            response.select(self._app, exchange.request)
        elif response.is_binary:
            select_bytes(response, exchange.request)
        if response.stream is not None:
            if isinstance(response, StreamedResponse):
                response.requested_at = exchange.received_at
            self._streams.restrict(response, transaction, exchange)
        if transaction.session is not None:
            self._gate.sign(response, transaction.session.data, exchange.request)
        return response

    def tied_to_client(self, exchange: Exchange, response: Response) -> Response:
        """Add the causal token, renew the session, and let a stream end with its credentials."""
        if self._causal is not None and response.stream is None and (token := self._causal.token()):
            response.headers = (*response.headers, (TOKEN_HEADER, token))
        if (caller := exchange.caller) is None:
            return response
        if response.stream is not None:
            # A download may outlast its credentials. An event stream has no other end.
            transfer = caller if isinstance(response, StreamedResponse) else None
            exchange.evidence = replace(exchange.evidence, transfer=transfer)
            response.is_authorized = self._streams.access_check(exchange.handler.info, exchange)
        # A session is still assumed if another node has run the call.
        if exchange.evidence.confirmation is not Confirmation.ASSUMED:
            response.renewal = self._gate.renewal(caller, exchange)
        return response

    # --- calls without a request of their own -----------------------------------------------------

    async def invoke(self, cell: str, handler: str, args: Sequence[Value]) -> Value:
        """Run a handler for the node itself. Raises SomaError."""
        ready = self.bound(cell, handler)
        await self._wait_and_log(ready.info, args)
        return await self._app.invoke_ready(ready, args, "")

    async def invoke_queued(
        self, cell: str, handler: str, args: Sequence[Value], by: str, caller: Caller
    ) -> Value:
        """Run a handler for a client. Raises SomaError, also if the call is shed."""
        app, permit = self._app, Permit(self._queue_seconds)
        owner, info, body, _, _ = ready = self.bound(cell, handler)
        await self._wait_and_log(info, args)
        try:
            await self._queue.acquire(permit, ready)
            with call_scope(owner.soma_path, info.name, by, caller):
                async with FileScope(app, app.files):
                    run = app.settled(owner, info.is_async, body, args, permit)
                    return await app.finish(owner, await run)
        except Overloaded as error:
            raise self._queue.count_rejection(error) from None
        finally:
            self._queue.release(permit)

    async def _wait_and_log(self, info: HandlerInfo, args: Sequence[Value]) -> None:
        """Wait until the site is open, then log the call if verbose."""
        await self._wait_until_open()
        if self._log.verbose:
            self._log.detail("signal", info.name)
            self._log.detail("args", ", ".join(_loggable_args(info, args)))


def _may_forward(exchange: Exchange) -> bool:
    """Return whether another node, which admits the request again, would come to the same end."""
    verdict, transfer = exchange.evidence.verdict, exchange.evidence.transfer
    if verdict is not None and verdict.caller.has_effects:
        return False  # they would be repeated
    if transfer is not None and transfer.user is not None:
        return False  # its credentials may have expired while its body arrived
    return CALL_HEADER not in exchange.request.headers


def _wrapped(exchange: Exchange, ready: BoundHandler) -> tuple[bool, Body]:
    """Return whether the body of a request's transaction is async, and that body."""
    info, body, is_async = ready.info, ready.method, ready.info.is_async
    if digest := wanted_file(exchange.request):
        is_async, body = True, with_rollback(sending_file(body, digest))
    elif exchange.request.method == "HEAD":
        is_async, body = True, with_rollback(body)
    elif exchange.once is not None:
        is_async, body = True, exchange.once(body)
    if (info.memory_only or not info.is_async) and not handler_info(body):
        body = memory_only(body)
    if exchange.origin is not None:
        body = exchange.origin.with_receipt(body)
    return is_async, body


def _loggable_args(info: HandlerInfo, args: Sequence[Value]) -> list[str]:
    """Format arguments for the log, hiding requests, headers, cookies and secrets."""
    private = (parameter_sources.HEADER, parameter_sources.COOKIE)
    hidden = [*info.requests, *(name for name, sent in info.sources.items() if sent[0] in private)]
    return [
        MASK if name in hidden else text(mask(arg, name))
        for name, arg in zip(info.params, args, strict=True)
    ]


async def _wait_for_token(node: NodeStatusSource, token: str) -> None:
    """Wait until the node has caught up with `token`. Raises RequestRejected if it is invalid."""
    try:
        await node.seen(token)
    except SomaError as error:
        if error.kind == UNAVAILABLE:
            raise
        raise RequestRejected(400, str(error)) from error
