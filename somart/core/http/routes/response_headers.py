"""The last step of every response, which decides its caching and completes its headers. No I/O.

A header comes from the handler, else from its cell (`cell Api [header("Name", "value")]`), else
from a default. See design/serving.md.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from ...values.media_types import essence
from ...values.response_marker import SET_COOKIE
from ..messages.message import JSON_TYPE, PRIVATE, Headers, Request, Response
from ..messages.trusted_proxies import is_local_site

_CACHE_CONTROL = "cache-control"
_UNSTORED = "private, no-store"
"""The Back button shows a stored page without asking the server, even with `no-cache`."""
_IS_PRIVATE = re.compile(r"(^|,)\s*(private|no-store)\s*(,|$)", re.IGNORECASE)
_IS_SECURE = re.compile(r";\s*secure\s*(;|$)", re.IGNORECASE)
_FOR_PROXIES = re.compile(r".+-cache-control|surrogate-control|x-accel-expires", re.IGNORECASE)
"""The headers that a CDN or nginx obeys in place of `Cache-Control`."""
_PAGE_TYPES = ("text/html", "application/xhtml+xml")
_DROPPED_COOKIE = (
    "error: a page on plain HTTP was sent a Secure cookie, which its browser drops: use HTTPS, or"
    " set `secure_cookies = false` under [auth] in soma.toml"
)


class ResponseHeaders:
    """`declared` has the headers of each cell that requests can reach."""

    def __init__(
        self, declared: Mapping[str, Headers], secures_cookies: bool, log: Callable[[str], None]
    ) -> None:
        self._declared = declared
        self.are_declared = any(declared.values())
        first, *others = declared.values() or [()]
        self._common = tuple(header for header in first if all(header in own for own in others))
        self._secures_cookies = secures_cookies
        self._log_once: Callable[[str], None] | None = log

    def add_declared(self, cell: str, response: Response) -> None:
        """Add the headers that a response lacks. Without a `cell`, add those that all declare."""
        declared = self._declared.get(cell, self._common)
        response.headers += _missing(response, declared)

    def finish(self, request: Request, response: Response) -> None:
        """Add the defaults, and keep a user's session and data from other users."""
        is_page = False
        if response.content_type in (JSON_TYPE, ""):
            if not (response.headers or response.caching or response.renewal):  # most responses
                if request.user is not None:
                    response.headers = (("Cache-Control", PRIVATE),)
                return
        else:
            is_page = essence(response.content_type) in _PAGE_TYPES
            response.headers += _missing(response, _protection(response, is_page))
        _decide_caching(request, response, _UNSTORED if is_page else PRIVATE)
        if self._secures_cookies and _value(response, SET_COOKIE):
            self._secure_cookies(request, response)

    def _secure_cookies(self, request: Request, response: Response) -> None:
        if is_local_site(request):
            return
        response.headers = tuple(
            (name, f"{value}; Secure")
            if name.lower() == SET_COOKIE and not _IS_SECURE.search(value)
            else (name, value)
            for name, value in response.headers
        )
        if self._log_once and request.headers.get(b"origin", b"").startswith(b"http:"):
            self._log_once(_DROPPED_COOKIE)
            self._log_once = None


def _protection(response: Response, is_page: bool) -> Headers:
    """Return the default headers against sniffing and framing."""
    headers: Headers = (("X-Content-Type-Options", "nosniff"),)
    if is_page and "frame-ancestors" not in _value(response, "content-security-policy"):
        headers += (("X-Frame-Options", "SAMEORIGIN"),)
    return headers


def _decide_caching(request: Request, response: Response, private: str) -> None:
    """Set `Cache-Control`, and renew the session. `private` is the default for one user's data."""
    sets_cookie = bool(_value(response, SET_COOKIE))
    has_user = request.user is not None
    default = response.caching
    if has_user and not _IS_PRIVATE.search(default):
        default = private
    if default:
        response.headers += _missing(response, (("Cache-Control", default),))
    is_private = _IS_PRIVATE.search(_value(response, _CACHE_CONTROL))
    if is_private and not any(_FOR_PROXIES.fullmatch(name) for name, _ in response.headers):
        if not sets_cookie:
            response.headers += response.renewal
    elif sets_cookie:  # a shared cache would give the cookie to everybody (RFC 9111 §7.3)
        others = (
            (name, value)
            for name, value in response.headers
            if name.lower() != _CACHE_CONTROL and not _FOR_PROXIES.fullmatch(name)
        )
        response.headers = (*others, ("Cache-Control", private))
    elif has_user or (response.status == 401 and _value(response, _CACHE_CONTROL)):
        _vary_by_caller(request, response)


def _vary_by_caller(request: Request, response: Response) -> None:
    """Let a shared cache reuse a response only for the same credentials."""
    names = ["Cookie", "Authorization", "X-API-Key"]
    if request.identified is not None:
        names += (header.decode() for header in request.identified.proof if header)
    if given := _value(response, "vary"):  # some caches read only one such header
        names.insert(0, given)
    others = (header for header in response.headers if header[0].lower() != "vary")
    response.headers = (*others, ("Vary", ", ".join(names)))


def _value(response: Response, name: str) -> str:
    """Return the values of the headers with a lowercase name, or ""."""
    return ", ".join([value for given, value in response.headers if given.lower() == name])


def _missing(response: Response, headers: Headers) -> Headers:
    given = {name.lower() for name, _ in response.headers}
    return tuple(header for header in headers if header[0].lower() not in given)
