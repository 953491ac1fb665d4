"""Decides when the node reads whether a session is revoked, and which roles it has.

A session is a signed cookie or a bearer token, so only the store knows of a `sign_out`. Where the
revocations are `eventual` or on a single node, `is_revoked` looks them up at once. Where they are
strong memory or in PostgreSQL, or if a `[session_roles]` handler gives the roles, they must be read
in a transaction. That happens in one of two ways:

    UNREAD --confirm--> VALID or REVOKED       in a transaction of its own, before the access rule
    UNREAD --assume---> ASSUMED                the request is admitted as if the session were valid
    ASSUMED ----------> VALID or DOUBTED       in the handler's transaction, before its first line
    ASSUMED --doubt---> DOUBTED                a later step has rejected the request
    DOUBTED --confirm-> VALID or REVOKED       the driver admits the request again

The second way saves a round trip. In both, no handler runs as the user of a revoked session.

An upload that takes long reads its session again after the body (`uploads.py`), and a stream or a
WebSocket does so before its events and messages (`stream_guard.py`).
"""

from collections.abc import Sequence
from contextvars import ContextVar
from functools import wraps
from inspect import isawaitable

from msgspec.structs import replace

from ...context.access_checks import assigned
from ...context.call_context import SYSTEM, call_scope, name_of_user
from ...errors import SomaError
from ...executor.transaction_loop import Body, Withdrawn, lock_free, memory_only
from ...model.program_spec import HandlerInfo
from ...txn.sessions import CURRENT_SESSIONS, Session, SessionToken, calls_builtin
from ...txn.transaction import CURRENT, NeedsTask, Transaction, fetched
from ...values import Value
from .evidence import Confirmation, Evidence
from .exchange import Driver, Exchange, Wait
from .idempotency import has_key
from .session_roles import Roles, SessionRoles
lazy from ...executor.app import App

SessionState = tuple[Confirmation, Roles | None]

_ASSUMING: ContextVar[Exchange | None] = ContextVar("somart_assuming", default=None)


