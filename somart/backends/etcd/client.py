"""A client for etcd's v3 JSON gateway, with keep-alive, failover, TLS, tokens and timeouts.

Each call is a single attempt, because only the caller knows whether a retry is safe. This client
exists because etcd's gRPC clients need asyncio, and general HTTP clients are slow with many
concurrent calls. See "gRPC gateway" in etcd's API reference.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from typing import Any

import msgspec
import trio

from .connection import EtcdConnection, TransportError
from .settings import Endpoint, EtcdOptions

ATTEMPT_SECONDS = 1.0
"""How long a member may be silent; then another one is tried."""
LOGIN_SECONDS = 4.0
"""For a new token: members check passwords slowly, on purpose."""
SHOWN_CHARS = 200
"""Of what somebody says who does not speak like etcd's gateway."""
IDLE_CONNECTIONS = 64
"""Kept for the next calls."""

INVALID, NOT_FOUND, EXHAUSTED, PRECONDITION = 3, 5, 8, 9
OUT_OF_RANGE, DENIED, UNAUTHENTICATED = 11, 7, 16
_HARMLESS = frozenset(
    {INVALID, NOT_FOUND, EXHAUSTED, PRECONDITION, OUT_OF_RANGE, DENIED, UNAUTHENTICATED}
)
"""Codes of gRPC with which etcd says that it has not done what was asked."""
NO_SPACE = "database space exceeded"
"""The exception: etcd carries out what was under way when its quota was reached, and says this."""
_ELSEWHERE = ("not supported for learner", "not leader", "not capable")
"""What a member says that cannot do now what another one can: one that is being added, say."""
_OUTDATED = ("invalid auth token", "revision of auth store is old")
"""With these etcd refuses a token that was good: it has expired, or users or roles have changed."""

Json = dict[str, Any]
_encoder = msgspec.json.Encoder()
_decoder = msgspec.json.Decoder()


class EtcdError(Exception):
    """A failed call.

    If `sent` is true, it may have taken effect or may do so later. `code` is the gRPC status, or 0
    if there was no response.
    """

    def __init__(self, text: str, sent: bool, code: int = 0) -> None:
        super().__init__(text)
        self.sent = sent
        self.code = code

    @property
    def final(self) -> bool:
        """Whether every member would say the same."""
        return self.code in _HARMLESS and not any(why in str(self) for why in _ELSEWHERE)


