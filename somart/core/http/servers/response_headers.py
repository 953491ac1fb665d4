"""The last step of every response, which decides its caching and completes its headers. No I/O.

A header comes from the handler, else from its cell (`cell Api [header("Name", "value")]`), else
from a default. Only a handler can let shared caches store a response for a user.
See design/serving.md.
"""

import re
from collections.abc import Callable
from itertools import filterfalse

from ...values.media_types import essence
from ...values.response_marker import NOTICE_COOKIE, SET_COOKIE
from ..messages.browser_requests import KEY_FIELD
from ..messages.message import JSON_TYPE, PRIVATE, Headers, Request, Response
from ..messages.trusted_proxies import is_local_site
lazy from ...txn.program import ProgramSpec
lazy from ...validation.dispatcher import Dispatcher
lazy from ..access.authenticator import Authenticator
lazy from ..access.exchange import Exchange

_CACHE_CONTROL = "cache-control"
_UNSTORED = "private, no-store"
"""The Back button shows a stored page without asking the server, even with `no-cache`."""
_IS_PRIVATE = re.compile(r"(^|,)\s*(private|no-store)\s*(,|$)", re.IGNORECASE)
_IS_SHARED = re.compile(r"(^|,)\s*(public|s-maxage)\b", re.IGNORECASE)
_IS_SECURE = re.compile(r";\s*secure\s*(;|$)", re.IGNORECASE)
_FOR_PROXIES = re.compile(r".+-cache-control|surrogate-control|x-accel-expires", re.IGNORECASE)
"""The headers that a CDN or nginx obeys in place of `Cache-Control`."""
_PRIVATE_HEADERS = (("Cache-Control", PRIVATE),)
_FORM_KEY = f"name='{KEY_FIELD}'".encode()
_DATA_TYPES = (JSON_TYPE, "")
_PAGE_TYPES = ("text/html", "application/xhtml+xml")
_DROPPED_COOKIE = (
    "error: a page on plain HTTP was sent a Secure cookie, which its browser drops: use HTTPS, or"
    " set `secure_cookies = false` under [auth] in soma.toml"
)


