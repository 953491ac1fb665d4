"""What the node has verified about the credentials of one request."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from msgspec import Struct

from ..messages.message import Caller, TokenIdentity
lazy from ...txn.sessions import Session, SessionToken


class Confirmation(Enum):
    """What the store has said about a session. `session_confirmation.py` has the transitions."""

    UNREAD = auto()
    ASSUMED = auto()
    """It counts as valid for now, and the handler's own transaction reads it first."""
    DOUBTED = auto()
    """That assumption may be wrong. Nothing has run, and the request must be admitted again."""
    VALID = auto()
    REVOKED = auto()


class HandlerVerdict(NamedTuple):
    """The caller according to the `[authenticate]` handlers.

    They need not run again before `valid_until`, and never hash the `checked_passwords` again.
    """

    caller: Caller
    valid_until: float
    checked_passwords: dict[tuple[str, str], bool]


class Evidence(Struct, frozen=True):
    """The result of the step `verify_credentials`, from which `Authenticator` derives the caller.

    * `bearer`: the identity in a valid bearer token. `token_error`: why the token is invalid.
    * `session`: the session that is, or was, `ASSUMED`. `cookie`: the request's cookie then.
    * `roles`: what the `[session_roles]` handler gives the session, or None if that is unknown.
    * `transfer`: the caller that was admitted to an upload or download. From then on, nothing
      expires that was valid when the request arrived.
    """

    bearer: TokenIdentity | None = None
    token_error: str = ""
    confirmation: Confirmation = Confirmation.UNREAD
    session: Session | None = None
    cookie: SessionToken | None = None
    roles: tuple[str, ...] | None = None
    verdict: HandlerVerdict | None = None
    transfer: Caller | None = None


def sessions_of(bearer: TokenIdentity | None, cookie: SessionToken | None) -> list[Session]:
    """Return the sessions of a token and a cookie. The first one is the caller."""
    return ([bearer.session] if bearer else []) + ([cookie.session] if cookie else [])
