"""`http_request(method, url, options)`: any request, and all of its answer as a value.

The answer is a Map of `status`, `headers` (names in lower case), `url` (the last one, after
redirects) and `body`. Where no answer came, `status` is 0, and `error` says why.
"""

from __future__ import annotations

import codecs
from base64 import b64encode
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from ..base import limits
from ..errors import type_error
from ..txn.transaction import check_final, waiting
from ..values.byte_strings import TYPE as BINARY
from ..values.json_codec import InvalidJSON, parse_json, to_json
from ..values.string_format import text
from ..values.value_types import Value
from .client_sockets import reason
from .http_multipart import Part, parts_of
from .http_pool import client, ready
from .http_response_body import BodySink, BodyTooLarge

if TYPE_CHECKING:
    import httpx

READING = frozenset({"GET", "HEAD", "OPTIONS"})
"""Methods that ask and change nothing (RFC 9110, 9.2.1)."""

CALL = "http_request(method, url, options)"
OPTIONS = (
    "headers",
    "query",
    "json",
    "form",
    "files",
    "body",
    "timeout",
    "redirects",
    "max_bytes",
    "file",
)
_BODIES = {
    "json": "application/json",
    "form": "application/x-www-form-urlencoded",
    "body": "text/plain; charset=utf-8",
}


class RequestOptions(NamedTuple):
    """What a request is to be like, as far as it is not in its address."""

    headers: list[tuple[bytes, bytes]]
    query: list[tuple[str, str]]
    body: bytes | None
    fields: dict[str, list[str]]
    files: list[Part]
    timeout_ms: int
    redirects: int
    max_bytes: int
    file: str | None


async def http_request(*args: Value) -> Value:
    """The builtin. What was asked for wrongly is an error of the program; what goes wrong outside
    is a value."""
    method, url, given = (*args, None, None, None)[:3]
    if type(method) is not str or type(url) is not str or not method.isalpha():
        raise type_error(CALL)
    options = _options({} if given is None else given)
    if method.upper() not in READING or options.file is not None:
        check_final("http_request")
    async with waiting():
        await ready()
        return await _perform_request(method.upper(), url, options)


async def _perform_request(method: str, url: str, options: RequestOptions) -> Value:
    import httpx
    import trio

    try:
        with trio.fail_after(options.timeout_ms / 1000):
            return await _exchange(method, url, options)
    except trio.TooSlowError:
        why = f"no answer within {options.timeout_ms} ms"
    except httpx.TooManyRedirects:
        why = f"more than {options.redirects} redirects"
    except BodyTooLarge as error:
        why = str(error)
    except httpx.ConnectError as error:
        why = f"cannot connect: {_cause(error)}"
    except (httpx.HTTPError, httpx.InvalidURL, OSError, ValueError) as error:
        why = _cause(error) or type(error).__name__
    return {"status": 0, "error": f"{url}: {why}"}


def _cause(error: Exception) -> str:
    """In the words of the operating system: httpcore has its error as an argument."""
    below = error.__cause__
    first = below.args[0] if below is not None and below.args else None
    return reason(first if isinstance(first, Exception) else error)


async def _exchange(method: str, url: str, options: RequestOptions) -> Value:
    import httpx

    http = await client()
    address = httpx.URL(url)
    if options.query:
        address = address.copy_merge_params(tuple(options.query))
    request = http.build_request(
        method,
        address,
        headers=options.headers,
        content=options.body,
        data=options.fields,
        files=options.files,
        timeout=None,
    )
    hops = 0
    while True:
        response = await http.send(request, stream=True, follow_redirects=False)
        try:
            following = response.next_request
            if following is None or not options.redirects:
                return await _value(response, options)
            hops += 1
            if hops > options.redirects:
                raise httpx.TooManyRedirects("", request=request)
            request = following
        finally:
            await response.aclose()


