"""The HTTP client behind `http_request`, with its limits."""

import os
import re
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from enum import Enum, auto
from ipaddress import ip_address
from typing import Any

lazy import httpx
lazy import trio

from ..core.base import limits
from ..core.base.error_tracking import guard_sentry_events
from ..core.base.name_lookups import untrusted_addresses
from ..core.base.url_credentials import redacted, without_userinfo
from ..core.context.external_effects import SAFE_METHODS, begin_effect, rule_out_effect
from ..core.context.job_context import ATTEMPT
from ..core.std.web.client_sockets import reason
from ..core.txn.transaction import CURRENT, waiting
from ..core.values.json_codec import InvalidJSON
from ..core.values.media_types import essence, is_json
from ..core.values.value_types import Value
from .attempts import NO_RESPONSE, default_timeout_ms, note_endpoint, note_exchange, note_status
from .connection_limits import connection_limits
from .decoding import Decompressor
from .file_bodies import FileSink
from .multipart import Part
from .pool import client, port_of, ready, untrusted_client
from .proxies import proxy_for
from .public_addresses import NotPublic, is_public, may_be_public
from .response_body import BodySink, BodyTooLarge
from .streaming import LambdaFailed, StreamSink
from .tracing import client_span
lazy from .request_body import RequestBody

_MAX_HEADER_BYTES = 64 * 1024
_HEADERS_FOR_ANY_ORIGIN = frozenset(
    {
        *("accept", "accept-charset", "accept-encoding", "accept-language", "cache-control"),
        *("connection", "content-encoding", "content-language", "content-length", "content-type"),
        *("host", "if-modified-since", "if-none-match", "if-range", "range", "transfer-encoding"),
        "user-agent",
    }
)
"""Headers that are forwarded on a cross-origin redirect. Any other may be a credential."""
_ACKNOWLEDGEMENT = re.compile(rb"[\w\s.!]*")
"""Receivers of webhooks often respond with a word such as `OK`, and call it JSON."""


class Reach(Enum):
    """The addresses to which a request may connect."""

    PUBLIC = auto()  # `untrusted: true`: someone other than the operator has chosen the URL
    OWN = auto()  # its own host, from which a redirect never leads from public to private
    ANY = auto()  # `untrusted: false`


@dataclass(frozen=True, slots=True)
class ClientRequest:
    method: str
    url: str
    headers: Sequence[tuple[bytes, bytes]] = ()
    query: Sequence[tuple[str, str]] = ()
    body: bytes | None = None
    fields: Mapping[str, list[str]] = field(default_factory=dict)
    files: Sequence[Part] = ()
    timeout_ms: int | None = None
    """None selects `default_timeout_ms`."""
    redirects: int = limits.HTTP_REDIRECTS
    max_bytes: int = limits.HTTP_BODY
    file: str | None = None
    """The file that receives the body of a successful response, instead of memory."""
    stream: StreamSink | None = None
    """Receives the body of a successful response as it arrives, if it accepts its type."""
    as_file: bool = False
    """Whether the body of a successful response becomes a `File`."""
    reach: Reach = Reach.OWN

    @property
    def is_untrusted(self) -> bool:
        return self.reach is Reach.PUBLIC


@dataclass(frozen=True, slots=True)
class ClientResponse:
    status: int
    headers: dict[str, str]
    """The response headers, with lowercase names."""
    url: str
    """The final URL after redirects, without userinfo."""
    redirected: bool
    body: BodySink
    is_undelivered: bool
    """Whether it is a redirect that stands in the way of a request with an effect."""

    def delivery_failure(self) -> dict[str, Value]:
        """Return the fields that fail a job whose request `is_undelivered`."""
        why = f"the request was not delivered, but redirected with status {self.status}"
        # Some servers redirect after they have acted, so a retry could repeat the effect.
        return {"error": f"{redacted(self.url)}: {why}", "retry": False}

    def must_be_json(self, method: str) -> bool:
        """Return whether it is a failure if the body is not valid JSON.

        As a string, such a body would pass for a Map without fields.
        """
        if self.status >= 300 or not self.body.data.strip():
            return False
        is_word = method not in SAFE_METHODS and _ACKNOWLEDGEMENT.fullmatch(self.body.data)
        return is_json(self.headers.get("content-type", "")) and not is_word

    def json_failure(self, method: str, error: InvalidJSON) -> dict[str, Value]:
        """Return the fields that report a body that `must_be_json` and is not."""
        why = f"the response with status {self.status} is not valid JSON: {error}"
        failure: dict[str, Value] = {"error": f"{redacted(self.url)}: {why}"}
        if method not in SAFE_METHODS:  # the server has acted, so a retry could repeat the effect
            failure["retry"] = False
        return failure


