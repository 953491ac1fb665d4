"""Requests whose response a browser shows to its user. No I/O."""

from ...values.markup import escaped
from ..messages.message import Request, Response
from .response_builder import page

_CONTINUE = """<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Continue?</title>
<body style="font: 1rem/1.5 system-ui; max-width: 36rem; margin: 4rem auto; padding: 0 1rem">
<h1>Continue?</h1>
<p>Another site has sent you to <code style="overflow-wrap: anywhere">{target}</code>.
Opening it may change data in your account. If you did not expect this, close the page.</p>
<p><a href="">Continue</a></p>
</html>
"""
"""The empty link is the page's own URL, also behind a proxy, so it cannot lead elsewhere."""


def is_navigation(request: Request) -> bool:
    """Return whether a request loads a page. Over plain HTTP, only `Accept` shows that."""
    headers = request.headers
    if request.method not in ("GET", "HEAD"):
        return False
    if headers.get(b"sec-fetch-mode") == b"navigate":
        return True
    return b"text/html" in headers.get(b"accept", b"")


def continue_page(request: Request, reason: str) -> Response:
    """Return a 403 page with which the user repeats a cross-site request from this origin."""
    response = page(_CONTINUE.format(target=escaped(request.target)))  # it cannot be framed
    response.status = 403
    response.error = reason
    return response
