"""Authentication and authorization, decided on the headers and the raw body before the rest of a
request is parsed. Only `verify_token` may wait, for an identity provider's keys.

A caller sends an API key (`Authorization: Bearer …`, `X-API-Key`), a bearer token or a session
cookie, has been identified by an `[authenticate]` handler, or signs the body. Browsers attach
cookies to requests that other sites trigger, so a cookie counts only for requests that no such site
can have made.
"""

import re
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import unquote_to_bytes

from msgspec.structs import replace

from ...context.call_context import KEY_OPERATOR_ROLE, OPERATOR_ROLE, READ_ONLY_OPERATOR
from ...model.program_spec import AccessPolicy, HandlerInfo
from ...storage.rows import TableEntry
from ...txn.sessions import Session, SessionToken
from ...txn.transaction import SESSION
from ...validation.claims import typed_claims
from ...validation.declared_types import Type
from ...validation.dispatcher import ROLE, SIGNATURE, Principal, denial
from ...validation.mismatch import TypeMismatch
from ...validation.request_type import HTTP
from ...values import Value
from ...values.json_codec import parse_json
from ..auth.credential_sources import HEADER, SCHEME, AuthenticatingHandler
from ..auth.credentials import Credentials
from ..messages.cors import CorsPolicy
from ..messages.message import Caller as Caller
from ..messages.message import Headers, Request, RequestRejected, Response
from ..messages.trusted_proxies import TrustedProxies
from ..routes.request_value import cookies_of, value_of
from .evidence import Confirmation, Evidence, sessions_of
lazy from .exchange import Exchange

_READING = frozenset({"GET", "HEAD"})
_OWN_PAGES = frozenset({b"same-origin", b"none"})
"""`Sec-Fetch-Site` of requests from a page of this host, or from the address bar."""
_SENT_BY_BROWSERS = frozenset({b"origin", b"referer", b"sec-fetch-site"})

_BEARER = re.compile(r"bearer +(\S+)", re.IGNORECASE)
_AUTHORIZATION = b"authorization"
_BY_TOKEN = frozenset({_AUTHORIZATION})
_KEY_HEADER = b"x-api-key"
_UPGRADE = b"upgrade"
"""A WebSocket starts with a GET, but its messages may write."""
_PROTOCOLS = b"sec-websocket-protocol"
_JWT_OR_KEY = r"[\w-]+\.[\w-]+\.[\w-]*|soma_[\w-]+"
_OPAQUE = r"[\w.~+/=%-]+"
_SCOPE = re.compile(r"[!#-\[\]-~]+")
"""What the `scope` of a challenge can name (RFC 6750 §3)."""

NOBODY = Caller()


