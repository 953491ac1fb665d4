"""Who calls, and whether that one may: decided on the headers and the raw body, before anything
else of a request is read. No I/O.

A caller shows a key (`Authorization: Bearer …`, `X-API-Key`), the cookie of a session, or signs the
body. A cookie comes along with whatever a page of elsewhere makes a browser send, so it counts only
for requests that no such page can have made.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from ..model.program_spec import AccessPolicy, HandlerInfo
from ..storage.table import TableEntry
from ..txn.transaction import SESSION
from ..validation.request_type import HTTP
from ..values import Value
from .auth.credentials import Credentials
from .cors import CorsPolicy
from .message import Headers, Request, RequestRejected, Response
from .request_value import cookies_of, value_of
from .trusted_proxies import TrustedProxies

_READING = frozenset({"GET", "HEAD"})
_OWN_PAGES = frozenset({b"same-origin", b"none"})
"""`Sec-Fetch-Site` of what a page of this host sends, or somebody who types an address."""

_BEARER = re.compile(r"bearer +(\S+)", re.IGNORECASE)
_KEY_HEADER = b"x-api-key"
_UPGRADE = b"upgrade"
"""A WebSocket begins with a GET, and then changes what it likes."""


class Caller(NamedTuple):
    """Who calls, as far as it is known. `proof` are the headers that say so; `stale`: the session
    of the caller is to be renewed."""

    user: str | None = None
    roles: tuple[str, ...] = ()
    proof: frozenset[bytes] = frozenset()
    stale: bool = False
    refusal: str = ""
    """Why a session that is valid does not count for this request."""


NOBODY = Caller()


class Authenticator:
    """Decides for the handlers of one program."""

    def __init__(
        self, program: str, credentials: Credentials, origins: CorsPolicy, proxies: TrustedProxies
    ) -> None:
        self._program = re.sub(r"[^A-Za-z0-9_-]", "_", program)
        self._credentials = credentials
        self._origins = origins
        self._proxies = proxies
        self._proxied = bool(proxies)

    def admit(self, info: HandlerInfo, request: Request, sender: str) -> Caller:
        """Who calls. Raises Refused: 401 when nobody is known, 403 when the role is missing."""
        caller = self._caller(info, request, sender)
        access = info.access
        if access is None:
            return caller
        if access.signed and not self._is_signed(access, request):
            wanted = " or ".join(access.signed)
            raise self._unauthorized(f"the signature of {wanted} is missing, wrong or too old")
        if (access.user or access.roles) and caller.user is None:
            if caller.refusal:
                raise RequestRejected(403, caller.refusal, closes=False)
            raise self._unauthorized("log in first, or send a key: Authorization: Bearer …")
        if access.roles and not set(access.roles) & set(caller.roles):
            wanted = " or ".join(access.roles)
            raise RequestRejected(403, f"this takes the role {wanted}", closes=False)
        return caller

    def _unauthorized(self, reason: str) -> RequestRejected:
        challenge = (("WWW-Authenticate", f'Bearer realm="{self._program}"'),)
        return RequestRejected(401, reason, closes=False, headers=challenge)

    def _is_signed(self, access: AccessPolicy, request: Request) -> bool:
        headers = {n.decode("latin-1"): v.decode("latin-1") for n, v in request.headers.items()}
        webhooks = self._credentials.webhooks
        known = [webhooks[name] for name in access.signed if name in webhooks]
        return True in [webhook.signed(headers, request.body) for webhook in known]

    def address(self, request: Request, sender: str) -> str:
        """Where a client is: what a trusted proxy says, else the other end of the connection."""
        return self._proxies.caller(request, sender) if self._proxied else sender

    # --- who calls -------------------------------------------------------------------------------

    def _caller(self, info: HandlerInfo, request: Request, sender: str) -> Caller:
        shown = _key_of(request.headers)
        keys = self._credentials.keys
        if shown is not None and keys is not None:
            name, text = shown
            found = keys.find(text)
            if found is not None:
                return Caller(found.user, found.roles, frozenset({name}))
        token = cookies_of(request).get(self.cookie_name(request, sender))
        session = None if token is None else self._credentials.sessions.read(str(token))
        if session is None:
            return NOBODY
        reason = self._csrf_reason(info, request)
        if reason:
            return Caller(refusal=reason)
        return Caller(session.user, session.roles, stale=session.stale)

    def _csrf_reason(self, info: HandlerInfo, request: Request) -> str:
        """Why a session does not count for a request that a page of elsewhere may have made; empty
        when none can have."""
        site = request.headers.get(b"sec-fetch-site")
        if site in _OWN_PAGES:
            return ""
        if request.method in _READING and _UPGRADE not in request.headers:
            if not info.changes:
                return ""
            return f"'{info.name}' changes something: with a session it takes POST"
        if not self._origins.trusts(request):
            return "a page of elsewhere may not use the session of this one"
        return ""

    # --- sessions --------------------------------------------------------------------------------

    def cookie_name(self, request: Request, sender: str) -> str:
        """Programs on other ports of a host get the same cookies, so each has a name of its own.
        Over HTTPS the browser itself keeps other hosts of the domain from setting it."""
        prefix = "__Host-" if self._proxies.secure(request, sender) else ""
        return f"{prefix}{self._program}_session"

    def sign(
        self,
        response: Response,
        signed: Mapping[Any, TableEntry | None],
        request: Request,
        sender: str,
    ) -> None:
        """Lets an answer begin or end a session, as the handler has `signed` somebody in or out."""
        if SESSION in signed:
            entry = signed[SESSION]
            user, roles = (None, ()) if entry is None else entry.value
            response.headers += self._cookie(request, sender, user, roles)

    def renew_session(
        self, response: Response, caller: Caller, request: Request, sender: str
    ) -> Response:
        """The answer to a known caller, which no cache may give to others. A session that is in use
        goes on."""
        if caller.user is None:
            return response
        given = {name.lower() for name, _ in response.headers}
        if caller.stale and "set-cookie" not in given:
            response.headers += self._cookie(request, sender, caller.user, caller.roles)
        if "cache-control" not in given:
            response.headers += (("Cache-Control", "private, no-cache"),)
        return response

    def _cookie(
        self, request: Request, sender: str, user: str | None, roles: tuple[str, ...]
    ) -> Headers:
        sessions = self._credentials.sessions
        name = self.cookie_name(request, sender)
        token = "" if user is None else sessions.token(user, roles)
        age = 0 if user is None else int(sessions.lifetime)
        secure = "; Secure" if name.startswith("__Host-") else ""
        cookie = f"{name}={token}; Path=/; Max-Age={age}; HttpOnly; SameSite=Lax{secure}"
        return (("Set-Cookie", cookie),)

    # --- the request as a value ------------------------------------------------------------------

    def value(
        self, caller: Caller, request: Request, path: str, sender: str, via: str = HTTP
    ) -> dict[str, Value]:
        """What a parameter `req: Request` holds."""
        own = self.cookie_name(request, sender)
        found = value_of(request, path, via, caller.proof)
        found["cookies"] = {k: v for k, v in found["cookies"].items() if k != own}
        found["ip"] = self._proxies.caller(request, sender)
        found["user"], found["roles"] = caller.user, list(caller.roles)
        return found


def _key_of(headers: Mapping[bytes, bytes]) -> tuple[bytes, str] | None:
    """The key that a caller shows, and the header that it is in."""
    bearer = _BEARER.fullmatch(headers.get(b"authorization", b"").decode("latin-1").strip())
    if bearer is not None:
        return b"authorization", bearer[1]
    if _KEY_HEADER in headers:
        return _KEY_HEADER, headers[_KEY_HEADER].decode("latin-1").strip()
    return None