class Cause(Enum):
    BAD_URL = auto()
    SCHEME = auto()
    CONNECT = auto()
    TIMEOUT = auto()
    REDIRECTS = auto()
    TOO_LARGE = auto()
    INCOMPLETE = auto()
    HEADERS = auto()
    NETWORK = auto()
    NOT_PUBLIC = auto()


class HTTPFailure(Exception):
    """No usable response arrived. The message never contains a credential."""

    def __init__(self, cause: Cause, detail: str) -> None:
        super().__init__(detail)
        self.cause = cause


async def send(request: ClientRequest) -> ClientResponse:
    """Return the whole response, whatever its status, after redirects. Raises HTTPFailure."""
    note_endpoint(has_failed=request.is_untrusted)  # the job may time out before any response
    async with AsyncExitStack() if request.stream is None else request.stream.network_wait as wait:
        await wait.enter_async_context(waiting())
        await ready()
        guard_sentry_events()
        timeout_ms = request.timeout_ms or default_timeout_ms()
        try:
            with trio.fail_after(timeout_ms / 1000) as timer:
                response = await _follow_redirects(request, timer)
        except LambdaFailed as failed:
            note_endpoint(has_failed=False)
            raise failed.error from None
        except NotPublic as error:
            raise HTTPFailure(Cause.NOT_PUBLIC, str(error)) from None
        except trio.TooSlowError:
            raise HTTPFailure(Cause.TIMEOUT, f"no answer within {timeout_ms} ms") from None
        except (httpx.HTTPError, httpx.InvalidURL, BodyTooLarge, OSError, ValueError) as error:
            raise _failure(error) from None
    note_endpoint(
        has_failed=request.is_untrusted and response.status >= 300,
        was_redirected=response.is_undelivered,
    )
    return response


def _failure(error: Exception) -> HTTPFailure:
    below = error.__cause__  # httpcore's error, which wraps the operating system's
    first = below.args[0] if below is not None and below.args else None
    detail = reason(first if isinstance(first, Exception) else error) or type(error).__name__
    if isinstance(error, BodyTooLarge):
        return HTTPFailure(Cause.TOO_LARGE, detail)
    if isinstance(error, httpx.ConnectTimeout):
        return HTTPFailure(Cause.CONNECT, "timed out")
    if isinstance(error, httpx.ConnectError):
        return HTTPFailure(Cause.CONNECT, detail)
    if isinstance(error, httpx.LocalProtocolError) and "header value" in detail:
        return HTTPFailure(Cause.NETWORK, "a header value has a line end or an illegal character")
    if isinstance(error, httpx.RemoteProtocolError):
        if "closed connection" in detail or "disconnected" in str(error):
            return HTTPFailure(Cause.INCOMPLETE, detail)
        if "buffer too long" in detail:
            return HTTPFailure(Cause.HEADERS, "response headers too large")
    return HTTPFailure(Cause.NETWORK, detail)


async def _follow_redirects(request: ClientRequest, timer: trio.CancelScope) -> ClientResponse:
    url = _parse_url(request.url)
    if request.query:
        url = url.copy_merge_params(tuple(request.query))
    outgoing = client(None).build_request(
        request.method,
        url,
        headers=request.headers,
        content=request.body,
        data=request.fields,
        files=request.files,
        timeout=httpx.Timeout(None),
    )
    must_be_public = request.is_untrusted
    for hops in range(request.redirects + 1):
        url = outgoing.url
        _check_target(url)
        if must_be_public and not may_be_public(url.host):  # before the stubs, so tests see it
            raise NotPublic(url.host)
        stub = _stub_for(outgoing)
        sender = stub or _client_for(url, request, must_be_public)
        with client_span(outgoing, request.headers, hops) as note_response:
            async with connection_limits().admit((url.host, port_of(url)), timer):
                response = await _exchange(sender, outgoing)
                try:
                    note_response(response.status_code)
                    if response.next_request is None or not _may_follow(response, request):
                        return await _read_response(response, request, hops > 0)
                    outgoing = response.next_request
                finally:
                    await response.aclose()
        if request.reach is Reach.OWN and not must_be_public and outgoing.url.host != url.host:
            # A client may have chosen the target, if the host redirects wherever a path says.
            must_be_public = may_be_public(url.host) and (bool(stub) or await _is_public(url))
        if not _keeps_credentials(url, outgoing.url):
            for name in set(outgoing.headers) - _HEADERS_FOR_ANY_ORIGIN:
                del outgoing.headers[name]
        elif "cookie" in response.request.headers:  # httpx sends only those of its jar again
            outgoing.headers["Cookie"] = response.request.headers["cookie"]
    raise HTTPFailure(Cause.REDIRECTS, f"more than {request.redirects} redirects")


