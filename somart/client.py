"""Base classes for the typed HTTP clients of generated packages.

Only the standard library is required, so a client adds no dependency. Arguments are sent by name as
JSON, which represents every value losslessly, and the response is converted back to the handler's
return value. Connections are pooled, and a client may be shared between threads.
"""

from __future__ import annotations

import asyncio
import json
import selectors
from base64 import b64encode
from collections import deque
from collections.abc import Callable, Mapping
from datetime import date
from decimal import Decimal
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from types import TracebackType
from typing import Any, ClassVar, TypeVar
from urllib.parse import quote, urlencode, urlsplit
from uuid import UUID

from .model.python_objects import PythonObjects
from .model.stored_types import parse_type
from .values.scalars import JSON_NATIVE

Value = Any
R = TypeVar("R")
Self = TypeVar("Self", bound="_Session")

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
    _field_types: ClassVar[Mapping[str, Mapping[str, str]]] = {}
    """The arguments of `PythonObjects`, for the results."""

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
        shown = {} if key is None else {"Authorization": f"Bearer {key}"}
        self._headers = {"Content-Type": "application/json", **shown, **(headers or {})}
        self._timeout = timeout
        self._idle: deque[HTTPConnection] = deque()

    def _ask(self, name: str, given: Mapping[str, Value], returns: str) -> Value:
        """Call a handler by its name or its route, such as `GET /items/{id}`.

        Raises ServiceError, or OSError if the service is unreachable.
        """
        method, target, body = _request(name, given)
        connection = self._connection()
        try:
            connection.request(method, self._root + target, body, self._headers)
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
        kind = HTTPSConnection if self._secure else HTTPConnection
        return kind(self._host, self._port, timeout=self._timeout)

    def _close(self) -> None:
        while self._idle:
            self._idle.pop().close()


class BaseClient(_Session):
    """A blocking, thread-safe client."""

    def close(self) -> None:
        """Close the idle connections."""
        self._close()

    def __enter__(self: Self) -> Self:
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

    async def _ask_async(self, name: str, given: Mapping[str, Value], returns: str) -> Value:
        return await _in_thread(lambda: self._ask(name, given, returns))

    async def close(self) -> None:
        """Close the idle connections."""
        self._close()

    async def __aenter__(self: Self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._close()


async def _in_thread(work: Callable[[], R]) -> R:
    import trio  # a dependency of the package, but not of the blocking client

    try:
        trio.lowlevel.current_task()
    except RuntimeError:
        return await asyncio.to_thread(work)
    return await trio.to_thread.run_sync(work)


def _request(name: str, given: Mapping[str, Value]) -> tuple[str, str, bytes | None]:
    """Return the method, the target and the body of a call."""
    method, is_route, template = name.partition(" ")
    if not is_route:
        return "POST", f"/{quote(name)}", _as_json(given).encode()
    rest = dict(given)
    words = [_as_word(rest.pop(s[1:-1])) if s[:1] == "{" else s for s in template.split("/")]
    if "" in words[1:-1] or (words[-1] == "" and template[-1] != "/"):
        raise ValueError(f"a path variable of {name} is empty")
    path = "/".join(quote(word, safe="") for word in words)
    is_plain = not any(isinstance(value, dict | list | bytes) for value in rest.values())
    if method == "GET" or (method == "DELETE" and is_plain) or not rest:
        query = urlencode({key: _as_word(one) for key, one in rest.items() if one is not None})
        return method, f"{path}?{query}" if query else path, None
    return method, path, _as_json(rest).encode()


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
