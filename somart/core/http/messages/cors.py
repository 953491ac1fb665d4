"""The CORS policy and cross-origin request checks, based on headers. No I/O.

Browsers let any page send simple requests anywhere and only hide the response from it. So a
cross-origin request that may write is rejected (see the Fetch Standard; a page cannot forge
`Origin` or `Sec-Fetch-Site`).
"""

import re
from collections.abc import Callable, Sequence
from urllib.parse import urlsplit

from ...base.log_escaping import printable
from .message import METHODS, Headers, Request, RequestRejected, Response

_SAFE = frozenset({"GET", "HEAD", "OPTIONS"})
_SITE = b"sec-fetch-site"
_CROSS_SITE = b"cross-site"
_FORWARDED = (
    b"forwarded",
    b"x-forwarded-for",
    b"x-real-ip",
    b"x-forwarded-host",
    b"x-forwarded-proto",
    b"via",
)
_SET_BY_POLICY = frozenset({"access-control-allow-origin", "access-control-allow-credentials"})
_NEVER_EXPOSED = re.compile("set-cookie|access-control-|cache-control", re.IGNORECASE)
_LOG_SECONDS = 60
_LOGGED_ORIGINS = 10
"""Anyone can send preflights, so the log names at most this many origins in `_LOG_SECONDS`."""


def is_forwarded(request: Request) -> bool:
    """Return whether a proxy forwarded the request, in which case the client may be remote."""
    return any(name in request.headers for name in _FORWARDED)


class CorsPolicy:
    """The origins allowed by `[serve] cors`. `*` allows all."""

    def __init__(self, allowed: Sequence[str]) -> None:
        self._allowed = frozenset(allowed)

    def __bool__(self) -> bool:
        return bool(self._allowed)

    def lists(self, origin: str) -> bool:
        """Return whether pages of another origin may read responses."""
        return "*" in self._allowed or origin in self._allowed

    def allows(self, origin: str | None, host: str) -> bool:
        """Return whether `origin` is allowed, on the same host, or absent (not a browser)."""
        if origin is None or self.lists(origin):
            return True
        try:
            return urlsplit(origin).hostname == urlsplit(f"//{host}").hostname
        except ValueError:
            return False

    def trusts(self, request: Request) -> bool:
        """Return whether the requesting page may use the visitor's session.

        It must be on the same host or be listed by name; `*` is not enough.
        """
        origin = request.headers.get(b"origin")
        if origin is None:
            return request.headers.get(b"sec-fetch-site") is None  # not a browser
        named = CorsPolicy(tuple(self._allowed - {"*"}))
        return named.allows(origin.decode("latin-1"), _host_of(request))

    def is_cross_origin(self, request: Request) -> bool:
        """Return whether a browser sent this request for a page whose origin is not allowed."""
        headers = request.headers
        site, origin = headers.get(_SITE), headers.get(b"origin")
        if site == b"same-origin":
            return False
        if origin is None:
            return site == _CROSS_SITE and "*" not in self._allowed
        return not self.allows(origin.decode("latin-1"), _host_of(request))

    def check(self, request: Request) -> None:
        """Raise RequestRejected for a disallowed cross-origin request with an unsafe method."""
        if request.method in _SAFE or not self.is_cross_origin(request):
            return
        page = request.headers.get(b"origin", b"(unknown)").decode("latin-1")
        reason = f"origin {page} may not call this node: [serve] cors does not list it"
        raise RequestRejected(403, reason, closes=False)

    def check_socket(self, handshake: Request) -> None:
        """Raise RequestRejected for a WebSocket from a disallowed origin, whose messages write."""
        origin, host = handshake.headers.get(b"origin"), handshake.headers.get(b"host", b"")
        if origin is not None and not self.allows(origin.decode("latin-1"), host.decode("latin-1")):
            raise RequestRejected(403, "this origin may not open a WebSocket")

    def headers_for(self, request: Request, response: Response) -> Headers:
        """Return the response's headers with those that let an allowed origin read all of it.

        Only an origin that is listed by name may send and receive cookies.
        """
        given = tuple(h for h in response.headers if h[0].lower() not in _SET_BY_POLICY)
        origin = request.headers.get(b"origin", b"").decode("latin-1")
        added: Headers = () if self._allowed == {"*"} else (("Vary", "Origin"),)
        if origin in self._allowed and origin != "*":
            added = (
                ("Access-Control-Allow-Origin", origin),
                ("Access-Control-Allow-Credentials", "true"),
                *added,
            )
        elif "*" in self._allowed:
            added = (("Access-Control-Allow-Origin", "*"), *added)
        else:
            return given + added
        if request.method == "OPTIONS":
            return given + added + _preflight(request)
        exposed = [name for name, _ in given if not _NEVER_EXPOSED.match(name)]
        if exposed:
            added += (("Access-Control-Expose-Headers", ", ".join(dict.fromkeys(exposed))),)
        return given + added


class PreflightLog:
    """Explains rejected preflights, which the access log shows as a harmless 204."""

    def __init__(self, policy: CorsPolicy, log: Callable[[str], None]) -> None:
        self._policy = policy
        self._log = log
        self._logged_at: dict[str, float] = {}

    def explain(self, request: Request, now: float) -> None:
        """Log the remedy if an OPTIONS request is a preflight from an unlisted origin."""
        origin = request.headers.get(b"origin", b"").decode("latin-1")
        is_preflight = origin and b"access-control-request-method" in request.headers
        if not is_preflight or self._policy.lists(origin):
            return
        recent = {name: at for name, at in self._logged_at.items() if now - at < _LOG_SECONDS}
        if origin in recent or len(recent) >= _LOGGED_ORIGINS:
            return
        self._logged_at = recent | {origin: now}
        self._log(
            f"warning: rejected a CORS preflight from {printable(origin[:200])}: if that page is"
            " yours, add its origin to [serve] cors in soma.toml, or proxy its requests"
        )


def _host_of(request: Request) -> str:
    headers = request.headers
    return (headers.get(b"x-forwarded-host") or headers.get(b"host", b"")).decode("latin-1")


def _preflight(request: Request) -> Headers:
    """Return the preflight headers. An allowed origin may send any headers it requests."""
    requested = request.headers.get(b"access-control-request-headers", b"").decode("latin-1")
    return (
        ("Access-Control-Allow-Methods", METHODS),
        ("Access-Control-Allow-Headers", requested or "Content-Type, Authorization"),
        ("Access-Control-Max-Age", "86400"),
    )