class Authenticator:
    """Authenticates the callers of one program and checks the access policy of each handler."""

    def __init__(
        self,
        program: str,
        cookie_name: str,
        credentials: Credentials,
        origins: CorsPolicy,
        proxies: TrustedProxies,
        is_revoked: Callable[[Evidence, Session], bool],
        claims: Type,
        handlers: Sequence[AuthenticatingHandler] = (),
        reads_url: bool = False,
        reads_roles: bool = False,
    ) -> None:
        self._reads_roles = reads_roles
        self.handlers = handlers
        self.credential_headers = [part.name for part in handlers if part.source == HEADER]
        self._reads_url = reads_url
        self._scheme = next((part.name for part in handlers if part.source == SCHEME), "Bearer")
        has_opaque_tokens = any(handler.takes_bearer for handler in handlers)
        self._takes_bearer = bool(credentials.tokens or credentials.keys or has_opaque_tokens)
        self._token_pattern = _OPAQUE if has_opaque_tokens else _JWT_OR_KEY
        self.has_providers = bool(credentials.tokens and credentials.tokens.providers)
        self.has_keys = credentials.keys is not None
        self._claims = claims
        self._has_typed_claims = type(claims) is not Type
        self._program = re.sub(r"[^A-Za-z0-9_-]", "_", program)
        self._cookie_name = cookie_name
        self._credentials = credentials
        self._origins = origins
        self._proxies = proxies
        self._proxied = bool(proxies)
        self._is_revoked = is_revoked

    def admit(self, info: HandlerInfo, exchange: Exchange, dashboard: bool = False) -> Caller:
        """Set and return the caller. Raises RequestRejected: 401 if unknown, 403 without the role.

        For the `dashboard`, the caller need not have the claims that the program declares.
        """
        request, evidence = exchange.request, exchange.evidence
        caller = self._operator(info, exchange) if dashboard else self.typed_caller(info, exchange)
        if not caller.proof:
            unaccepted = "" if evidence.verdict is None else evidence.verdict.caller.problem
            if unaccepted or self._token_for(info, request) is not None:
                raise self._invalid(request, evidence.token_error or unaccepted or caller.problem)
        # A stream or an upload is admitted repeatedly, and must not go on anonymously.
        if exchange.caller is not None and exchange.caller.user not in (None, caller.user):
            raise self._unauthorized("the session has ended", caller.problem)
        if info.access is not None and self._credentials.webhooks:
            caller = caller._replace(signers=self._signers(info.access, exchange))
        exchange.caller = caller
        denied = denial(info, Principal(caller.user, caller.roles, caller.is_signed_by))
        if denied is None:
            return caller
        wanted = " or ".join(denied.names)
        if denied.missing == SIGNATURE:
            reason = f"the signature of {wanted} is missing, invalid or expired"
            raise self._unauthorized(reason, reason)
        if denied.missing == ROLE:
            detail = f"requires role {wanted}, and {caller.user} has {list(caller.roles)}"
            scope = " ".join(filter(_SCOPE.fullmatch, denied.names[:1]))
            challenge = (
                self.challenge(error="insufficient_scope", scope=scope) if caller.proof else ()
            )
            raise RequestRejected(
                403, f"requires role {wanted}", closes=False, headers=challenge, detail=detail
            )
        if caller.rejection:
            raise RequestRejected(403, caller.rejection, closes=False, detail=caller.rejection)
        reason = f"authentication required: log in, or send {self._expected_header()} …"
        raise self._unauthorized(reason, caller.problem, _key_of(request.headers) is not None)

    def _operator(self, info: HandlerInfo, exchange: Exchange) -> Caller:
        """Return a dashboard's caller. A provider's roles count only through `operator_role`."""
        caller, bearer = self.identify(info, exchange), exchange.evidence.bearer
        if bearer is not None and not bearer.is_own:
            roles = [OPERATOR_ROLE] if bearer.is_operator else []
            if bearer.is_read_only_operator:
                roles.append(READ_ONLY_OPERATOR)
            return caller._replace(roles=tuple(roles))
        if KEY_OPERATOR_ROLE in caller.roles and self._by_key(exchange.request) is not None:
            return caller._replace(roles=(*caller.roles, OPERATOR_ROLE))
        return caller

    def _invalid(self, request: Request, problem: str) -> RequestRejected:
        """Return the 401 for a token or password that identifies nobody."""
        message = "the token is invalid or has expired"
        sent = request.headers.get(b"authorization", b"").lower()
        if sent.startswith(b"basic ") and any(handler.is_basic for handler in self.handlers):
            message = "the user name or password is wrong"
        return self._unauthorized(message, f"invalid token: {problem}", invalid=True)

    def _expected_header(self) -> str:
        """Return the start of a header that this program accepts as a credential."""
        names = {handler.source: handler.name for handler in reversed(self.handlers)}
        if HEADER in names and SCHEME not in names and not self._takes_bearer:
            return f"{names[HEADER]}:"
        return f"Authorization: {self._scheme}"

    def typed_caller(self, info: HandlerInfo, exchange: Exchange) -> Caller:
        """Return the caller with the claims that the program sees, or nobody if they do not fit."""
        caller = self.identify(info, exchange)
        if not self._has_typed_claims or caller.user is None:
            return caller
        try:
            return caller._replace(claims=typed_claims(self._claims, caller.claims or {}))
        except TypeMismatch as error:
            if caller.claims is None and not info.requests:  # such as an API key
                return caller
            return Caller(problem=claims_problem(error))

    def _unauthorized(self, reason: str, detail: str, invalid: bool = False) -> RequestRejected:
        """Return a 401 with its challenge (RFC 6750 §3.1)."""
        challenge = self.challenge(error="invalid_token" if invalid else "")
        return RequestRejected(401, reason, closes=False, headers=challenge, detail=detail)

    def challenge(self, **parameters: str) -> Headers:
        """Return the `WWW-Authenticate` header, with those parameters that are not empty."""
        more = "".join(f', {name}="{value}"' for name, value in parameters.items() if value)
        return (("WWW-Authenticate", f'{self._scheme} realm="{self._program}"{more}'),)

    def _signers(self, access: AccessPolicy, exchange: Exchange) -> frozenset[str]:
        """Return those of the senders that an access rule names who have signed the request."""
        request, transfer = exchange.request, exchange.evidence.transfer
        senders = [*group for group in access.signer_groups]
        # A signature of a handshake says nothing about the messages.
        if not senders or opens_socket(request):
            return frozenset()
        if transfer is not None and transfer.signers:
            return transfer.signers  # their timestamp may be too old by now
        headers = {n.decode("latin-1"): v.decode("latin-1") for n, v in request.headers.items()}
        webhooks = self._credentials.webhooks
        known = [name for name in senders if name in webhooks]
        return frozenset(name for name in known if webhooks[name].signed(headers, request.body))

    def address(self, request: Request) -> str:
        """Return the client's address: the one a trusted proxy reports, else the peer's."""
        return self._proxies.caller(request) if self._proxied else request.sender

    # --- identifying the caller ------------------------------------------------------------------

    async def verify_token(self, info: HandlerInfo, exchange: Exchange) -> None:
        """Verify the request's bearer token for `admit`. Raises RequestRejected (503)."""
        if info.identifies_caller and self._takes_bearer:
            exchange.request = _with_browser_token(info, exchange.request, self._token_pattern)
            await self._verify(exchange)

    async def _verify(self, exchange: Exchange) -> None:
        tokens, token = self._credentials.tokens, self._token_for(None, exchange.request)
        if tokens is not None and token is not None and exchange.evidence.bearer is None:
            verified = tokens.recall(token) or await tokens.verify(token)
            if isinstance(verified, str):
                exchange.evidence = replace(exchange.evidence, token_error=verified)
            else:
                exchange.evidence = replace(exchange.evidence, bearer=verified)

    def _recalls(self, token: str, exchange: Exchange) -> bool:
        """Return whether a token is known to be valid, and then add it to the evidence."""
        if exchange.evidence.bearer is not None:
            return True
        tokens = self._credentials.tokens
        if tokens is None or (bearer := tokens.recall(token)) is None:
            return False
        exchange.evidence = replace(exchange.evidence, bearer=bearer)
        return True

    def recall_token(self, info: HandlerInfo, exchange: Exchange) -> bool:
        """Return whether `admit` needs neither `verify_token` nor an `[authenticate]` handler."""
        request = exchange.request
        if (token := self._token_for(info, request)) is not None:
            return self._recalls(token, exchange)
        if self._takes_bearer and _may_have_browser_token(request):
            return False
        return not (self.handlers and self.needs_handler(info, exchange))

    async def revocable(self, exchange: Exchange) -> list[Session]:
        """Return what `sign_out()` revokes, also in a handler that ignores who calls it."""
        with suppress(RequestRejected):  # such a handler does not depend on the provider
            await self._verify(exchange)
        return self.sessions(exchange)

    def recall_revocable(self, exchange: Exchange) -> list[Session] | None:
        """Return what `revocable` would, or None if that or the response may have to wait."""
        token = self._token_for(None, exchange.request)
        if self.has_providers or (token is not None and not self._recalls(token, exchange)):
            return None
        return self.sessions(exchange)

    def sessions(self, exchange: Exchange) -> list[Session]:
        """Return the sessions of the verified token and the cookie. The first one is the caller."""
        return sessions_of(exchange.evidence.bearer, self.session_token(exchange))

    def may_know(self, exchange: Exchange) -> bool:
        """Return whether a session, an API key or a verified token may identify the caller."""
        request = exchange.request
        if self.may_have_session(request) or exchange.evidence.bearer is not None:
            return True
        return self._credentials.keys is not None and _key_of(request.headers) is not None

    def may_be_revoked(self, request: Request) -> bool:
        """Return whether the request has a session cookie or a token, without verifying them.

        A request that may revoke a provider's tokens counts too, because its response has to wait.
        """
        if self.has_providers and request.method != "GET":
            return True
        return self.may_have_session(request) or self._token_for(None, request) is not None

    def needs_handler(self, info: HandlerInfo, exchange: Exchange) -> bool:
        """Return whether the `[authenticate]` handlers must run: no valid token or key precedes."""
        if not (self.handlers and info.identifies_caller):
            return False
        return exchange.evidence.bearer is None and self._by_key(exchange.request) is None

    def _by_key(self, request: Request) -> Caller | None:
        keys = self._credentials.keys
        if keys is None or (sent := _key_of(request.headers)) is None:
            return None
        if (key := keys.find(sent[1])) is None:
            return None
        claims = parse_json(key.claims) if key.claims else None
        return Caller(key.user, key.roles, frozenset({sent[0]}), claims=claims)

    def _token_for(self, info: HandlerInfo | None, request: Request) -> str | None:
        """Return the request's bearer token, if it matters to the handler who calls."""
        tokens = self._credentials.tokens
        if tokens is None or (info is not None and not info.identifies_caller):
            return None
        scheme, _, token = request.headers.get(_AUTHORIZATION, b"").decode("latin-1").partition(" ")
        return token.strip() if scheme.lower() in tokens.schemes else None

    def identify(self, info: HandlerInfo, exchange: Exchange) -> Caller:
        """Return the user that a token, an API key, a handler or a session proves, or nobody."""
        request, evidence = exchange.request, exchange.evidence
        if (bearer := evidence.bearer) is not None:
            has_expired = (self._credentials.clock or time.time)() >= bearer.expires
            if has_expired and evidence.transfer is None:
                return Caller(problem="it has expired")
            if self._is_revoked(evidence, bearer.session):
                return Caller(problem="sign_out has revoked it")
            caller = Caller(bearer.user, bearer.roles, _BY_TOKEN, claims=bearer.claims)
            return self._with_current_roles(caller, evidence) if bearer.is_own else caller
        if (key_holder := self._by_key(request)) is not None:
            return key_holder
        if evidence.verdict is not None and evidence.verdict.caller.user is not None:
            return evidence.verdict.caller
        token = self.session_token(exchange)
        if token is None:
            if self.may_have_session(request):
                return Caller(problem="the session cookie is invalid or has expired")
            return Caller(problem="the API key is unknown") if _key_of(request.headers) else NOBODY
        session = token.session
        if self._is_revoked(evidence, session):
            return Caller(problem="sign_out has revoked the session")
        reason = self.csrf_reason(info, request)
        if reason:
            return Caller(rejection=reason)
        claims = parse_json(session.claims) if session.claims else None
        caller = Caller(session.user, session.roles, token=token, claims=claims)
        return self._with_current_roles(caller, evidence)

    def _with_current_roles(self, caller: Caller, evidence: Evidence) -> Caller:
        if not self._reads_roles:
            return caller
        if evidence.roles is None:
            return Caller(problem="the [session_roles] handler has not accepted it")
        return caller._replace(roles=evidence.roles)

    def csrf_reason(self, info: HandlerInfo, request: Request) -> str:
        """Return why another site may have triggered this request, or "" if none can have."""
        site = request.headers.get(b"sec-fetch-site")
        if site in _OWN_PAGES:
            return ""
        if request.method in _READING and _UPGRADE not in request.headers and not info.effects:
            return ""
        if not self._origins.trusts(request):
            return "cross-origin requests cannot use the session cookie"
        return ""

    # --- sessions --------------------------------------------------------------------------------

    def cookie_name(self, request: Request) -> str:
        """Return the name of the session cookie.

        Cookies are shared by all ports of a host, so the default includes the program's name. Over
        HTTPS the `__Host-` prefix keeps other hosts of the domain from setting it.
        """
        return ("__Host-" if self._proxies.secure(request) else "") + self._cookie_name

    def may_have_session(self, request: Request) -> bool:
        """Return whether the request has a session cookie, without verifying it."""
        return self._cookie_name.encode() in request.headers.get(b"cookie", b"")

    def session_token(self, exchange: Exchange) -> SessionToken | None:
        """Return the request's signed and unexpired session, whether revoked or not."""
        request, evidence = exchange.request, exchange.evidence
        if evidence.confirmation is Confirmation.ASSUMED:  # it was verified a moment ago
            return evidence.cookie
        if not self.may_have_session(request):
            return None
        if evidence.transfer is not None and evidence.transfer.token is not None:
            return evidence.transfer.token
        token = cookies_of(request).get(self.cookie_name(request))
        return None if token is None else self._credentials.sessions.read(token)

    def other_cookies(self, request: Request) -> dict[str, str]:
        """Return the cookies of a request without the session cookie."""
        own = self.cookie_name(request)
        return {name: value for name, value in cookies_of(request).items() if name != own}

    def sign(
        self, response: Response, signed: Mapping[Any, TableEntry | None], request: Request
    ) -> None:
        """Set or clear the session cookie, if the handler has signed a user in or out."""
        if SESSION not in signed:
            return
        if (entry := signed[SESSION]) is not None:
            response.headers += self.session_cookie(request, entry.value)
            return
        if not _SENT_BY_BROWSERS.isdisjoint(request.headers):
            # The open page enters the back/forward cache only after `Clear-Site-Data` has acted.
            # Chromium discards it if a cookie has changed, but a deletion alone is not enough for
            # the page to which the login has redirected.
            response.headers += (cookie_header(self.cookie_name(request), "", 1),)
        response.headers += self.session_cookie(request, None)
        response.headers += (("Clear-Site-Data", '"cache"'),)

    def renewal(self, caller: Caller, exchange: Exchange) -> Headers:
        """Return the header that renews the caller's session cookie, if that is stale."""
        token = caller.token
        # The session may have been revoked while the handler ran.
        if token and token.stale and not self._is_revoked(exchange.evidence, token.session):
            return self.session_cookie(exchange.request, token.session)
        return ()

    def session_cookie(self, request: Request, session: Session | None) -> Headers:
        """Return the header that sets or clears the session. Raises ValueError if too long."""
        signer = self._credentials.sessions
        name = self.cookie_name(request)
        token = "" if session is None else signer.token(session)
        age = 0 if session is None else max(0, round(signer.seconds_left(session)))
        return (cookie_header(name, token, age),)

    # --- the request as a value ------------------------------------------------------------------

    def value(
        self, caller: Caller, request: Request, path: str, via: str = HTTP
    ) -> dict[str, Value]:
        """Return the value of a parameter `req: Request`."""
        fields = value_of(request, path, via, caller.proof)
        if fields["cookies"]:
            fields["cookies"].pop(self.cookie_name(request), None)
        fields["ip"] = self._proxies.caller(request)
        if self._reads_url:
            fields["url"] = self._proxies.url(request, path)
        fields["user"], fields["roles"] = caller.user, list(caller.roles)
        fields["claims"] = caller.claims or {}
        return fields


