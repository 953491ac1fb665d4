"""A simulated external HTTP service that is slow, fails and loses responses.

No request leaves the process. Like a payment provider, the service executes requests with the same
idempotency key (`call_key()`) only once.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple
from unittest.mock import patch

import trio

from ..core import std
from ..core.context.access_checks import assigned
from ..core.context.external_effects import SAFE_METHODS, begin_effect, end_request, note_in_flight
from ..core.errors import SomaError
from ..core.executor.python import handler_call
from ..core.executor.python.function_loader import call_function
from ..core.model.http_options import STREAM_OPTIONS
from ..core.node.doubles import CONNECTIONS
from ..core.std.files import SCRATCH_FOLDER
from ..core.values import Value, text

SILENT, REFUSING, FORGETFUL = 0.03, 0.15, 0.15
"""The fractions of requests that hang and then fail, that fail without effect, and that take effect
but lose their response.
"""
SILENCE_SECONDS = 120.0
USUAL_SECONDS = 0.5
_REJECTED = "status code 503"


class RecordedRequest(NamedTuple):
    """A request that the service received."""

    url: str
    body: Value


class FakeHttpService:
    """A service that echoes request bodies.

    `done` holds the executed requests by idempotency key. Requests without a key are all distinct.
    """

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self.requests: list[RecordedRequest] = []
        self.done: dict[str, RecordedRequest] = {}

    async def request(self, method: Value, url: Value, options: Value = None) -> Value:
        """Simulate `http_request`."""
        given = options if type(options) is dict else {}
        body = next((given[name] for name in ("json", "form", "body") if name in given), None)
        headers = {name.lower(): value for name, value in (given.get("headers") or {}).items()}
        key = headers.get("idempotency-key") or (body.get("key") if type(body) is dict else None)
        why = await self._exchange(text(method).upper(), RecordedRequest(text(url), body), key)
        if why == _REJECTED:
            return {"status": 503, "headers": {}, "url": text(url), "body": ""}
        if why:
            return {"status": 0, "error": f"{text(url)}: {why}"}
        if not given.keys().isdisjoint(STREAM_OPTIONS):
            body = []
        return {"status": 200, "headers": {}, "url": text(url), "body": body}

    async def _exchange(self, method: str, request: RecordedRequest, key: Value) -> str:
        """Call `_handle`, and tell the running job what the real client would."""
        status = 0
        begin_effect()
        try:
            why = await self._handle(request, key)
            status = {"": 200, _REJECTED: 503}.get(why, 0)
            return why
        finally:
            end_request(method, status)
            if not status and method not in SAFE_METHODS:
                note_in_flight()

    async def _handle(self, request: RecordedRequest, key: Value) -> str:
        """Execute or fail a request at random. Return the error message, or "" on success."""
        self.requests.append(request)
        fate = self._rng.random()
        rejected = fate < SILENT + REFUSING
        if not rejected:  # takes effect even if the caller crashes before the response
            self.done.setdefault(text(key) if key else f"request {len(self.requests)}", request)
        usual = self._rng.expovariate(1 / USUAL_SECONDS)
        await trio.sleep(SILENCE_SECONDS if fate < SILENT else usual)
        if rejected:
            return _REJECTED
        lost = fate < SILENT + REFUSING + FORGETFUL
        return "connection closed before the response was complete" if lost else ""

    @contextmanager
    def intercept_calls(self) -> Iterator[None]:
        """Route `http_request` to this service within the block.

        Files go to a temporary folder. Connections fail, as do Python functions unless `pure`.
        """
        builtins: dict[str, Any] = {
            "http_request": self.request,
            **{name: partial(_refuse_connection, name) for name in CONNECTIONS},
        }
        with (
            patch.multiple(std, **builtins),
            patch.object(handler_call, "asking", _call_inline),
            TemporaryDirectory(prefix="soma-simulation-") as folder,
            assigned(SCRATCH_FOLDER, Path(folder)),
        ):
            yield


async def _refuse_connection(builtin: str, *_: Value) -> Value:
    raise SomaError(f"`{builtin}` opens no connection in a simulation")


async def _call_inline(
    border: handler_call.PythonBridge, target: str, args: list[Value], pure: bool, *_: object
) -> handler_call.Outcome:
    """Call a Python function without a thread, since thread scheduling is not reproducible."""
    if not pure:
        return {"failed": f"{target} is not called in a simulation: it is not `pure`"}
    return handler_call.encode_outcome(target, call_function(border.folder, target, args))
