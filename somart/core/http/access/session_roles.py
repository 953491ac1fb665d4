"""Runs a program's `[session_roles]` handler (design/identity.md)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ...context.call_context import Identity, fields_of
from ...errors import SomaError, error_status
from ...txn.outcomes.caught_failures import result_of
from ...txn.sessions import Session, reject_ambiguous_role
from ...txn.transaction import CURRENT
from ...validation.claims import typed_claims
from ...validation.mismatch import TypeMismatch
from ...values.json_codec import parse_json
from ..auth.credential_cache import CredentialCache
from ..messages.message import Request

if TYPE_CHECKING:
    from ...executor.app import App

Roles = tuple[str, ...]


class SessionRoles:
    """The current roles of the sessions and tokens that a program has issued."""

    def __init__(self, app: App, handler: tuple[str, str]) -> None:
        self._app = app
        self.ready = app.ready(*handler)
        _, self._method = app.lookup(*handler)  # without straight-line code, which owns a call
        self._latest: CredentialCache[Roles] = CredentialCache()

    def expected(self, session: Session) -> Roles:
        """Return the roles that a session has last had. Only `read` says what it has now."""
        return self._latest.get(str(session.id)) or ()

    async def read(self, session: Session, caller: Identity) -> Roles | None:
        """Return a session's roles as the current transaction sees them. Raises SomaError."""
        transaction = CURRENT.get()
        rows_read = transaction.rows_read
        roles = await self.of(caller)
        transaction.rows_read = rows_read  # the limits on the request's handler exclude these
        if roles is not None and roles != self.expected(session):
            self._latest.put(str(session.id), roles)
        return roles

    async def of(self, caller: Identity) -> Roles | None:
        """Run the handler in the current transaction. Return None if it rejects the caller."""
        record = self._app.codecs.of(self.ready.info.types[0])
        try:
            argument = typed_claims(record, fields_of(caller))
        except TypeMismatch:
            return None
        try:
            roles = tuple(await result_of(self._method(argument)))
        except SomaError as error:
            if error_status(error) >= 500:
                raise
            return None
        reject_ambiguous_role(self.ready.info.name, roles)
        return roles


def login_of(request: Request, session: Session) -> Identity | None:
    """Return a request's caller as of the login, or None if a provider states the roles."""
    if (bearer := request.bearer) is not None:
        return Identity(bearer.user, bearer.roles, bearer.claims) if bearer.is_own else None
    return Identity(session.user, session.roles, parse_json(session.claims or "{}"))
