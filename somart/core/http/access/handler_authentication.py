"""Runs a program's `[authenticate]` handlers (design/access-control.md)."""

import trio
from msgspec.structs import replace

from ...base import limits
from ...context.access_checks import CHECKED_PASSWORDS, assigned
from ...context.call_context import SYSTEM, call_scope
from ...errors import SomaError, error_status, type_error
from ...executor.call_queue import CallQueue, Overloaded, Permit
from ...executor.transaction_loop import memory_only
from ...model.program_spec import HandlerInfo
from ...validation.claims import wire_claims
from ...validation.mismatch import TypeMismatch
from ...validation.request_type import HTTP, WEBSOCKET, with_request
from ...values import Value, text
from ..auth.credential_sources import COOKIE, REQUEST, AuthenticatingHandler
from ..messages.limits import DEFAULT_LIMITS
from ..messages.message import Caller, Request, RequestRejected
from ..routes.client_messages import client_message
from ..routes.dry_run import with_rollback
from ..routes.routing import path_of
from .authenticator import NOBODY, Authenticator, opens_socket
from .evidence import HandlerVerdict
from .exchange import Exchange, Wait
lazy from ...executor.app import App, BoundHandler


class HandlerAuthentication:
    """Identifies the callers that have no token or key of the runtime's own."""

    def __init__(
        self, app: App, gate: Authenticator, queue: CallQueue, wait_until_open: Wait
    ) -> None:
        self._app = app
        self._gate = gate
        self._queue = queue
        self._wait_until_open = wait_until_open

    async def identify(self, info: HandlerInfo, exchange: Exchange, has_body: bool) -> None:
        """Add the handlers' verdict to the evidence. Raises RequestRejected or SomaError.

        A stream repeats this for its events, so that deleting a token ends it. Effects are kept
        only the first time, and never for HEAD. If the response `has_body`, they may choose it.
        """
        await self._wait_until_open()
        earlier = exchange.evidence.verdict
        if earlier is not None and trio.current_time() < earlier.valid_until:
            return
        passwords = {} if earlier is None else earlier.checked_passwords
        try:
            with assigned(CHECKED_PASSWORDS, passwords):
                caller, valid_until = await self._ask_handlers(info, exchange)
        except SomaError as error:
            # A stream admits several events by one run, and must not go on with its former caller.
            verdict = HandlerVerdict(Caller(problem=error.public_message), 0.0, passwords)
            exchange.evidence = replace(exchange.evidence, verdict=verdict)
            if error_status(error) >= 500 or (has_body and type(error.value) is not str):
                raise
            raise self._rejection(error) from error
        verdict = HandlerVerdict(caller, valid_until, passwords)
        exchange.evidence = replace(exchange.evidence, verdict=verdict)

    def _rejection(self, error: SomaError) -> RequestRejected:
        status = error_status(error)
        reason = error.public_message if error.value is None else text(error.value)
        reason = client_message(error) or reason
        challenge = self._gate.challenge() if status == 401 else ()
        return RequestRejected(status, reason, closes=False, headers=challenge, detail=reason)

    async def _ask_handlers(self, info: HandlerInfo, exchange: Exchange) -> tuple[Caller, float]:
        """Return the caller of the first handler that accepts one, and until when that holds."""
        gate, request = self._gate, exchange.request
        caller, valid_until = NOBODY, 0.0
        has_effects = False
        csrf_reason = gate.csrf_reason(info, request)
        cookies = {} if csrf_reason else gate.other_cookies(request)
        for declared in gate.handlers:
            if declared.source == REQUEST and self._relies_on_session(exchange):
                continue
            if declared.is_basic and info.effects and csrf_reason:
                continue  # a browser sends a remembered password like a cookie
            ready = self._app.ready(declared.cell, declared.handler)
            try:
                credential = self._credential(declared, request, cookies)
            except ValueError, TypeMismatch:
                result = None
            else:
                if credential is None:
                    continue
                has_effects |= ready.info.effects
                result = await self._call(ready, credential, cookies, exchange)
            if result is not None:
                caller = caller_of(self._app, declared.handler, result)
                caller = caller._replace(proof=frozenset({declared.header}))
                if ready.info.is_async and not ready.info.memory_only:
                    # It may call a service, which is too slow for every event.
                    valid_until = trio.current_time() + limits.STREAM_ACCESS_SECONDS
                break
            if declared.source not in (COOKIE, REQUEST):  # a stale cookie must not block a login
                caller = Caller(problem=f"'{declared.handler}' does not accept it")
        return caller._replace(has_effects=has_effects), valid_until

    def _relies_on_session(self, exchange: Exchange) -> bool:
        has_session = self._gate.session_token(exchange) is not None
        return has_session and b"authorization" not in exchange.request.headers

    def _credential(
        self, declared: AuthenticatingHandler, request: Request, cookies: dict[str, str]
    ) -> list[Value] | None:
        """Return the validated credential, or None. Raises ValueError or TypeMismatch."""
        if (words := declared.arguments(request.headers, cookies)) is None:
            return None
        types = self._app.ready(declared.cell, declared.handler).info.given.types
        codecs = map(self._app.codecs.of, types)
        return [codec.accept(word) for codec, word in zip(codecs, words, strict=True)]

    async def _call(
        self, ready: BoundHandler, args: list[Value], cookies: dict[str, str], exchange: Exchange
    ) -> Value:
        request = exchange.request
        if ready.info.requests:
            via = WEBSOCKET if opens_socket(request) else HTTP
            whole = self._gate.value(NOBODY, request, path_of(request), via)
            args = with_request(ready.info, args, whole | {"cookies": cookies})
        is_repeated = exchange.evidence.verdict is not None
        is_dry = ready.info.effects and (request.method == "HEAD" or is_repeated)
        return await self._run_queued(ready, args, self._gate.address(request), is_dry)

    async def _run_queued(
        self, ready: BoundHandler, args: list[Value], by: str, is_dry: bool
    ) -> Value:
        timeout = self._app.spec.manifest.serve.queue_timeout or DEFAULT_LIMITS.queue_seconds
        permit = Permit(timeout)
        try:
            if self._app.calls.caller() is None:  # it must not queue behind its own caller
                await self._queue.acquire(permit, ready)
            if is_dry:
                return await self._run_dry(ready, args, by)
            return await self._app.invoke_ready(ready, args, by, SYSTEM)
        except Overloaded as error:
            raise self._queue.count_rejection(error) from None
        finally:
            self._queue.release(permit)

    async def _run_dry(self, ready: BoundHandler, args: list[Value], by: str) -> Value:
        """Run a handler without its writes. It may still have to ask a service about a token."""
        owner, info, method, _, _ = ready
        body = with_rollback(method, may_send=True)
        body = memory_only(body) if info.memory_only or not info.is_async else body
        with call_scope(owner.soma_path, info.name, by, SYSTEM):
            return await self._app.run(owner, True, body, args)


def caller_of(app: App, handler: str, result: Value) -> Caller:
    """Return the caller that a handler has returned. Raises SomaError if it is none."""
    fields = result if type(result) is dict else {}
    user, roles = fields.get("user"), fields.get("roles") or []
    has_roles = type(roles) is list and all(type(role) is str for role in roles)
    if type(user) is not str or not user or not has_roles:
        raise type_error(
            f"the result of {handler}() is not a Caller: it needs a `user` that is not empty, and"
            " Strings as `roles`; reject a caller with `fail(401, …)`"
        )
    claims = wire_claims(app.spec, app.codecs, fields.get("claims") or {})
    return Caller(user, tuple(roles), claims=claims)
