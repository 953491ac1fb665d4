"""The builtins `http_get` and `http_post`. Failures are returned as a Map with `error`."""

from ..core.base import limits
from ..core.base.pacing import walked
from ..core.base.url_credentials import redacted
from ..core.errors import type_error
from ..core.std.web.client_sockets import CONNECT_SECONDS
from ..core.txn.outcomes.error_values import returned_error
from ..core.txn.outcomes.failed_requests import failed_request
from ..core.txn.transaction import check_final
from ..core.validation.codecs import current_codecs
from ..core.values.json_codec import InvalidJSON, json_or_text, parse_if_json, parse_json
from ..core.values.string_format import excerpt
from ..core.values.value_types import Value
from .attempts import note_body
from .client import Cause, ClientRequest, ClientResponse, HTTPFailure, send
from .decoding import body_text

_MESSAGES = {
    Cause.BAD_URL: "Bad URL: {}",
    Cause.SCHEME: "Unknown Scheme: {}",
    Cause.CONNECT: "Connection Failed: {}",
    Cause.TIMEOUT: "Network Error: timed out",
    Cause.REDIRECTS: "Too Many Redirects",
    Cause.TOO_LARGE: "response too big",
    Cause.INCOMPLETE: "connection closed before the response was complete",
    Cause.HEADERS: "{}",
    Cause.NOT_PUBLIC: "{}",
    Cause.NETWORK: "Network Error: {}",
}
"""These messages must not change, because programs compare them."""
_IGNORED_IN_URLS = str.maketrans("", "", "\t\r\n")


async def http_get(*args: Value) -> Value:
    """Return the body, parsed if it is a JSON Map or List. Options: `timeout` (ms), `max_bytes`."""
    if not args or type(args[0]) is not str:
        raise type_error("http_get(url)")
    options = args[1] if len(args) > 1 else None
    timeout_ms, max_bytes = _option(options, "timeout"), _option(options, "max_bytes")
    return await _fetch(args[0], None, timeout_ms, max_bytes)


async def http_post(*args: Value) -> Value:
    """Send a body as JSON and return the response body, parsed if it is JSON."""
    check_final("http_post")
    if len(args) < 2 or type(args[0]) is not str:
        raise type_error("http_post(url, body)")
    return await _fetch(args[0], json_or_text(current_codecs().to_wire(args[1]), walked).encode())


def _option(options: Value, name: str) -> int | None:
    """Return a positive Int option. Zero and less mean the default."""
    value = options.get(name) if type(options) is dict else None
    if value is not None and type(value) is not int:
        raise type_error(f"http_get: `{name}` must be an Int, got {excerpt(value)}")
    return value if value is not None and value > 0 else None


async def _fetch(
    url: str, body: bytes | None, timeout_ms: int | None = None, max_bytes: int | None = None
) -> Value:
    """Send a GET, or a POST if there is a body. Return the body of the response, or the error."""
    # These builtins have no way to retry, so they leave no idle connection for a server to close.
    headers = [(b"Connection", b"close")]
    if body is not None:
        headers.append((b"Content-Type", b"application/json"))
    request = ClientRequest(
        "GET" if body is None else "POST",
        url.translate(_IGNORED_IN_URLS).lstrip(),
        headers,
        body=body,
        timeout_ms=timeout_ms,
        connect_seconds=CONNECT_SECONDS,
        max_bytes=max_bytes or limits.HTTP_BODY,
        truncate=max_bytes is not None,
    )
    try:
        response = await send(request)
    except HTTPFailure as failure:
        return _failure(
            {"error": f"{redacted(request.url)}: {_MESSAGES[failure.cause].format(failure)}"}
        )
    if response.is_undelivered:
        return _failure(response.delivery_failure())
    if response.status >= 400:
        shown = response.url if response.redirected else request.url
        return _failure({"error": f"{redacted(shown)}: status code {response.status}"})
    try:
        return note_body(_content(response, request.method))
    except InvalidJSON as invalid:
        return _failure(response.json_failure(request.method, invalid))


def _content(response: ClientResponse, method: str) -> Value:
    """Return the body. These builtins parse JSON whatever its type. Raises InvalidJSON."""
    data = bytes(response.body.data)
    string = body_text(data, response.headers.get("content-type", ""), response.body.truncated)
    if string is None:
        string = data.decode("utf-8", "replace")
    value = parse_json(string) if response.must_be_json(method) else parse_if_json(string)
    return value if method == "POST" or type(value) in (dict, list) else string


def _failure(error: dict[str, Value]) -> dict[str, Value]:
    return failed_request(returned_error(error))
