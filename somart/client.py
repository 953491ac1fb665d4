"""Base classes for the typed HTTP clients of generated packages.

Only the standard library is required, so a client adds no dependency. Arguments are sent by name as
JSON, which represents every value losslessly, and the response is converted back to the handler's
return value. Connections are pooled, and a client may be shared between threads.
"""

import asyncio
import json
import re
import selectors
from base64 import b64encode
from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from datetime import date
from decimal import Decimal
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from types import TracebackType
from typing import Any, ClassVar
from urllib.parse import quote, urlencode, urlsplit
from uuid import UUID

lazy import trio  # a dependency of the package, but not of the blocking client

from .core.base.tls_clients import client_context
from .core.model.parameter_sources import (
    BODY,
    COOKIE,
    FIELD,
    HEADER,
    QUERY,
    UPLOAD,
    header_name,
)
from .core.model.path_template import REMAINDER, VARIABLE
from .core.model.python_objects import PythonObjects
from .core.model.stored_types import parse_type
from .core.values.form_fields import form_fields
from .core.values.scalars import JSON_NATIVE

Value = Any
Sources = Mapping[str, tuple[str, str]]
"""The source and the wire name of the arguments that are not simply sent by their names."""
_NO_SOURCES: Sources = {}

LOCAL = "http://127.0.0.1:8080"
TIMEOUT_SECONDS = 30.0
_REJECTED = 400
_BARE = frozenset({"", *JSON_NATIVE})
"""Types whose values a response wraps in a `result` field."""


class ServiceError(Exception):
    """The service rejected a call or failed. Holds the response's `status` and whole `body`."""

    def __init__(self, status: int, body: Value) -> None:
        fields = body.get("error", body) if type(body) is dict else body
        super().__init__(f"{status}: {fields}")
        self.status = status
        self.body = body

    @property
    def fields(self) -> list[dict[str, str]]:
        """The arguments that failed validation, each with `field`, `got` and `wanted`."""
        found = self.body.get("fields") if type(self.body) is dict else None
        return found if type(found) is list else []


class _Session:
    """A connection pool for the service at `url`.

    `key` is the API key, if the service requires one (`soma auth new` creates it). `headers` are
    sent with every call. `timeout`, in seconds, applies to connecting and to each wait after that.
    """

    _object_types: ClassVar[tuple[str, ...]] = ()
    _field_types: ClassVar[Mapping[str, Mapping[str, str]]] = frozendict()
    """The arguments of `PythonObjects`, for the results."""
    _key_header: ClassVar[tuple[str, str]] = "Authorization", "Bearer "
    """The header that carries `key`, and what precedes it. For Basic, `key` is `name:password`."""

    def __init__(
        self,
        url: str = LOCAL,
        *,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: float = TIMEOUT_SECONDS,
    ) -> None:
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise ValueError(f"invalid service URL: {url!r} (like {LOCAL})")
        self._secure = parts.scheme == "https"
        self._host, self._port = parts.hostname, parts.port
        self._root = parts.path.rstrip("/")
        header, prefix = self._key_header
        if key is not None and prefix == "Basic ":
            key = b64encode(key.encode()).decode()
        shown = {} if key is None else {header: prefix + key}
        self._headers = {"Content-Type": "application/json", **shown, **(headers or {})}
        self._timeout = timeout
        self._idle: deque[HTTPConnection] = deque()

    def _request(
        self, name: str, given: Mapping[str, Value], returns: str, sources: Sources = _NO_SOURCES
    ) -> Value:
        """Call a handler by its name or its route, such as `GET /items/{id}`.

        Raises ServiceError, or OSError if the service is unreachable.
        """
        method, target, body, headers = _request(name, given, sources)
        if "Cookie" in headers and "Cookie" in self._headers:
            headers["Cookie"] += "; " + self._headers["Cookie"]
        connection = self._connection()
        try:
            connection.request(method, self._root + target, body, self._headers | headers)
            response = connection.getresponse()
            content = response.read()
        except HTTPException as error:
            connection.close()
            raise ConnectionError(f"invalid HTTP response from the service: {error!r}") from error
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        whole = "json" in response.headers.get_content_type()
        if parse_type(returns).name == "Bytes" and response.status < _REJECTED and not whole:
            return content
        text = content.decode("utf-8", "replace")
        if response.status >= _REJECTED:
            raise ServiceError(response.status, _parsed(text) if whole else text)
        return self._result(text, returns) if whole else text

    def _as[Self: _Session](self, kind: type[Self]) -> Self:
        """Return the client of another cell, with the same settings and connections."""
        client = kind.__new__(kind)
        client.__dict__.update(self.__dict__)
        return client

    def _result(self, text: str, returns: str) -> Value:
        declared = parse_type(returns)
        value = value_of(text, "" if declared.name in self._object_types else returns)
        if value == {} and declared.optional and declared.name != "Map":
            return None
        return PythonObjects(self._object_types, self._field_types)(value, returns)

    def _connection(self) -> HTTPConnection:
        """Return an open idle connection, or a new one."""
        while self._idle:
            try:
                connection = self._idle.pop()
            except IndexError:  # another thread took it
                break
            if not _has_ended(connection):
                return connection
            connection.close()
        if self._secure:
            tls = client_context()
            return HTTPSConnection(self._host, self._port, timeout=self._timeout, context=tls)
        return HTTPConnection(self._host, self._port, timeout=self._timeout)

    def _close(self) -> None:
        while self._idle:
            self._idle.pop().close()


