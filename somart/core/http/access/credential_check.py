"""Gathers the evidence about a request's token, session and `[authenticate]` handlers."""

from functools import partial

import trio

from ...model.program_spec import HandlerInfo
from ...txn.transaction import Transaction
from ...validation.claims import claims_codec
from ..auth.credential_sources import authenticating_handlers, session_cookie_name
from .authenticator import Authenticator
from .evidence import sessions_of
from .exchange import Driver, Exchange, Wait
from .handler_authentication import HandlerAuthentication
from .session_confirmation import SessionConfirmation
lazy from ...executor.app import App
lazy from ...executor.call_queue import CallQueue
lazy from ..auth.credentials import Credentials
lazy from ..messages.cors import CorsPolicy
lazy from ..messages.trusted_proxies import TrustedProxies


class CredentialCheck:
    """Does the I/O that its `gate` needs. Its waits raise RequestRejected or SomaError."""

    def __init__(
        self,
        app: App,
        credentials: Credentials,
        origins: CorsPolicy,
        proxies: TrustedProxies,
        wait_until_open: Wait,
        queue: CallQueue,
    ) -> None:
        self._app = app
        self.sessions = SessionConfirmation(app, wait_until_open)
        self.gate = Authenticator(
            app.spec.name,
            session_cookie_name(app.spec),
            credentials,
            origins,
            proxies,
            self.sessions.is_revoked,
            claims_codec(app.spec, app.codecs),
            authenticating_handlers(app.spec.exposure),
            app.spec.exposure.reads_url,
            app.spec.exposure.session_roles is not None,
        )
        self._handlers = HandlerAuthentication(app, self.gate, queue, wait_until_open)

    def for_call(self, exchange: Exchange) -> Wait | None:
        """Gather the evidence for a handler's call, or return what that must wait for."""
        if not self.gate.recall_token(exchange.handler.info, exchange):
            return partial(self._verify_token, exchange)
        return self._check_session(exchange)

    async def _verify_token(self, exchange: Exchange) -> None:
        info = exchange.handler.info
        await self.gate.verify_token(info, exchange)
        needs_handler = self.gate.needs_handler(info, exchange)
        if (wait := self._check_session(exchange, may_assume=not needs_handler)) is not None:
            await wait()
        if needs_handler:
            await self._handlers.identify(info, exchange, exchange.driver is not Driver.SOCKET)

    def _check_session(self, exchange: Exchange, may_assume: bool = True) -> Wait | None:
        confirmation = self.sessions
        # Like a stream, a WebSocket trusts this node's replica if that can decide.
        is_socket = exchange.driver is Driver.SOCKET
        if not confirmation.is_needed or (is_socket and not confirmation.must_fetch):
            return None
        cookie = self.gate.session_token(exchange)
        if not (sessions := sessions_of(exchange.evidence.bearer, cookie)):
            return None
        if may_assume and confirmation.assume(exchange, sessions[0], cookie):
            return None
        return partial(confirmation.confirm, exchange, sessions[0])

    async def for_stream(self, info: HandlerInfo, exchange: Exchange) -> None:
        """Renew the evidence about the client of an open stream, for the rule of `info`."""
        await self.for_operator(info, exchange)
        if self.gate.needs_handler(info, exchange):
            await self._handlers.identify(info, exchange, has_body=False)

    async def for_operator(self, info: HandlerInfo, exchange: Exchange) -> None:
        """Verify only the runtime's own credentials, since `[authenticate]` opens no dashboard."""
        await self.gate.verify_token(info, exchange)
        await self.fetch_session(exchange)

    async def confirm_session(self, exchange: Exchange) -> None:
        """Read the request's session from the store, if it has one."""
        if self.sessions.is_needed and (sessions := self.gate.sessions(exchange)):
            await self.sessions.confirm(exchange, sessions[0])

    async def fetch_session(self, exchange: Exchange) -> None:
        """Do the same, unless this node's own replica can decide, as it does for a stream."""
        if self.sessions.must_fetch:
            await self.confirm_session(exchange)

    async def outlast_revocation(self, transaction: Transaction) -> None:
        """Hold the response to a `sign_out(user)` until the next second has begun.

        A provider dates its tokens in whole seconds, so all of this second's count as revoked. One
        that the client fetches after the response must not be among them.
        """
        if self.gate.has_providers and (left := self._app.sessions.revoked_for(transaction)):
            await trio.sleep(left)