async def _value(response: httpx.Response, options: RequestOptions) -> Value:
    import trio

    received = BodySink(options.max_bytes, options.file if response.is_success else None)
    async with received:
        with trio.CancelScope() as reading:  # httpx leaves a loop in good order only from within
            async for piece in response.aiter_bytes():
                if not await received.take(piece):
                    reading.cancel()
        received.check()
    answer: dict[str, Value] = {
        "status": response.status_code,
        "headers": {name.lower(): value for name, value in response.headers.items()},
        "url": str(response.url),
    }
    if received.path is not None:
        return {**answer, "body": None, "file": received.path, "bytes": received.size}
    return {**answer, **body_of(bytes(received.data), response.headers.get("content-type", ""))}


def body_of(data: bytes, content_type: str) -> dict[str, Value]:
    """A body by its type: the value of JSON, the text of text; of anything else `base64`."""
    kind, _, parameters = content_type.lower().partition(";")
    kind = kind.strip()
    named = parameters.partition("charset=")[2].partition(";")[0].strip(" \"'")
    try:
        found = codecs.lookup(named).name if named else ""
    except LookupError:
        found = ""
    try:
        content = data.decode(found or "utf-8-sig")
    except (UnicodeDecodeError, LookupError):  # LookupError: a codec of bytes, like `hex`
        if not kind.startswith("text/"):
            return {"body": None, "base64": b64encode(data).decode("ascii")}
        content = data.decode("cp1252", "replace")  # as browsers do
    if kind == "application/json" or kind.endswith("+json"):
        try:
            return {"body": parse_json(content)}
        except InvalidJSON:
            pass
    return {"body": content}


# --- what was asked for --------------------------------------------------------------------------


def _options(given: Value) -> RequestOptions:
    if type(given) is not dict:
        raise type_error(f"{CALL} takes the options as a Map")
    for name in given:
        if name not in OPTIONS:
            raise type_error(f"{CALL}: unknown option `{name}`; there are {', '.join(OPTIONS)}")
    files = parts_of(given["files"]) if given.get("files") else []
    kinds = [name for name in _BODIES if name in given and not (files and name == "form")]
    kinds += ["files"] if files else []
    if len(kinds) > 1:
        raise type_error(f"{CALL}: `{kinds[0]}` and `{kinds[1]}` are two bodies")
    headers = [(k.encode(), v.encode()) for k, v in _pairs(given, "headers")]
    if kinds and not files and not any(name.lower() == b"content-type" for name, _ in headers):
        usual = BINARY if type(given[kinds[0]]) is bytes else _BODIES[kinds[0]]
        headers.append((b"Content-Type", usual.encode()))
    file = given.get("file")
    if file is not None and type(file) is not str:
        raise type_error(f"{CALL}: `file` is the name of a file")
    most = limits.HTTP_BODY if file is None else limits.HTTP_FILE
    return RequestOptions(
        headers,
        _pairs(given, "query"),
        _body(given, kinds[0]) if kinds and not files else None,
        _fields(given) if files else {},
        files,
        _number(given, "timeout", limits.HTTP_TIMEOUT_MS, 1),
        _number(given, "redirects", limits.HTTP_REDIRECTS, 0),
        _number(given, "max_bytes", most, 1),
        file,
    )


def _body(given: Mapping[str, Any], kind: str) -> bytes:
    if kind == "json":
        return to_json(given["json"]).encode()
    if kind == "form":
        from urllib.parse import urlencode

        return urlencode(_pairs(given, "form")).encode()
    body = given["body"]
    return body if type(body) is bytes else text(body).encode()


def _fields(given: Mapping[str, Any]) -> dict[str, list[str]]:
    """What a form has besides its files."""
    found: dict[str, list[str]] = {}
    for name, value in _pairs(given, "form"):
        found.setdefault(name, []).append(value)
    return found


def _pairs(given: Mapping[str, Any], name: str) -> list[tuple[str, str]]:
    """The entries of a Map as texts; a List stands for as many of the same name."""
    entries = given.get(name)
    if entries is None:
        return []
    if type(entries) is not dict:
        raise type_error(f"{CALL}: `{name}` is a Map")
    return [
        (key, text(value))
        for key, values in entries.items()
        for value in (values if type(values) is list else [values])
        if value is not None
    ]


def _number(given: Mapping[str, Any], name: str, usual: int, least: int) -> int:
    value = given.get(name, usual)
    if type(value) is not int or value < least:
        raise type_error(f"{CALL}: `{name}` is an Int of {least} or more")
    return value
