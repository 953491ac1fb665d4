"""Stubbed HTTP exchanges. Only the transport is replaced, so the rest of the client runs."""

from typing import Any
from urllib.parse import parse_qs

lazy import httpx

from ..core.base.url_credentials import without_userinfo
from ..core.values import Value, text
from ..core.values.json_codec import parse_if_json, to_json
from ..core.values.media_types import essence
from .decoding import body_text

Response = tuple[int, dict[str, str], bytes]

_BODIES = {"json": "application/json", "body": "text/plain", "events": "text/event-stream"}
_FIELDS = ("status", "headers", *_BODIES)


def response_of(given: Value) -> Response:
    """Return the response that a stub describes. Raises ValueError."""
    if type(given) is not dict or given.keys() - _FIELDS or len(given.keys() & _BODIES) > 1:
        raise ValueError("a response is a Map of status, headers, and one of json, body and events")
    status, headers = given.get("status", 200), given.get("headers", {})
    if type(status) is not int or not 200 <= status < 600 or type(headers) is not dict:
        raise ValueError("`status` is an Int from 200 to 599, and `headers` is a Map")
    body, events = given.get("body", ""), given.get("events", [])
    if type(body) not in (str, bytes) or type(events) is not list:
        raise ValueError("`body` is a String or Bytes (or use `json`), and `events` is a List")
    kind = next((_BODIES[name] for name in _BODIES if name in given), _BODIES["body"])
    if type(body) is bytes:
        kind = "application/octet-stream"
    else:
        body += to_json(given["json"]) if "json" in given else "".join(map(_event, events))
        body = body.encode()
    return status, {"content-type": kind, **{k.lower(): text(v) for k, v in headers.items()}}, body


def _event(item: Value) -> str:
    """Return a server-sent event, given its data or a Map of `event`, `data` and perhaps `id`."""
    is_named = type(item) is dict and item.keys() - {"id"} == {"event", "data"}
    lines = (
        f"{name}: {line}\n"
        for name, value in (item if is_named else {"data": item}).items()
        for line in (value if type(value) is str else to_json(value)).split("\n")
    )
    return "".join(lines) + "\n"


def mock_client(result: Response | Exception) -> httpx.AsyncClient:
    """Return a client without connections that gives this response, or fails."""

    def respond(_: httpx.Request) -> httpx.Response:
        if isinstance(result, Exception):
            raise httpx.NetworkError(str(result))
        return httpx.Response(result[0], headers=result[1], stream=httpx.ByteStream(result[2]))

    return httpx.AsyncClient(transport=httpx.MockTransport(respond), trust_env=False)


def describe_request(request: httpx.Request) -> tuple[str, dict[str, Value]]:
    """Return `METHOD URL`, and the request as a test sees it."""
    url, data = without_userinfo(str(request.url)), request.read()
    kind = request.headers.get("content-type", "")
    body: Any = body_text(data, kind)
    if essence(kind).endswith("x-www-form-urlencoded"):
        body = _fields(data)
    elif body is None:
        body = data
    elif essence(kind).endswith("json"):
        body = parse_if_json(body)
    return f"{request.method} {url}", {
        "method": request.method,
        "url": url,
        "query": _fields(request.url.query),
        "headers": dict(request.headers),
        "body": body if data else None,
    }


def _fields(encoded: bytes) -> dict[str, Value]:
    found = parse_qs(encoded.decode(errors="replace"), keep_blank_values=True)
    return {name: values if values[1:] else values[0] for name, values in found.items()}
