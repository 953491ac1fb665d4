"""The `send_request` of test blocks: a client that calls the real server without a socket."""

import io
import math
import secrets
import sys
from collections.abc import Callable, Mapping

import httpx
from msgspec.structs import replace

from ..core.errors import type_error
from ..core.executor.call_queue import Permit
from ..core.http.access.evidence import Evidence
from ..core.http.access.exchange import Exchange
from ..core.http.access.idempotency import IdempotencyStore
from ..core.http.auth.credentials import Credentials
from ..core.http.auth.sessions import SessionSigner
from ..core.http.auth.webhook_signatures import WebhookVerifier
from ..core.http.messages.incoming_body import IncomingBody
from ..core.http.messages.message import Request, Response, TokenIdentity
from ..core.http.routes.response_builder import rejection_reply
from ..core.http.routes.routing import StaticFile
from ..core.http.routes.streamed_body import StreamedResponse
from ..core.http.servers.application import SiteOptions
from ..core.node.options import limits_of
from ..core.operations.access_log import ServerLog
from ..core.operations.site import Site
from ..core.txn.program import ProgramSpec, served_cell
from ..core.txn.sessions import lifetimes_of
from ..core.validation.claims import wire_claims
from ..core.values import Value
from ..http_client.request import body_of, client_request
from ..tokens.bearer_tokens import load_tokens
lazy from ..core.executor.app import App

_CALL = "send_request(method, path, options)"
_OPTIONS = ("headers", "query", "json", "form", "files", "body", "signed")
_ORIGIN = "https://service.test"
"""Never contacted. With HTTPS, the cookie jar also returns `Secure` cookies."""
_SIGNED_BY = "soma-test-signed-by"


class _StatedSignature(WebhookVerifier):
    """Accepts the requests whose option `signed` names one sender, since a test has no secrets."""

    def __init__(self, sender: str) -> None:
        self._sender = sender

    def signed(self, headers: Mapping[str, str], body: bytes) -> bool:
        return headers.get(_SIGNED_BY) == self._sender


class _LineLog(ServerLog):
    def shaped(self, level: str, text: str, fields: object = None) -> str:
        return f"{text}\n"


class Browser:
    """Encodes the requests of one test, decodes their responses, and keeps the cookies."""

    def __init__(self, spec: ProgramSpec) -> None:
        self._spec = spec
        self.cookies = httpx.Cookies()

    def prepare(self, method: Value, path: Value, options: Value) -> httpx.Request:
        """Encode a request. A mistake in the test raises SomaError."""
        if not (type(method) is str and method.isalpha() and type(path) is str and path[:1] == "/"):
            raise type_error(f'{_CALL} takes a method and a path, such as "GET", "/orders"')
        if type(options) is not dict or not options.keys() <= set(_OPTIONS):
            raise type_error(f"{_CALL}: the options are {', '.join(_OPTIONS)}")
        shared = {name: value for name, value in options.items() if name != "signed"}
        wanted = client_request(method.upper(), path, shared)
        try:
            url = httpx.URL(_ORIGIN + path)
        except httpx.InvalidURL as error:
            raise type_error(f"{_CALL}: {error}") from None
        outgoing = httpx.Request(
            wanted.method,
            url.copy_merge_params(tuple(wanted.query)) if wanted.query else url,
            headers=wanted.headers,
            cookies=self.cookies,
            content=wanted.body,
            data=wanted.fields,
            files=wanted.files,
        )
        if "signed" in options:
            if str(options["signed"]) not in self._spec.manifest.webhooks:
                raise type_error(f"{_CALL}: `signed` must name a [webhooks.NAME] of soma.toml")
            outgoing.headers[_SIGNED_BY] = options["signed"]
        return outgoing

    @staticmethod
    def as_received(outgoing: httpx.Request) -> Request:
        """Return a request as the server sees it."""
        encoding = outgoing.headers.encoding
        headers = {
            name.encode(): value.encode(encoding) for name, value in outgoing.headers.items()
        }
        return Request(outgoing.method, outgoing.url.raw_path.decode(), headers, outgoing.read())

    def receive(self, outgoing: httpx.Request, response: Response) -> Value:
        """Return a response as the test sees it."""
        media_type = response.content_type if response.stream is None else "text/event-stream"
        sent = [(name.encode(), value.encode()) for name, value in response.headers]
        incoming = httpx.Response(response.status, headers=sent, request=outgoing)
        self.cookies.extract_cookies(incoming)
        has_body = response.body and outgoing.method != "HEAD" and response.status not in (204, 304)
        content = body_of(response.body, media_type) if has_body else {"body": ""}
        headers = {"content-type": media_type, **incoming.headers}
        return {"status": response.status, "headers": headers, **content}