class ResponseHeaders:
    """Completes the responses of one program."""

    def __init__(
        self,
        spec: ProgramSpec,
        dispatcher: Dispatcher,
        gate: Authenticator,
        log: Callable[[str], None],
    ) -> None:
        self._credential_headers = (
            "Cookie",
            "Authorization",
            "X-API-Key",
            *gate.credential_headers,
        )
        self._has_session = gate.may_have_session
        headers = spec.exposure.headers
        self._declared: dict[str, Headers] = {
            cell: tuple((name, value) for owner, name, value in headers if owner == cell)
            for cell, _ in dispatcher.handlers
        }
        self._are_declared = any(self._declared.values())
        first, *others = self._declared.values() or [()]
        self._common = tuple(header for header in first if all(header in own for own in others))
        self._secures_cookies = spec.manifest.auth.get("secure_cookies", True) is not False
        self._log_once: Callable[[str], None] | None = log

    def _add_declared(self, exchange: Exchange, response: Response) -> None:
        """Add the headers of the handler's cell. Without a handler, add those that all declare."""
        declared = _missing(response, self._declared.get(exchange.handler.cell, self._common))
        is_guarded = exchange.handler.info.access is not None
        is_error = response.status >= 400
        has_user = exchange.user is not None
        # A user's data keeps a mere lifetime, to which `_decide_caching` adds `private`.
        is_data = has_user and not is_error and essence(response.content_type) not in _PAGE_TYPES
        is_unfit = _demands_sharing if is_data else _allows_sharing
        if (has_user or is_guarded or is_error) and any(map(is_unfit, declared)):
            declared = tuple(filterfalse(_allows_sharing, declared))
            response.caching = PRIVATE
        response.headers += declared

    def finish(self, exchange: Exchange, response: Response) -> None:
        """Add the declared and default headers, and keep a user's data from other users."""
        if self._are_declared and not exchange.request.target.startswith("/__soma"):
            self._add_declared(exchange, response)
        is_data = response.content_type in _DATA_TYPES
        if is_data and not (response.headers or response.caching or response.renewal):
            if exchange.user is not None:  # most responses need no more
                response.headers = _PRIVATE_HEADERS
            return
        is_page = essence(response.content_type) in _PAGE_TYPES
        if not is_data:
            response.headers += _missing(response, _protection(response, is_page))
        self._decide_caching(exchange, response, is_page)
        if self._secures_cookies and _value(response, SET_COOKIE):
            self._secure_cookies(exchange.request, response)

    def _decide_caching(self, exchange: Exchange, response: Response, is_page: bool) -> None:
        """Set `Cache-Control` and `Vary`, and renew the session."""
        private = _UNSTORED if is_page else PRIVATE
        # Scripts may fill even a static page with the data of the session's user.
        is_for_user = exchange.user is not None or (is_page and self._has_session(exchange.request))
        default = private if is_for_user else response.caching
        if default:
            response.headers += _missing(response, (("Cache-Control", default),))
        caching = _value(response, _CACHE_CONTROL)
        is_unstated = not (_IS_PRIVATE.search(caching) or _IS_SHARED.search(caching))
        if exchange.user is not None and is_unstated:
            _replace(response, "Cache-Control", f"private, {caching}")
        is_shared = not caching or any(map(_allows_sharing, response.headers))
        has_cookie = bool(_value(response, SET_COOKIE))
        if not is_shared:
            if not has_cookie:
                response.headers += response.renewal
        elif has_cookie or (is_page and _FORM_KEY in response.body):
            # A cache would give the cookie (RFC 9111 §7.3), or the form's key, to everybody.
            response.headers = tuple(filterfalse(_allows_sharing, response.headers))
            _replace(response, "Cache-Control", private if has_cookie or is_for_user else PRIVATE)
        elif is_page or any(map(_allows_sharing, response.headers)):
            self._vary_by_caller(exchange, response)

    def _vary_by_caller(self, exchange: Exchange, response: Response) -> None:
        """Let a cache reuse a response only for the same credentials, if they can matter."""
        if exchange.user is not None or exchange.handler.info.identifies_caller:
            names = (_value(response, "vary"), *self._credential_headers)
            # Some caches read only one such header.
            _replace(response, "Vary", ", ".join(filter(None, names)))

    def _secure_cookies(self, request: Request, response: Response) -> None:
        is_plain = request.headers.get(b"origin", b"").startswith(b"http:")
        # An operator who reaches a node without TLS has just sent the cookie's key in the clear.
        if is_local_site(request) or (is_plain and request.path == "/__soma/login"):
            return
        # A notice is no credential, and a page on plain HTTP shows its text in the clear anyway.
        exempt = f"{NOTICE_COOKIE}=" if is_plain else f"{NOTICE_COOKIE}=;"
        cookies = {x for name, x in response.headers if name.lower() == SET_COOKIE}
        secured = {cookie for cookie in cookies if not cookie.startswith(exempt)}
        response.headers = tuple(
            (name, f"{value}; Secure")
            if value in secured and not _IS_SECURE.search(value)
            else (name, value)
            for name, value in response.headers
        )
        if self._log_once and is_plain and secured:
            self._log_once(_DROPPED_COOKIE)
            self._log_once = None


def _protection(response: Response, is_page: bool) -> Headers:
    """Return the default headers against sniffing and framing."""
    headers: Headers = (("X-Content-Type-Options", "nosniff"),)
    if is_page and "frame-ancestors" not in _value(response, "content-security-policy"):
        headers += (("X-Frame-Options", "SAMEORIGIN"),)
    return headers


def _allows_sharing(header: tuple[str, str]) -> bool:
    """Return whether a header lets a shared cache store its response."""
    name, value = header
    is_caching = name.lower() == _CACHE_CONTROL or _FOR_PROXIES.fullmatch(name)
    return bool(is_caching) and value != "0" and not _IS_PRIVATE.search(value)


def _demands_sharing(header: tuple[str, str]) -> bool:
    name, value = header
    is_meant = name.lower() != _CACHE_CONTROL or _IS_SHARED.search(value)
    return bool(is_meant) and _allows_sharing(header)


def _replace(response: Response, name: str, value: str) -> None:
    others = (header for header in response.headers if header[0].lower() != name.lower())
    response.headers = (*others, (name, value))


def _value(response: Response, name: str) -> str:
    """Return the values of the headers with a lowercase name, or ""."""
    return ", ".join([value for given, value in response.headers if given.lower() == name])


def _missing(response: Response, headers: Headers) -> Headers:
    given = {name.lower() for name, _ in response.headers}
    return tuple(header for header in headers if header[0].lower() not in given)
