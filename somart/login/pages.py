"""The pages `/auth/NAME/login` and `/auth/NAME/callback`, which end in a session.

A login in progress is a signed cookie, so any node can finish it (design/access-control.md).
"""

import hmac
import re
import secrets
import time
from collections.abc import Mapping
from contextlib import suppress
from urllib.parse import quote

import jwt
from msgspec.structs import replace

from ..core.base import limits
from ..core.context.call_context import (
    DASHBOARD_ROLES,
    OPERATOR_ROLE,
    SYSTEM,
    call_scope,
    fields_of,
    name_of_user,
)
from ..core.errors import type_error
from ..core.executor.transaction_loop import awaits_only_memory, memory_only
from ..core.http.access.authenticator import claims_problem, cookie_header
from ..core.http.access.handler_authentication import caller_of
from ..core.http.auth.credentials import Credentials
from ..core.http.messages.body_parsing import parse_query
from ..core.http.messages.message import (
    TEXT_TYPE,
    Caller,
    Headers,
    Request,
    Response,
    TokenIdentity,
)
from ..core.http.messages.trusted_proxies import TrustedProxies
from ..core.http.routes.request_value import cookies_of
from ..core.http.routes.response_builder import reply
from ..core.txn.outcomes.caught_failures import result_of
from ..core.txn.sessions import Session, reject_ambiguous_role
from ..core.txn.transaction import CURRENT, fetched
from ..core.validation.claims import claims_codec, typed_claims, wire_claims
from ..core.validation.declared_types import RecordType, Type
from ..core.validation.mismatch import TypeMismatch
from ..core.validation.results import is_response
from ..core.values import Value
from ..core.values.json_codec import parse_json, to_json
from .code_flow import CodeFlow, LoginAttempt, login_failed
lazy from ..core.executor.app import App, BoundHandler
lazy from ..core.http.access.authenticator import Authenticator
lazy from ..core.http.access.exchange import Exchange, Wait

_LOCAL_PATH = re.compile(r"/(?!/)[^\\\x00-\x1f\x7f]*")
"""Browsers read `//host` and `/\\host` as another site, and skip control characters."""
_HOST = re.compile(r"[\w.:\[\]-]{1,255}", re.ASCII)
_URL_CHARACTERS = "%/:?#[]@!$&'()*+,;="
_STATE_IN_NAME = 8
"""Each attempt has its own cookie, so that logins in two tabs do not disturb each other."""