def opens_socket(request: Request) -> bool:
    """Return whether a request is the handshake of a WebSocket."""
    return request.headers.get(_UPGRADE, b"").lower() == b"websocket"


def cookie_header(name: str, value: str, seconds: int) -> tuple[str, str]:
    """Return the header that sets a cookie which scripts cannot read."""
    secure = "; Secure" if name.startswith("__Host-") else ""
    attributes = f"Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}"
    return "Set-Cookie", f"{name}={value}; {attributes}"


def claims_problem(error: TypeMismatch) -> str:
    """Describe mistyped claims for the log, without their values."""
    wrong = "; ".join(f"{problem.prefix}expected {problem.wanted}" for problem in error.problems)
    return f"the claims do not match the type Claims: {wrong}"


def _may_have_browser_token(request: Request) -> bool:
    return "access_token=" in request.target or _PROTOCOLS in request.headers


def _with_browser_token(info: HandlerInfo, request: Request, pattern: str) -> Request:
    """Move the token of an `EventSource` or `WebSocket`, which cannot set headers, into its header.

    Neither the handler nor the log sees it afterwards.
    """
    headers = request.headers
    if _AUTHORIZATION in headers or request.method != "GET":
        return request
    in_query = re.compile(rf"(?:^|&)access_token=({pattern})(?=&|$)", re.ASCII)
    in_protocols = re.compile(rf"(?i)(?<=\bbearer) *, *({pattern})".encode())
    if offered := in_protocols.search(headers.get(_PROTOCOLS, b"")):
        others = in_protocols.sub(b"", headers[_PROTOCOLS])
        moved = {_PROTOCOLS: others, _AUTHORIZATION: b"Bearer " + offered[1]}
        return replace(request, headers={**headers, **moved})
    is_stream = _UPGRADE in headers or b"text/event-stream" in headers.get(b"accept", b"")
    sent = in_query.search(request.query)
    if not (sent and is_stream) or "access_token" in info.params:
        return request
    query = in_query.sub("", request.query).lstrip("&")
    headers = {**headers, _AUTHORIZATION: b"Bearer " + unquote_to_bytes(sent[1])}
    return replace(request, target=f"{request.path}?{query}".removesuffix("?"), headers=headers)


def _key_of(headers: Mapping[bytes, bytes]) -> tuple[bytes, str] | None:
    """Return the header that carries an API key, and the key."""
    bearer = _BEARER.fullmatch(headers.get(_AUTHORIZATION, b"").decode("latin-1").strip())
    if bearer is not None:
        return _AUTHORIZATION, bearer[1]
    if _KEY_HEADER in headers:
        return _KEY_HEADER, headers[_KEY_HEADER].decode("latin-1").strip()
    return None