class ScenarioClient:
    """Sends the requests of one test."""

    def __init__(self, app: App) -> None:
        spec = app.spec
        if (cell := served_cell(spec)) is None:
            raise type_error(f"{_CALL}: the program has no handler")
        options = SiteOptions(
            cors=spec.manifest.cors,
            limits=limits_of(spec.manifest.serve),
            credentials=_credentials(spec, lambda: app.engine.clock() / 1000),
        )
        self._app = app
        self._log = io.StringIO()
        responses = IdempotencyStore(spec, app.engine)
        self._site = Site(app, cell, options, _LineLog(False, stream=self._log), None, responses)
        self._site.open()
        self.browser = Browser(spec)
        self.last_exchange: list[str] = []
        """The last request, its status and the server's log, for the report of a failed test."""

    async def send(self, outgoing: httpx.Request, stated: Mapping[str, Value]) -> Value:
        """Return the response. `stated` is the caller, unless there is an Authorization header."""
        request = replace(self.browser.as_received(outgoing), sender="127.0.0.1")
        exchange = Exchange(request, Permit(self._site.limits.queue_seconds))
        if stated["user"] is not None and b"authorization" not in request.headers:
            claims = wire_claims(self._app.spec, self._app.codecs, stated["claims"])
            roles, never_revoked = tuple(stated["roles"]), sys.maxsize
            bearer = TokenIdentity(
                stated["user"], roles, math.inf, claims, secrets.randbits(63), never_revoked
            )
            exchange.evidence = Evidence(bearer)
        logged = self._log.tell()
        most = self._site.uploads.deferred_limit(lambda: request, False)
        if len(request.body) > (most or self._site.limits.body_bytes):
            response = rejection_reply(413, "request body too large")
        else:
            if most is not None:
                exchange.incoming = body = IncomingBody(most)
                body.add(request.body)
                exchange.request, body.is_complete = replace(request, body=b""), True
            response = await self._site.respond(exchange)
        outcome = f"{response.status} {response.error or ''}".rstrip()
        self.last_exchange = [
            f"last request: {request.method} {request.target} → {outcome}",
            *self._log.getvalue()[logged:].splitlines(),
            *(response.location or "").splitlines(),
        ]
        if isinstance(exchange.route, StaticFile):
            raise type_error(f"{_CALL} cannot receive static files")
        if isinstance(response, StreamedResponse):
            response.stream = None
            while chunk := await response.next_chunk():
                response.body += chunk
        return self.browser.receive(outgoing, response)


def _credentials(spec: ProgramSpec, clock: Callable[[], float]) -> Credentials:
    """Return credentials that need no secret, and expire by the test's clock."""
    idle_hours, max_hours = lifetimes_of(spec)
    return Credentials(
        SessionSigner(
            secrets.token_bytes(), spec.name, idle_hours * 3_600, max_hours * 3_600, clock
        ),
        webhooks={name: _StatedSignature(name) for name in spec.manifest.webhooks},
        tokens=load_tokens(spec, {}, None, for_tests=True) if spec.manifest.bearer_tokens else None,
        clock=clock,
    )
