"""What a client may learn about the node and its errors (design/serving.md)."""

import hmac
import secrets
from ipaddress import ip_address
from urllib.parse import urlsplit

from ...base.dashboard_token import TOKEN_HEADER, dashboard_token
from ...errors import SomaError, error_status
from ...txn.program import ProgramSpec
from ...validation.violations import ConstraintViolation
from ...values import Value
from ..messages.body_parsing import parse_query
from ..messages.cors import is_forwarded
from ..messages.message import Headers, Request
from .client_messages import client_message, reason_of
from .request_value import cookies_of

_COOKIE = "soma_dashboard"
_FIXED_TEXTS = {503: "service unavailable", 504: "the outcome of the request is unknown"}


class Disclosure:
    """Tells the developer's and the operator's own requests from all others.

    A loopback address is not enough, because a proxy on this machine gives it to every client.
    """

    def __init__(self, spec: ProgramSpec) -> None:
        self._token = dashboard_token()
        self._is_built = spec.folder is not None

    def shows_dashboard(self, request: Request) -> bool:
        """Return whether a client may view the node's state without being an operator."""
        return _is_direct(request) and (self._token is None or self._has_token(request))

    def shows_metrics(self, request: Request) -> bool:
        """Return whether a client may read the metrics, which hold no data and need no token."""
        return (
            request.is_local and not is_forwarded(request) and not (self._token and request.http10)
        )

    def shows_errors(self, request: Request) -> bool:
        """Return whether a client may see the details of failures."""
        if request.http10:  # as nginx sends by default, and no development tool does
            return False
        return self.shows_dashboard(request) if self._is_built else _is_direct(request)

    def error_fields(self, error: SomaError, request: Request) -> dict[str, Value]:
        """Return the fields that replace an error's message, if any.

        If they have a `request_id`, the log must get the message under that id.
        """
        status = error_status(error)
        if status >= 500 and error.value is None and not self.shows_errors(request):
            message = _FIXED_TEXTS.get(status, "internal server error")
        elif reworded := client_message(error):
            return {"error": reworded}  # the request's line in the log has the original
        elif (message := error.public_message) == str(error):
            return {}
        elif isinstance(error, ConstraintViolation):  # no failure, and the request's line has it
            return {"error": message}
        return {"error": message, "request_id": secrets.token_hex(8)}

    def socket_error(self, error: SomaError, request: Request) -> dict[str, Value]:
        """Return what `error_fields` does for a WebSocket client, which gets no status or value."""
        if error.value is not None:
            return {"error": reason_of(error)}
        return self.error_fields(error, request)

    def dashboard_cookie(self, request: Request) -> Headers:
        """Return the header with which a browser keeps the token that it has sent."""
        if not self._has_token(request):
            return ()
        scope = f"Path={request.root}/__soma; HttpOnly; SameSite=Strict"
        return (("Set-Cookie", f"{_COOKIE}={self._token}; {scope}"),)

    @property
    def dashboard_denial(self) -> str:
        """The message for a client that may not view the dashboard."""
        if self._token is None:
            return "forbidden"
        return (
            "forbidden: log in with the role soma:operator, or on this machine add ?token= with"
            " the dashboard token (see the startup log, or set SOMA_DASHBOARD_TOKEN)"
        )

    def _has_token(self, request: Request) -> bool:
        sent = (
            request.headers.get(TOKEN_HEADER.lower().encode(), b"").decode("latin-1")
            or dict(parse_query(request.query)).get("token")
            or cookies_of(request).get(_COOKIE, "")
        )
        return self._token is not None and sent.isascii() and hmac.compare_digest(sent, self._token)


def _is_direct(request: Request) -> bool:
    return request.is_local and not is_forwarded(request) and _is_local_host(request)


def _is_local_host(request: Request) -> bool:
    """Return whether the Host header is an IP address or a non-public name.

    This prevents DNS rebinding, in which another site resolves its own name to this machine to
    become same-origin.
    """
    host = request.headers.get(b"host", b"localhost").decode("latin-1")
    try:
        name = (urlsplit(f"//{host}").hostname or "").rstrip(".")
        if "." not in name or name.endswith(".localhost"):
            return True
        return bool(ip_address(name))
    except ValueError:
        return False