def _may_follow(redirect: httpx.Response, request: ClientRequest) -> bool:
    """Return whether to send the request that a redirect asks for, which may be an empty GET."""
    assert redirect.next_request is not None
    keeps_body = redirect.next_request.method == redirect.request.method
    return request.redirects > 0 and (keeps_body or not _is_undelivered(redirect, request))


def _is_undelivered(response: httpx.Response, request: ClientRequest) -> bool:
    """Return whether a request with an effect has failed if it gets no further than `response`."""
    if response.request.method in SAFE_METHODS or not response.is_redirect:
        return False
    if request.is_untrusted:
        return True
    if response.status_code == 303:  # the server has acted, and points to the result
        return False
    if ATTEMPT.get() is not None:
        return True
    # Forms commonly use 302 for 303, and a caller that follows no redirects reads the status.
    is_form = response.status_code == 302 and response.request.method == "POST"
    return request.redirects > 0 and not is_form


async def _exchange(sender: httpx.AsyncClient, request: httpx.Request) -> httpx.Response:
    """Send one request, and tell the running job whether it may have had an effect."""
    assert isinstance(request.stream, httpx.SyncByteStream)
    request.stream = RequestBody(request.stream)
    begin_effect()
    try:
        response = await sender.send(request, stream=True, follow_redirects=False)
    except httpx.ConnectError, httpx.ConnectTimeout, NotPublic:
        rule_out_effect()
        raise
    except BaseException:
        note_exchange(request.method, NO_RESPONSE)
        raise
    note_exchange(request.method, response.status_code)
    return response


def _stub_for(request: httpx.Request) -> httpx.AsyncClient | None:
    transaction: Any = CURRENT.get(None)
    doubles = transaction and transaction.app.doubles
    return doubles.http_client(request) if doubles else None


def _client_for(url: httpx.URL, request: ClientRequest, must_be_public: bool) -> httpx.AsyncClient:
    if request.is_untrusted:
        return untrusted_client()
    proxy = proxy_for(url.scheme, url.host, port_of(url), os.environ)
    return untrusted_client() if must_be_public and proxy is None else client(proxy)


async def _is_public(url: httpx.URL) -> bool:
    """Return whether a host has a public address, or is known only to a proxy."""
    try:
        addresses = await untrusted_addresses(url.raw_host.decode(), port_of(url))
    except OSError:
        return True
    return any(is_public(ip_address(address)) for address in addresses)


def _parse_url(url: str) -> httpx.URL:
    try:
        return httpx.URL(url)
    except (httpx.InvalidURL, ValueError) as error:
        # The parser quotes what it took for the port, which may be a part of the password.
        hint = "it is malformed; percent-encode special characters in credentials"
        raise HTTPFailure(Cause.BAD_URL, str(error) if redacted(url) == url else hint) from None


def _check_target(url: httpx.URL) -> None:
    if url.scheme not in ("http", "https"):
        raise HTTPFailure(Cause.SCHEME, f"'{url.scheme}'")
    if not url.host:
        raise HTTPFailure(Cause.BAD_URL, "no host")
    if not 0 < port_of(url) < 2**16:
        raise HTTPFailure(Cause.BAD_URL, "Port out of range 0-65535")


def _keeps_credentials(before: httpx.URL, after: httpx.URL) -> bool:
    """Return whether a redirect keeps the origin, or only upgrades it to HTTPS."""
    old, new = (before.scheme, port_of(before)), (after.scheme, port_of(after))
    return before.host == after.host and (
        old == new or (old, new) == (("http", 80), ("https", 443))
    )


def _sink_for(response: httpx.Response, request: ClientRequest) -> BodySink:
    stream, kind = request.stream, essence(response.headers.get("content-type", ""))
    if stream is not None and response.is_success and stream.accepts(kind):
        return stream
    if request.as_file and response.is_success:
        return FileSink(request.max_bytes)
    path = request.file if response.is_success else None
    return BodySink(request.max_bytes, path)


async def _read_response(
    response: httpx.Response, request: ClientRequest, redirected: bool
) -> ClientResponse:
    if sum(len(name) + len(value) for name, value in response.headers.raw) > _MAX_HEADER_BYTES:
        raise HTTPFailure(Cause.HEADERS, "response headers too large")
    headers = {name.lower(): value for name, value in response.headers.items()}
    note_status(response.status_code, headers)
    decompressor = Decompressor(headers.get("content-encoding", ""))
    async with _sink_for(response, request) as body:
        with trio.CancelScope() as reading:  # httpx closes its generators only if they raise
            async for data in response.aiter_raw():
                if not await body.take_all(decompressor.feed(data)):
                    reading.cancel()
        body.check()
        decompressor.finish()
        await body.finish()
    url = without_userinfo(str(response.url))
    is_undelivered = _is_undelivered(response, request)
    return ClientResponse(response.status_code, headers, url, redirected, body, is_undelivered)