class BaseClient(_Session):
    """A blocking, thread-safe client."""

    def close(self) -> None:
        """Close the idle connections."""
        self._close()

    def __enter__[Self: _Session](self: Self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._close()


class BaseAsyncClient(_Session):
    """A client for asyncio or trio. Calls run in worker threads, so they do not block the loop."""

    async def _request_async(
        self, name: str, given: Mapping[str, Value], returns: str, sources: Sources = _NO_SOURCES
    ) -> Value:
        return await _in_thread(lambda: self._request(name, given, returns, sources))

    async def close(self) -> None:
        """Close the idle connections."""
        self._close()

    async def __aenter__[Self: _Session](self: Self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._close()


async def _in_thread[R](work: Callable[[], R]) -> R:
    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        return await asyncio.to_thread(work)
    return await trio.to_thread.run_sync(work)


def _request(
    name: str, given: Mapping[str, Value], sources: Sources = _NO_SOURCES
) -> tuple[str, str, bytes | None, dict[str, str]]:
    """Return the method, the target, the body and the headers of a call."""
    method, is_route, template = name.partition(" ")
    if not is_route:
        return "POST", f"/{quote(name)}", _as_json(given).encode(), {}
    parts: defaultdict[str, dict[str, Value]] = defaultdict(dict)
    for param in (param for param in given if param not in VARIABLE.findall(template)):
        source, wire = sources.get(param, ("", param))
        if wire or source == BODY:
            parts["" if source == UPLOAD else source][wire] = given[param]
        else:
            for field, value in (given[param] or {}).items():
                parts[source][header_name(field) if source == HEADER else field] = value
    query, headers, body = list(form_fields(parts[QUERY])), _headers(parts), None
    is_plain = not any(isinstance(value, dict | list | bytes) for value in parts[""].values())
    if method == "GET" or (method == "DELETE" and is_plain):
        query += [field for field in parts.pop("").items() if field[1] is not None]
    if fields := parts[""] | parts[FIELD]:
        body = _as_json(fields).encode()
    for wire, value in parts[BODY].items():
        if value is not None and wire:
            body = _as_json(value).encode()
        elif value is not None:
            is_text = isinstance(value, str)
            headers["Content-Type"] = "text/plain" if is_text else "application/octet-stream"
            body = value.encode() if is_text else bytes(value)
    encoded = urlencode([(key, _as_word(value)) for key, value in query])
    return method, _path(name, template, given) + (encoded and f"?{encoded}"), body, headers


def _path(name: str, template: str, given: Mapping[str, Value]) -> str:
    def variable(match: re.Match[str]) -> str:
        word, is_remainder = _as_word(given[match[1]]), REMAINDER in match[0]
        if not (word or is_remainder):
            raise ValueError(f"a path variable of {name} is empty")
        return quote(word, safe="/" if is_remainder else "")

    return VARIABLE.sub(variable, quote(template, safe="/{}:"))


def _headers(parts: Mapping[str, Mapping[str, Value]]) -> dict[str, str]:
    headers = {
        name: ", ".join(map(_as_word, value if isinstance(value, list) else [value]))
        for name, value in parts[HEADER].items()
        if value not in (None, [])
    }
    cookies = [f"{name}={_as_word(x)}" for name, x in parts[COOKIE].items() if x is not None]
    if any(";" in cookie for cookie in cookies):
        raise ValueError("the value of a cookie cannot contain `;`")
    return headers | ({"Cookie": "; ".join(cookies)} if cookies else {})


def _as_word(value: Value) -> str:
    """Return a value as it is written in a URL: as JSON, but a string without its quotes."""
    text = _as_json(value)
    return str(json.loads(text)) if text.startswith('"') else text


def _as_json(value: Value) -> str:
    return json.dumps(value, ensure_ascii=False, allow_nan=False, default=_as_string)


def _as_string(value: object) -> str:
    """Return the JSON form of bytes, which is Base64, or of a Decimal, a UUID or a time."""
    if isinstance(value, bytes | bytearray | memoryview):
        return b64encode(value).decode("ascii")
    if isinstance(value, Decimal):
        return f"{value:f}"
    if isinstance(value, date | UUID):
        return value.isoformat() if isinstance(value, date) else str(value)
    raise TypeError(f"{type(value).__name__} cannot be serialized as JSON")


def value_of(text: str, returns: str) -> Value:
    """Extract the handler's value from a JSON response. `returns` is its type, if known.

    A string that contains JSON arrives unwrapped. One that itself reads `{"result": …}` cannot be
    distinguished from a wrapped value, and is unwrapped as one.
    """
    body = _parsed(text)
    name = returns.partition("<")[0].rstrip("?")
    if name not in _BARE or type(body) is not dict:
        return text if name == "String" else body
    if body.keys() == {"result"} or (not body and returns != "String"):
        return body.get("result")
    return text if name == "String" else body


def _parsed(text: str) -> Value:
    try:
        return json.loads(text) if text else None
    except ValueError:
        return text


def _has_ended(connection: HTTPConnection) -> bool:
    """Return whether the service closed an idle connection, which is readable only in that case."""
    if connection.sock is None:
        return True
    with selectors.DefaultSelector() as selector:
        selector.register(connection.sock, selectors.EVENT_READ)
        return bool(selector.select(0))
