"""Runs a program's `[session_roles]` handler (design/access-control.md)."""

from dataclasses import dataclass

from ...context.call_context import Identity, fields_of
from ...errors import SomaError, error_status
from ...txn.outcomes.caught_failures import result_of
from ...txn.sessions import Session, reject_ambiguous_role
from ...txn.transaction import CURRENT
from ...validation.claims import typed_claims
from ...validation.mismatch import TypeMismatch
from ...values import Value
from ...values.json_codec import parse_json
from ..auth.credential_cache import CredentialCache
from ..messages.message import TokenIdentity
lazy from ...executor.app import App

Roles = tuple[str, ...]


@dataclass(slots=True)
class KnownSession:
    """The handler's `argument` for a session, and the `roles` that it has last given.

    The argument is None if the session's claims do not fit the program's own `Caller`.
    """

    argument: Value
    roles: Roles = ()


class SessionRoles:
    """The current roles of the sessions and tokens that a program has issued."""

    def __init__(self, app: App, handler: tuple[str, str]) -> None:
        self.ready = app.ready(*handler)
        _, self._method = app.lookup(*handler)  # without straight-line code, which owns a call
        self._caller_type = app.codecs.of(self.ready.info.types[0])
        self._sessions: CredentialCache[KnownSession] = CredentialCache()

    def known(self, bearer: TokenIdentity | None, session: Session) -> KnownSession | None:
        """Return what is known of a request's session, or None if a provider states its roles."""
        if bearer is not None and not bearer.is_own:
            return None
        if (known := self._sessions.get(str(session.id))) is None:
            claims = parse_json(session.claims or "{}") if bearer is None else bearer.claims
            known = self.of_login(Identity(session.user, session.roles, claims))
            self._sessions.put(str(session.id), known)
        return known

    def of_login(self, caller: Identity) -> KnownSession:
        """Return a new session, whose claims are in their JSON form."""
        try:
            return KnownSession(typed_claims(self._caller_type, fields_of(caller)))
        except TypeMismatch:
            return KnownSession(None)

    async def read(self, session: KnownSession) -> Roles | None:
        """Run the handler in the current transaction. None: it rejects the session.

        Raises SomaError if it fails.
        """
        if session.argument is None:
            return None
        transaction = CURRENT.get()
        rows_read = transaction.rows_read
        try:
            roles = tuple(await result_of(self._method(session.argument)))
        except SomaError as error:
            if error_status(error) >= 500:
                raise
            return None
        transaction.rows_read = rows_read  # the limits on the request's handler exclude these
        reject_ambiguous_role(self.ready.info.name, roles)
        session.roles = roles
        return roles