class LoginPages:
    """Serves the logins of all of a program's providers."""

    def __init__(
        self,
        app: App,
        credentials: Credentials,
        gate: Authenticator,
        proxies: TrustedProxies,
        wait_until_open: Wait,
    ) -> None:
        self._app = app
        self._flows: Mapping[str, CodeFlow] = credentials.logins
        self._signer = credentials.sessions
        self._gate = gate
        self._wait_until_open = wait_until_open
        self._proxies = proxies
        self.paths = {
            f"/auth/{name}/{step}" for name in self._flows for step in ("login", "callback")
        }

    async def respond(self, path: str, exchange: Exchange) -> Response:
        """Serve one of `paths`. Raises RequestRejected, or the SomaError of a login handler."""
        request = exchange.request
        if request.method != "GET":  # a link checker's HEAD must not use up the code
            return Response(405, b"method not allowed", TEXT_TYPE, (("Allow", "GET"),))
        provider, step = path.split("/")[2:]
        query = dict(parse_query(request.query))
        exchange.request = replace(request, target=request.path)  # keeps the code out of the log
        if step == "login":
            location, cookies = await self._begin(provider, query, request)
        else:
            location, cookies = await self._finish(provider, query, exchange)
        headers = (("Location", location), ("Cache-Control", "no-store"), *cookies)
        return Response(303, b"", TEXT_TYPE, headers)

    async def _begin(
        self, provider: str, query: dict[str, str], request: Request
    ) -> tuple[str, Headers]:
        flow = self._flows[provider]
        attempt = LoginAttempt(
            state=secrets.token_urlsafe(),
            nonce=secrets.token_urlsafe(),
            verifier=secrets.token_urlsafe(48),
            redirect_uri=flow.redirect_uri or self._callback_url(provider, request),
            destination=self._destination(query.get("next") or f"{request.root}/"),
            exp=int(time.time()) + limits.LOGIN_SECONDS,
        )
        prefix = self._cookie_prefix(request)
        is_pending = re.compile(rf"{prefix}[\w-]+", re.ASCII).fullmatch
        surplus = list(filter(is_pending, cookies_of(request)))[: 1 - limits.LOGINS_PENDING]
        signed = jwt.encode(attempt._asdict(), self._keys(provider)[0])
        cookies = (*map(_cookie, surplus), _cookie(prefix + attempt.state[:_STATE_IN_NAME], signed))
        return await flow.authorization_url(attempt, query), cookies

    def _callback_url(self, provider: str, request: Request) -> str:
        """Derive the URL from the request. The provider rejects any that is not registered."""
        host = request.headers.get(b"host", b"").decode("latin-1")
        if not _HOST.fullmatch(host):
            raise login_failed("the Host header is invalid")
        scheme = "https" if self._proxies.secure(request) else "http"
        return f"{scheme}://{host}{request.root}/auth/{provider}/callback"

    def _destination(self, wanted: str) -> str:
        """Return where the browser goes after the login, which must be a page of this program."""
        origins = (origin for origin in self._app.spec.manifest.cors if "://" in origin)
        is_listed = any(f"{wanted}/".startswith(f"{origin}/") for origin in origins)
        if not (is_listed or _LOCAL_PATH.fullmatch(wanted)):
            raise login_failed("`next` must be a path, or have an origin that [serve] cors lists")
        url = quote(wanted, _URL_CHARACTERS, errors="replace")
        if len(url) > limits.LOGIN_NEXT_BYTES:
            raise login_failed(f"`next` is longer than {limits.LOGIN_NEXT_BYTES} bytes")
        return url

    def _cookie_prefix(self, request: Request) -> str:
        return self._gate.cookie_name(request).removesuffix("session") + "login_"

    def _keys(self, provider: str) -> list[jwt.Key]:
        secrets = self._signer.keys_for(f"login {provider}")
        return [jwt.Key.from_secret(secret, "HS256") for secret in secrets]

    async def _finish(
        self, provider: str, query: dict[str, str], exchange: Exchange
    ) -> tuple[str, Headers]:
        request, state = exchange.request, query.get("state", "")
        name = self._cookie_prefix(request) + state[:_STATE_IN_NAME]
        attempt = self._attempt(provider, cookies_of(request).get(name, ""), state)
        await self._wait_until_open()
        identity = await self._flows[provider].finish(attempt, query)
        declared = claims_codec(self._app.spec, self._app.codecs)
        caller, session = await self._admit(_caller_of_login(identity, declared))
        cookie = self._session_cookie(request, session)
        if (welcome := self._app.spec.exposure.first_login) is not None:
            ready = self._app.ready(*welcome)
            result = await self._app.invoke_ready(
                ready, [self._argument(ready, caller)], session.user, SYSTEM
            )
            if is_response(result) and (status := reply(result).status) >= 400:
                raise login_failed("this user is not admitted", status=status)
        exchange.caller = caller
        return attempt.destination, (_cookie(name), *cookie)

    def _session_cookie(self, request: Request, session: Session) -> Headers:
        """Return the cookie, without the untyped claims that the program never names if need be."""
        spec = self._app.spec
        with suppress(ValueError):
            return self._gate.session_cookie(request, session)
        if not spec.exposure.claims and (source := "".join(spec.source_map.sources.values())):
            claims = parse_json(session.claims).items()
            session = session._replace(claims=to_json({k: v for k, v in claims if k in source}))
        try:
            return self._gate.session_cookie(request, session)
        except ValueError as error:
            fix = "have the provider send fewer, or select some in a [login] handler"
            reason = "this user has too many roles or claims"
            raise login_failed(reason, f"{error}: {fix}", 403) from None

    def _attempt(self, provider: str, cookie: str, state: str) -> LoginAttempt:
        for key in self._keys(provider):
            with suppress(jwt.PyJWTError):
                attempt = LoginAttempt(**jwt.decode(cookie, key, ["HS256"]))
                if state.isascii() and hmac.compare_digest(attempt.state, state):
                    return attempt
        raise login_failed("its state is unknown to this browser, or has expired; log in again")

    async def _admit(self, caller: Caller) -> tuple[Caller, Session]:
        """Let the `[login]` handler reject or replace the caller, and start the session.

        Both are one transaction, so a ban with `sign_out(user)` cannot fall between them.
        """
        app, handler = self._app, self._app.spec.exposure.login
        ready = None if handler is None else app.ready(*handler)

        async def start() -> tuple[Caller, Session] | None:
            admitted = caller
            if ready is not None:
                result = await result_of(ready.method(self._argument(ready, caller)))
                if result is None:
                    return None
                admitted = caller_of(app, ready.info.name, result)
                reject_ambiguous_role(ready.info.name, admitted.roles)
            user, roles = str(admitted.user), admitted.roles
            return admitted, await fetched(app.sessions.start, CURRENT.get(), user, roles)

        if ready is None:
            started = await app.run(app.top_level[0], True, memory_only(start))
        else:
            body = (
                memory_only(start)
                if awaits_only_memory(ready.method, ready.info.is_async)
                else start
            )
            with call_scope(
                ready.owner.soma_path, ready.info.name, name_of_user(caller.user), SYSTEM
            ):
                started = await app.run(ready.owner, True, body)
        if started is None:
            raise login_failed("this user is not admitted", "the [login] handler returned ()", 403)
        return started[0], started[1]._replace(claims=self._session_claims(started[0]))

    def _argument(self, ready: BoundHandler, caller: Caller) -> Value:
        """Return a caller as the record that a login handler takes. Raises SomaError."""
        try:
            return typed_claims(self._app.codecs.of(ready.info.types[0]), fields_of(caller))
        except TypeMismatch as error:
            raise type_error(f"{ready.info.name}() cannot take this caller: {error}") from None

    def _session_claims(self, caller: Caller) -> str:
        """Return the claims for the cookie as JSON: only the declared ones, if there are any."""
        codecs = self._app.codecs
        try:
            claims = typed_claims(claims_codec(self._app.spec, codecs), caller.claims)
        except TypeMismatch as error:
            raise login_failed(
                "a required claim is missing or invalid", claims_problem(error), 403
            ) from None
        return to_json(wire_claims(self._app.spec, codecs, claims))


def _caller_of_login(identity: TokenIdentity, declared: Type) -> Caller:
    """Return the provider's user. Only its `operator_role` opens the dashboard."""
    roles = [role for role in identity.roles if role not in DASHBOARD_ROLES]
    if identity.is_operator:
        roles.append(OPERATOR_ROLE)
    claims = dict(identity.claims or {})
    if isinstance(record := declared.base, RecordType):
        for field in record.fields.keys() - record.by_wire_name.keys():
            claims.pop(field, None)  # returned by a handler, it would pass for the renamed claim
    return Caller(identity.user, tuple(roles), claims=claims)


def _cookie(name: str, value: str = "") -> tuple[str, str]:
    return cookie_header(name, value, limits.LOGIN_SECONDS if value else 0)