class EtcdClient:
    """Sends calls to whichever etcd member responds. Use it from one event loop only."""

    def __init__(self, options: EtcdOptions) -> None:
        self._options = options
        self._context = options.context()
        self._endpoints: Sequence[Endpoint] = options.endpoints
        self._at = 0
        self._idle: list[tuple[Endpoint, EtcdConnection]] = []
        self._token = ""
        self._entering = trio.Lock()
        """Held by the one call that gets a new token for all."""

    @property
    def endpoint(self) -> Endpoint:
        """The member that is asked now."""
        return self._endpoints[self._at]

    def fail_over_from(self, endpoint: Endpoint) -> None:
        """Asks the next member from now on, unless somebody has turned already."""
        if self.endpoint == endpoint:
            self._at = (self._at + 1) % len(self._endpoints)

    async def aclose(self) -> None:
        """Closes the connections that are at rest."""
        idle, self._idle = self._idle, []
        for _, connection in idle:
            await connection.aclose()

    # --- calls -----------------------------------------------------------------------------------

    async def call(
        self,
        path: str,
        message: Json,
        seconds: float = ATTEMPT_SECONDS,
        sending: Callable[[], None] | None = None,
    ) -> Json:
        """The answer of `/v3/{path}`. Raises EtcdError; the next call asks another member then.

        `seconds` bound the silence of the member, not the length of its answer. `sending` is called
        when there is a connection, before anything goes out: for who may be cancelled meanwhile.
        """
        endpoint = self.endpoint
        try:
            with trio.fail_after(seconds) as patience:
                return await self._call(
                    endpoint, path, message, _AttemptDeadline(patience, seconds, sending)
                )
        except trio.TooSlowError as error:
            self.fail_over_from(endpoint)
            raise EtcdError(f"{endpoint}: no answer in time", sent=True) from error
        except TransportError as error:
            self.fail_over_from(endpoint)
            raise EtcdError(str(error), sent=error.sent) from error
        except EtcdError as error:
            if not error.final:
                self.fail_over_from(endpoint)
            raise

    async def ask(self, path: str, message: Json, seconds: float) -> Json:
        """The same for what may be said twice: members are tried until the time is over."""
        deadline = trio.current_time() + seconds
        while True:
            left = max(0.01, deadline - trio.current_time())
            try:
                return await self.call(path, message, min(ATTEMPT_SECONDS, left))
            except EtcdError as error:
                if error.final or trio.current_time() + 0.1 >= deadline:
                    raise
            await trio.sleep(0.05)

    async def _call(
        self, endpoint: Endpoint, path: str, message: Json, patience: _AttemptDeadline
    ) -> Json:
        if self._options.user and not self._token:
            await self._refresh_token(endpoint, "", patience)
        token = self._token
        try:
            return await self._exchange(endpoint, path, message, token, patience)
        except EtcdError as error:
            outdated = any(reason in str(error) for reason in _OUTDATED)
            if not self._options.user or not outdated:
                raise
        await self._refresh_token(endpoint, token, patience)
        return await self._exchange(endpoint, path, message, self._token, patience)

    async def _refresh_token(
        self, endpoint: Endpoint, outdated: str, patience: _AttemptDeadline
    ) -> None:
        """Gets a new token in the place of an outdated one, unless another call just has.

        A log-in costs a member much time; a hundred at once would keep it from its work.
        """
        patience.extend(LOGIN_SECONDS)
        async with self._entering:
            if self._token == outdated:
                await self._authenticate(endpoint, patience)
        patience.heard()

    async def _authenticate(self, endpoint: Endpoint, patience: _AttemptDeadline) -> None:
        message = {"name": self._options.user, "password": self._options.password}
        answer = await self._exchange(endpoint, "auth/authenticate", message, "", patience)
        self._token = str(answer["token"])

    async def _exchange(
        self, endpoint: Endpoint, path: str, message: Json, token: str, patience: _AttemptDeadline
    ) -> Json:
        body = _encoder.encode(message)
        connection = await self._connection(endpoint)
        if patience.sending is not None:
            patience.sending()
        try:
            status, answer = await connection.post(f"/v3/{path}", body, token, patience.heard)
        except BaseException:
            with trio.CancelScope(shield=True):
                await connection.aclose()
            raise
        if connection.alive and len(self._idle) < IDLE_CONNECTIONS:
            self._idle.append((endpoint, connection))
        else:
            await connection.aclose()
        return _check_response(endpoint, status, answer)

    async def _connection(self, endpoint: Endpoint) -> EtcdConnection:
        """The one that has rested the shortest, or a new one."""
        while self._idle:
            found, connection = self._idle.pop()
            if found == endpoint and connection.is_idle():
                return connection
            await connection.aclose()
        return await EtcdConnection.open(endpoint, self._context)

    # --- streams ---------------------------------------------------------------------------------

    async def watch(
        self, first: str, last: str, revision: int, heard: Callable[[], None] = lambda: None
    ) -> AsyncGenerator[Json, None]:
        """Results of a watch on keys from `first` (base64) up to `last`, from a revision on.

        Ends or raises EtcdError when the stream breaks. `heard` is called whenever something
        comes, also a part of a result. Long results come in fragments: all but the last one of
        these have `fragment` set, and the events of a revision may be spread over them.
        """
        endpoint = self.endpoint
        create = {
            "key": first,
            "range_end": last,
            "start_revision": str(revision),
            "progress_notify": True,
            "fragment": True,
        }
        body = _encoder.encode({"create_request": create})
        try:
            if self._options.user:  # a stream has no second chance with an old token
                with trio.fail_after(LOGIN_SECONDS) as patience:
                    await self._refresh_token(
                        endpoint, self._token, _AttemptDeadline(patience, LOGIN_SECONDS)
                    )
            connection = await EtcdConnection.open(endpoint, self._context)
        except (TransportError, trio.TooSlowError) as error:
            self.fail_over_from(endpoint)
            raise EtcdError(f"{endpoint}: {error}", sent=False) from error
        try:
            async with aclosing(connection.stream("/v3/watch", body, self._token, heard)) as lines:
                async for line in lines:
                    yield _check_response(endpoint, 200, line)["result"]
        except TransportError as error:
            self.fail_over_from(endpoint)
            raise EtcdError(str(error), sent=False) from error
        finally:
            with trio.CancelScope(shield=True):
                await connection.aclose()


class _AttemptDeadline:
    """The deadline of one attempt, which is extended while the member makes progress."""

    def __init__(
        self, scope: trio.CancelScope, seconds: float, sending: Callable[[], None] | None = None
    ) -> None:
        self.sending = sending
        self._scope = scope
        self._seconds = seconds

    def heard(self) -> None:
        """Something has come: the next silence may be as long as the first."""
        self._scope.deadline = trio.current_time() + self._seconds

    def extend(self, seconds: float) -> None:
        """What comes now takes a member longer."""
        self._scope.deadline = trio.current_time() + max(seconds, self._seconds)


def _check_response(endpoint: Endpoint, status: int, body: bytes) -> Json:
    try:
        answer = _decoder.decode(body)
    except msgspec.DecodeError as error:
        said = body[:SHOWN_CHARS].decode("utf-8", "replace").strip()
        text = f"{endpoint}: this is not etcd's gateway: status {status}, {said!r}"
        raise EtcdError(text, sent=not 400 <= status < 500) from error
    if status == 200 and "error" not in answer:
        found: Json = answer
        return found
    failure = answer.get("error") if isinstance(answer.get("error"), dict) else answer
    text = failure.get("message") or failure.get("error") or f"status {status}"
    code = failure.get("code", failure.get("grpc_code", 0))
    code = code if isinstance(code, int) else 0
    sent = code not in _HARMLESS or NO_SPACE in text
    raise EtcdError(f"{endpoint}: {text}", sent=sent, code=code)


def to_wire(text: str) -> str:
    """Keys and values as the gateway takes them."""
    return b64encode(text.encode()).decode("ascii")


def from_wire(data: str) -> str:
    """The text of a key or value."""
    return b64decode(data).decode()


def key_after(wire: str) -> str:
    """The key that follows one directly."""
    return b64encode(b64decode(wire) + b"\0").decode("ascii")
