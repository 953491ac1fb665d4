"""Lets a browser keep an operator's key for the dashboard and the support page.

The key is in a cookie that scripts cannot read, and that only `/__soma` gets. So every node accepts
it without shared state, and revoking the key ends the login.
"""

import re

from msgspec.structs import replace

from ...http.messages.message import Headers, Request, RequestRejected
from ...http.routes.request_value import cookies_of
lazy from ...http.access.exchange import Exchange

_SECONDS = 12 * 3600
_KEY = re.compile(r"[\w.~+/=-]{1,3800}", re.ASCII)


def _cookie_name(program: str) -> str:
    """Cookies are shared by all ports of a host, so each program has its own."""
    return f"{re.sub('[^A-Za-z0-9_-]', '_', program)}_operator"


def adopt_cookie(exchange: Exchange, program: str) -> bool:
    """Let the cookie stand for a bearer token, and return whether it does."""
    request = exchange.request
    has_token = request.headers.get(b"authorization", b"").lower().startswith(b"bearer ")
    key = cookies_of(request).get(_cookie_name(program), "")
    if has_token or not _KEY.fullmatch(key):
        return False
    _adopt(exchange, key)
    return True


def adopt_body(exchange: Exchange) -> str:
    """Let the key in the body of a login stand for a bearer token. Raises RequestRejected."""
    key = exchange.request.body.decode("latin-1").strip()
    if key and not _KEY.fullmatch(key):
        raise RequestRejected(401, "this is no API key", closes=False)
    _adopt(exchange, key)
    return key


def _adopt(exchange: Exchange, key: str) -> None:
    headers = {**exchange.request.headers, b"authorization": f"Bearer {key}".encode()}
    exchange.request = replace(exchange.request, headers=headers)


def login_cookie(request: Request, program: str, key: str) -> Headers:
    """Return the header that stores a key, or that ends the login if it is empty."""
    attributes = f"Path={request.root}/__soma; Max-Age={_SECONDS if key else 0}; HttpOnly"
    return (("Set-Cookie", f"{_cookie_name(program)}={key}; {attributes}; SameSite=Lax"),)