class SessionConfirmation:
    """The confirmation of one program's sessions.

    * `is_needed`: whether a call must read its session in a transaction.
    * `must_fetch`: whether a stream must too, because no local lookup can decide a session.
    """

    def __init__(self, app: App, wait_until_open: Wait) -> None:
        self._app = app
        self._wait_until_open = wait_until_open
        table, roles_handler = app.sessions.table, app.spec.exposure.session_roles
        self._roles = None if roles_handler is None else SessionRoles(app, roles_handler)
        self._has_remote_revocations = table is not None and table.remote
        has_strong_revocations = table is not None and table.strong
        self._reads_revocations = has_strong_revocations or self._has_remote_revocations
        self.is_needed = has_strong_revocations or self._roles is not None
        self.must_fetch = self._has_remote_revocations or self._roles is not None
        self._reads_locally = self._roles is not None and not app.engine.has_remote_tables
        # Any other effect that a conflict cannot undo makes its handler wait.
        self._can_undo_effects = not calls_builtin(app.spec, "write_file", "write_csv")

    def is_revoked(self, evidence: Evidence, session: Session) -> bool:
        """Return whether a session must be treated as revoked. This never waits."""
        if self._has_remote_revocations:
            return evidence.confirmation not in (Confirmation.ASSUMED, Confirmation.VALID)
        sessions = self._app.sessions
        return sessions.table is not None and sessions.is_revoked(Transaction(self._app), session)

    # --- in a transaction of its own --------------------------------------------------------------

    async def confirm(self, exchange: Exchange, session: Session) -> None:
        """Read a session now. Raises SomaError.

        Strong memory gives a linearizable read, so a logout through another node counts at once.
        """
        try:
            await self._wait_until_open()
            confirmation, roles = await self._read_alone(exchange.evidence, session)
        except SomaError:  # a stream or the dashboard must not go on with an earlier result
            confirmation = Confirmation.UNREAD
            exchange.evidence = replace(exchange.evidence, confirmation=confirmation, roles=None)
            raise
        exchange.evidence = replace(exchange.evidence, confirmation=confirmation, roles=roles)

    async def _read_alone(self, evidence: Evidence, session: Session) -> SessionState:
        async def lookup(*_: Value) -> SessionState:
            return await self._read(evidence, session)

        app = self._app
        known = None if self._roles is None else self._roles.known(evidence.bearer, session)
        if self._roles is None or known is None:
            confirmation, roles = await app.run(app.top_level[0], True, memory_only(lookup))
            return confirmation, roles
        # As a call of the handler, it gets that one's statement, which also has the revocations.
        owner, info, method, _, _ = self._roles.ready
        body = lock_free(wraps(method)(lookup))
        with (
            assigned(CURRENT_SESSIONS, [session]),
            call_scope(owner.soma_path, info.name, name_of_user(session.user), SYSTEM),
        ):
            confirmation, roles = await app.run(owner, info.is_async, body, [known.argument])
        return confirmation, roles

    async def _read(self, evidence: Evidence, session: Session) -> SessionState:
        """Return whether the current transaction sees a session revoked, and else its roles."""
        if self._reads_revocations:
            uncounted = Transaction(self._app, CURRENT.get().base)
            if await fetched(self._app.sessions.is_revoked, uncounted, session):
                return Confirmation.REVOKED, None
        if self._roles is None or (known := self._roles.known(evidence.bearer, session)) is None:
            return Confirmation.VALID, evidence.roles
        return Confirmation.VALID, await self._roles.read(known)

    # --- in the handler's transaction -------------------------------------------------------------

    def can_confirm(self, info: HandlerInfo) -> bool:
        """Return whether a handler can confirm a session in its own transaction.

        One with effects can if a single commit decides them all, since that validates the read.
        """
        is_one_commit = self._can_undo_effects and info.memory_only and not info.steps
        may_read = info.is_async or self._reads_locally
        return self.is_needed and may_read and (is_one_commit or not info.changes)

    def assume(self, exchange: Exchange, session: Session, cookie: SessionToken | None) -> bool:
        """Leave a session to the handler's transaction if that pays, and return whether it does."""
        info, evidence = exchange.handler.info, exchange.evidence
        # Rate limits must know the user before the handler runs.
        if info.rate_limits or not self.can_confirm(info):
            return False
        # An inline call could not wait for `confirm`, so there it always pays.
        if exchange.driver is not Driver.INLINE and not self._saves_round_trip(exchange):
            return False
        known = None if self._roles is None else self._roles.known(evidence.bearer, session)
        roles = None if known is None else known.roles
        exchange.evidence = replace(
            evidence, confirmation=Confirmation.ASSUMED, session=session, cookie=cookie, roles=roles
        )
        return True

    def _saves_round_trip(self, exchange: Exchange) -> bool:
        info, request = exchange.handler.info, exchange.request
        if exchange.driver is not Driver.TASK:  # the others cannot admit a request again
            return False
        if exchange.evidence.confirmation is Confirmation.DOUBTED:
            return False
        # For a revoked session, a key or the receipt of a forwarded call would record a response.
        if request.method == "HEAD" or has_key(request):
            return False
        is_validated = info.changes and exchange.origin is None
        return self.must_fetch and bool(info.read_plan or is_validated or self._reads_locally)

    def with_confirmation(self, body: Body) -> Body:
        """Return a body that first reads an assumed session, and does nothing if it is doubted."""

        @wraps(body)
        async def confirmed(*args: Value) -> Value:
            exchange = _ASSUMING.get()
            if exchange is not None and not await self._is_as_assumed(exchange):
                return None
            result = body(*args)
            return await result if isawaitable(result) else result

        return confirmed

    async def _is_as_assumed(self, exchange: Exchange) -> bool:
        evidence = exchange.evidence
        assert evidence.session is not None
        if await self._read(evidence, evidence.session) == (Confirmation.VALID, evidence.roles):
            exchange.evidence = replace(evidence, confirmation=Confirmation.VALID)
            return True
        exchange.evidence = replace(evidence, confirmation=Confirmation.DOUBTED)
        if exchange.driver is Driver.INLINE:
            raise NeedsTask
        return False


def doubt(exchange: Exchange) -> bool:
    """Withdraw the assumption about a rejected request's session. Return whether there was one.

    A revocation takes precedence over the rejection, and a new role may lift it.
    """
    if exchange.evidence.confirmation is not Confirmation.ASSUMED:
        return False
    exchange.evidence = replace(exchange.evidence, confirmation=Confirmation.DOUBTED)
    return True


class CallSessions:
    """In this context, a handler confirms an assumed session, and `sign_out()` ends `sessions`."""

    def __init__(self, exchange: Exchange, sessions: Sequence[Session]) -> None:
        self._exchange = exchange
        self._sessions = sessions
        self._evidence = exchange.evidence

    def __enter__(self) -> None:
        is_assumed = self._evidence.confirmation is Confirmation.ASSUMED
        self._assuming = _ASSUMING.set(self._exchange if is_assumed else None)
        self._previous = CURRENT_SESSIONS.set(self._sessions)

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        CURRENT_SESSIONS.reset(self._previous)
        _ASSUMING.reset(self._assuming)
        if error_type is Withdrawn:  # nothing has validated what its runs have read
            self._exchange.evidence = self._evidence
