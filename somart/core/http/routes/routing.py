"""Routing of requests to handlers, and binding of their arguments. No I/O."""

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial

from msgspec import Struct

from ...errors import wrong_arity
from ...model.parameter_sources import BODY, FIELD
from ...validation.browser_controls import adapted
from ...validation.codecs import NO_TYPES, Codecs
from ...validation.declared_types import RecordType, is_bytes, is_string
from ...validation.dispatcher import HOW_TO_SERVE
from ...validation.forms import BrowserForm, Form, form_of, last_values, outer_name
from ...validation.handler_signature import (
    CATCH_ALL,
    FieldError,
    HandlerContract,
    HandlerLike,
    ScalarBody,
    invalid_fields,
    takes_maps,
)
from ...validation.work_budget import TooMuchWork, bounded_work
from ...values import Value
from ...values.json_codec import to_json
from ...values.media_types import is_json
from ..messages.body_parsing import (
    FORM,
    GENERIC_TYPES,
    MULTIPART,
    content_of,
    decode_percent,
    media_type,
    parse_query,
    text_of,
)
from ..messages.browser_requests import PAGE_FIELDS
from ..messages.message import (
    ALLOW_WRITING,
    METHODS,
    READING,
    TEXT_TYPE,
    Headers,
    Request,
    RequestRejected,
    Response,
)
from ..messages.oauth import token_form
from .request_value import body_text
from .route_parameters import RouteParameters
from .route_table import RouteMatch, RouteTable

Pairs = Sequence[tuple[str, str]]

_UNSERVED = frozenset({"OPTIONS", "CONNECT", "TRACE"})
"""The methods that never reach a handler."""
_WITH_CONTENT = frozenset({"POST", "PUT", "PATCH", "DELETE"})
_SMALL_BODY = 4096
"""Bytes. A smaller body cannot use up the work budget, so it is spared the bookkeeping."""
DOCUMENT, DOCS, UI_ASSET = "openapi.json", "docs", "_ui"
_DOCS_PATHS = (f"/{DOCUMENT}", f"/{DOCS}")
_ENTITY = "entity/"
_CONSOLE = ("", "state", "events", "act", "command", "slots", "data", "rows", "login", "jobs")
_SYSTEM_PAGES = (*_CONSOLE, "health", "ready", "cluster", "metrics", DOCUMENT, DOCS)


@dataclass(frozen=True, slots=True)
class StaticFile:
    """A file under `static/`. The name is percent-decoded but not yet checked for traversal."""

    name: str


@dataclass(frozen=True, slots=True)
class SystemPage:
    """A runtime endpoint under `/__soma`: one of `_SYSTEM_PAGES`, or `entity/ID`.

    `openapi.json` and `docs` are also served at the root, unless the program handles those paths.
    `UI_ASSET` is a file of the `ui` library.
    """

    name: str


class HandlerRoute(Struct, frozen=True):
    """The handler that a path names. Nothing else of the request has been parsed.

    `bind` returns the arguments, or raises RequestRejected, ValidationError or SomaError.
    """

    cell: str
    handler: str
    bind: Callable[[Request], list[Value]]
    parameters: RouteParameters | None = None


Route = HandlerRoute | StaticFile | SystemPage | Response


class Router:
    """The routing table of a served cell, for the handlers that clients can call.

    * `codecs`: those of the program's types.
    * `others`: the handlers of other cells with their cells' names. They are served at
      `/Cell/handler`, as the served cell's handlers also are.
    * `reads_request`: the (cell, handler) pairs that take the request as a parameter.
    * `signed`: the pairs that take their arguments only from the body.
    * `unsafe`: the pairs that may write or send, which a GET must not call by name.
    * `table`: the program's declared routes, if it has any.
    """

    def __init__(
        self,
        cell: str,
        handlers: Iterable[HandlerLike],
        codecs: Codecs = NO_TYPES,
        others: Iterable[tuple[str, HandlerLike]] = (),
        reads_request: Container[tuple[str, str]] = (),
        signed: Container[tuple[str, str]] = (),
        unsafe: Container[tuple[str, str]] = (),
        table: RouteTable | None = None,
    ) -> None:
        self.login_paths: Container[str] = ()
        """The paths of the login flows, each of which is a `SystemPage` of that name."""
        self._table = table
        self._cell = cell
        self._signed = signed
        self._unsafe = unsafe
        self._reads_request = reads_request
        by_name = {info.name: info for info in handlers}
        self._request = by_name.pop(CATCH_ALL, None)
        self._handlers = {name: HandlerContract(info, codecs) for name, info in by_name.items()}
        self.public = list(self._handlers)
        self._by_path = {f"/{name}": contract for name, contract in self._handlers.items()}
        self._below = {(cell, name): self._handlers[name] for name in self.public}
        for other, info in others:
            if other != cell:
                self._below.setdefault((other, info.name), HandlerContract(info, codecs))

    @property
    def paths(self) -> dict[str, tuple[str, str]]:
        """The (cell, name) of each public handler, by path.

        Another cell's handlers are unreachable if `on request` exists or a handler has that cell's
        name.
        """
        own = {f"/{name}": (self._cell, name) for name in self.public}
        if self._request is not None:
            return own | {f"/{CATCH_ALL}": (self._cell, CATCH_ALL)}
        below = {
            f"/{cell}/{name}": (cell, name) for cell, name in self._below if cell != self._cell
        }
        return own | {path: at for path, at in below.items() if f"/{at[0]}" not in own}

    def route(self, request: Request) -> Route:
        """Return the first route that matches. HEAD is routed like GET.

        Raises RequestRejected for an unacceptable request, such as 400 or 405.
        """
        method = request.method
        if method == "OPTIONS":
            return Response(204, headers=self._allow(request))
        if method in _UNSERVED:
            raise RequestRejected(
                405, f"method {method} is not served", headers=self._allow(request)
            )
        path = path_of(request)
        if path in self.login_paths:
            return _system(path, request)
        if self._table is not None:
            return self._route_declared(self._table, path, request)
        if (handler := self._by_path.get(path)) is not None:
            return self._by_name(self._cell, handler, (), request)
        return self._route_path(path, request)

    def _by_name(
        self, cell: str, handler: HandlerContract, words: Sequence[str], request: Request
    ) -> HandlerRoute:
        """Return the route to a signal. Raises RequestRejected if a GET would write or send."""
        if request.method in READING and (cell, handler.name) in self._unsafe:
            reason = f"'{handler.name}' has side effects, so it does not take a GET: use POST"
            raise RequestRejected(405, reason, closes=False, headers=ALLOW_WRITING)
        return HandlerRoute(cell, handler.name, partial(self._bind_signal, cell, handler, words))

    def _allow(self, request: Request) -> Headers:
        allowed = "" if self._table is None else self._table.allowed(request.path)
        return (("Allow", allowed or METHODS),)

    def _route_declared(self, table: RouteTable, path: str, request: Request) -> Route:
        """Route a request in a program with routes, where no handler is served at its name."""
        is_reserved = False
        if path.startswith("/__soma"):
            if (name := _system_name(path)) is not None:
                return _system(name, request)
            is_reserved = path.startswith("/__soma/")
        is_static, is_docs = path.startswith("/static/"), path in _DOCS_PATHS
        match = None if is_reserved else table.find(request.method, path)
        # A route that begins with a variable does not hide the runtime's paths.
        if match and not ((is_static or is_docs) and match.endpoint.route.path.startswith("/{")):
            cell, parameters = match.endpoint.cell, match.endpoint.parameters
            bind = partial(self._bind_declared, match)
            return HandlerRoute(cell, parameters.contract.name, bind, parameters)
        if is_static:
            return _static(path, request.method)
        if self._request is not None:
            return self._catch_all(path, self._request)
        return _system(path[1:], request) if is_docs else table.unmatched(request, path)

    def _bind_declared(self, match: RouteMatch, request: Request) -> list[Value]:
        """Bind a route's arguments. Query fields and a body that it does not take are ignored."""
        parameters = match.endpoint.parameters
        bind = self._bind_route if parameters.form is None else _bind_form
        if parameters.head:
            return parameters.arguments(request, partial(bind, match, request))
        return bind(match, request)

    def _bind_route(self, match: RouteMatch, request: Request) -> list[Value]:
        """Bind the parameters in the path and the body, and those without a declared source."""
        cell, parameters = match.endpoint.cell, match.endpoint.parameters
        handler, source = parameters.contract, parameters.body_source
        if (cell, handler.name) in self._signed:
            _reject_unsigned(_own_query(handler, request))
            request = _signed_part(request)
        is_small = len(request.body) + len(request.target) < _SMALL_BODY and request.upload is None
        if match.takes_record and is_small and not request.query:  # the commonest kind of write
            with handler.reading():
                if args := handler.record_arguments(match.variables, content_of(request)):
                    return args
        reads_query = request.query and not parameters.has_declared_body
        query = parameters.query_fields(request) if reads_query else []
        if is_small and request.method not in _WITH_CONTENT and not handler.has_decimals:
            return handler.route_arguments(match.variables, query, None, source)
        in_url = [name if name in handler.params else outer_name(name) for name, _ in query]
        left = handler.body_params([*match.variables, *in_url])
        content: Value | Form | None = None
        with handler.reading():
            if left and request.method in _WITH_CONTENT:
                content = _route_content(handler, left, source, request)
                if request.query:
                    content = _with_query(parameters, left, request, content)
                if isinstance(content, Form) and "grant_type" in content:
                    content = token_form(content, handler, request)
                if isinstance(content, Form) and (cell, handler.name) in self._reads_request:
                    content = _without_files(handler, content)
            with nullcontext() if is_small else _bounded_validation():
                return handler.route_arguments(match.variables, query, content, source)

    def _catch_all(self, path: str, handler: HandlerLike) -> HandlerRoute:
        return HandlerRoute(self._cell, CATCH_ALL, partial(self._bind_catch_all, path, handler))

    def _route_path(self, path: str, request: Request) -> Route:
        if path.startswith("/static/"):
            return _static(path, request.method)
        name = _system_name(path)
        if name is not None:
            return _system(name, request)
        if path.startswith("/signal/"):
            handler = self._handlers.get(decode_percent(path.removeprefix("/signal/")))
            if handler is not None:
                return self._signal(handler, request)
        segments = [part for part in path.split("/") if part]
        handler = self._handlers.get(decode_percent(segments[0])) if segments else None
        if handler is not None:
            words = [decode_percent(segment) for segment in segments[1:]]
            return self._by_name(self._cell, handler, words, request)
        if self._request is not None:
            return self._catch_all(path, self._request)
        route = self._qualified(segments, request)
        if route is None and path in (f"/{DOCUMENT}", f"/{DOCS}"):
            return _system(path[1:], request)
        return route or self.not_found(request)

    def not_found(self, request: Request) -> Response:
        """Return a 404 response that lists the served signals."""
        body: dict[str, Value] = {"error": f"no handler for '{request.target}'"}
        if self._table is None:
            others = [f"{cell}/{name}" for cell, name in self._below if cell != self._cell]
            body |= {"available": [", ".join([*self.public, *others])], "hint": HOW_TO_SERVE}
        return Response(404, to_json(body).encode())

    def _signal(self, handler: HandlerContract, request: Request) -> HandlerRoute:
        """Route `/signal/NAME`, which takes its arguments from the query unless it is signed."""
        route, key = self._by_name(self._cell, handler, (), request), (self._cell, handler.name)
        if key in self._signed:
            return route
        is_shared = key in self._reads_request
        query = _own_query(handler, request) if is_shared else parse_query(request.query)
        return HandlerRoute(*key, lambda _: handler.arguments((), query, None))

    def _qualified(self, segments: list[str], request: Request) -> HandlerRoute | None:
        """Route `/Cell/handler`, after no path of the served cell has matched."""
        if len(segments) < 2:
            return None
        cell, name, *words = [decode_percent(part) for part in segments]
        handler = self._below.get((cell, name))
        return None if handler is None else self._by_name(cell, handler, words, request)

    def _bind_signal(
        self, cell: str, handler: HandlerContract, words: Sequence[str], request: Request
    ) -> list[Value]:
        """Bind a signal's arguments from the path segments `words`, the query and the body."""
        key = cell, handler.name
        if key in self._signed:
            _reject_unsigned(words or _own_query(handler, request))
            request = _signed_part(request)
        if key in self._reads_request:
            return _bind_beside_request(handler, words, request)
        query = parse_query(request.query) if "?" in request.target else ()
        content: Value | Form | None = None
        with handler.reading():
            if request.method in _WITH_CONTENT:
                left = _unbound_params(handler, words, query) if handler.takes_raw_body else ()
                content = _content(handler, left, request)
            return _bind(handler, words, query, content, request)

    def _bind_catch_all(self, path: str, handler: HandlerLike, request: Request) -> list[Value]:
        if (self._cell, CATCH_ALL) in self._reads_request and not handler.params:
            return []  # its only input is the request
        method = "GET" if request.method == "HEAD" else request.method
        if (self._cell, CATCH_ALL) in self._signed:
            _reject_unsigned(request.query if len(handler.params) == 4 else "")
            request = _signed_part(request)
        content = content_of(request)
        if isinstance(content, Form):
            content = last_values(content)
        args: list[Value] = [method, path, "" if content is None else content]
        if len(handler.params) == 4:
            args.append(dict(parse_query(request.query)))
        if len(args) != len(handler.params):
            raise wrong_arity(handler.name, len(handler.params), len(args))
        return args


def _bind_beside_request(
    handler: HandlerContract, words: Sequence[str], request: Request
) -> list[Value]:
    """Bind the other arguments of a signal that takes the request.

    An unused body or extra query fields are allowed, since the handler can read them itself.
    """
    _reject_fields_in_query(handler.record_fields, request)
    query = _own_query(handler, request)
    named = {name for name, _ in query}
    left = [name for name in handler.params[len(words) :] if name not in named]
    with handler.reading():
        content = _content_for(handler, left, request) if request.method in _WITH_CONTENT else None
        return _bind(handler, words, query, content, request)


def _bind_form(match: RouteMatch, request: Request) -> list[Value]:
    """Bind the parameters of a route whose body is a `Form<T>`."""
    parameters = match.endpoint.parameters
    assert parameters.form is not None
    with parameters.contract.reading():
        content: Value | Form | None = request.upload
        if content is None:
            content = content_of(request, parameters.contract.binary_fields)
        if content is None and media_type(request) == FORM:  # only unticked checkboxes
            content = Form()
        with _bounded_validation():
            return parameters.form.arguments(match.variables, content)


def _bind(
    handler: HandlerContract,
    words: Sequence[str],
    query: Pairs,
    content: Value | Form | None,
    request: Request,
) -> list[Value]:
    """Validate the arguments of a request, with bounded work."""
    if len(request.body) < _SMALL_BODY:
        return handler.arguments(words, query, content)
    with _bounded_validation():
        return handler.arguments(words, query, content)


@contextmanager
def _bounded_validation() -> Iterator[None]:
    try:
        with bounded_work():
            yield
    except TooMuchWork:
        reason = "the body has too many values to validate: send them in several requests"
        raise RequestRejected(413, reason, closes=False) from None


def _reject_unsigned(arguments: Sequence[object]) -> None:
    if arguments:
        reason = "a signed handler takes its arguments from the signed body, not from the URL"
        raise RequestRejected(422, reason, closes=False)


def _signed_part(request: Request) -> Request:
    """Return the request without what a signature does not cover: the query, the method, and a
    character set that could give the same bytes another meaning."""
    kind = media_type(request)
    named = request.headers[b"content-type"] if kind == MULTIPART else kind.encode("latin-1")
    return Request("POST", request.path, {b"content-type": named}, request.body)


def _unbound_params(handler: HandlerContract, words: Sequence[str], query: Pairs) -> Sequence[str]:
    """Return the parameters that neither the path nor the query fills."""
    left = handler.params[len(words) :]
    named = {name for name, _ in query}
    if named.isdisjoint(left):
        return left[len(query) :]
    return [name for name in left if name not in named]


def _content(
    handler: HandlerContract, left: Sequence[str], request: Request
) -> Value | Form | None:
    """Return the body as the parameters that are `left` take it. Raises RequestRejected."""
    if not request.body:
        # This is how a browser submits a form whose checkboxes are all unticked.
        return Form() if handler.has_checkboxes and media_type(request) == FORM else None
    raw = _raw_argument(handler, left, request) if left else None
    content = content_of(request, handler.binary_fields) if raw is None else raw
    if isinstance(content, Form):
        return _from_sender(handler, request, content)
    if handler.strict and not isinstance(content, dict | list):
        return ScalarBody(content, is_json(media_type(request)))
    return content


def _from_sender(handler: HandlerContract, request: Request, form: Form) -> Form:
    """Return a form as a handler reads it. A browser is known by the `Origin` of its every body."""
    own = PAGE_FIELDS.difference(handler.params, handler.record_fields)
    kind = BrowserForm if b"origin" in request.headers else Form
    fields = kind(field for field in form.items() if field[0].partition("[")[0] not in own)
    with _bounded_validation():
        return adapted(fields, handler.typed_params)


def _route_content(
    handler: HandlerContract, left: Sequence[str], source: str, request: Request
) -> Value | Form | None:
    """Return the body of a route. A `[body]` String or Bytes takes it whatever its content type."""
    if request.upload is not None:
        return _from_sender(handler, request, request.upload)
    if not request.body and media_type(request) == FORM and len(left) == 1 and source != FIELD:
        kind = dict(handler.typed_params)[left[0]]
        if type(kind) is RecordType and handler.waits_for(left[0]):
            return _from_sender(handler, request, Form())  # the form of `{}`
    if source == BODY:
        kind = dict(handler.typed_params)[left[0]]
        if (is_bytes(kind) or is_string(kind)) and (request.body or handler.waits_for(left[0])):
            return request.body if is_bytes(kind) else text_of(request)
    return _content(handler, () if source == FIELD else left, request)


def _with_query(
    parameters: RouteParameters, left: Sequence[str], request: Request, content: Value | Form | None
) -> Value | Form | None:
    """Return the `content` of a request that has a query. Raises ValidationError.

    Without a body, the query may have the fields of the route's only record.
    """
    handler, fields = parameters.contract, parameters.body_fields
    kind = dict(handler.typed_params)[left[0]]
    is_only_record = not left[1:] and type(kind) is RecordType and handler.waits_for(left[0])
    has_body = content is not None or request.body or parameters.has_declared_body
    if is_only_record and not has_body:
        sent = [pair for pair in parse_query(request.query) if outer_name(pair[0]) in fields]
        return form_of(sent) or None
    _reject_fields_in_query(fields, request)
    return content


def _reject_fields_in_query(fields: Container[str], request: Request) -> None:
    """Raise ValidationError if the query has a field that is read only from the body.

    Ignoring it would turn `?dry_run=true` into a real run.
    """
    names = dict.fromkeys(outer_name(name) for name, _ in parse_query(request.query))
    problems = [
        FieldError(name, "a field of the query", "a field of the body", (name,))
        for name in names
        if name in fields
    ]
    if problems:
        raise invalid_fields(problems)


def _raw_argument(handler: HandlerContract, left: Sequence[str], request: Request) -> Value:
    """Return the unparsed body if the only unbound parameter takes its content type, else None."""
    kind = media_type(request)
    if len(left) != 1 or not request.body or kind == MULTIPART or is_json(kind):
        return None
    declared = handler.types[handler.params.index(left[0])]
    if is_bytes(declared):
        return request.body
    if not is_string(declared) or kind in ("", FORM):
        return None
    # `fetch` labels any string text/plain, also the JSON that passes the argument by name.
    if kind in GENERIC_TYPES and request.body.lstrip()[:1] == b"{":
        content = content_of(request)
        if type(content) is dict and left[0] in content and content.keys() <= set(handler.params):
            return None
    return text_of(request)


def _own_query(handler: HandlerContract, request: Request) -> list[tuple[str, str]]:
    """Return the query fields that match the handler's parameter names."""
    return [pair for pair in parse_query(request.query) if pair[0] in handler.params]


def _content_for(
    handler: HandlerContract, left: list[str], request: Request
) -> Value | Form | None:
    """Return the body as input for the unbound parameters `left`. Raises RequestRejected.

    If all of them are optional, the body is used only if it names one of them, or is a Map that the
    only one accepts. Any other body is left for the handler to read from the request.
    """
    if not left:
        return None
    if (raw := _raw_argument(handler, left, request)) is not None:
        return raw
    needed = any(map(handler.waits_for, left))
    if not needed and body_text(request.body) is None and media_type(request) != MULTIPART:
        return None
    content = _content(handler, (), request)
    if isinstance(content, Form):
        content = _without_files(handler, content)
    if needed or (isinstance(content, dict) and not content.keys().isdisjoint(left)):
        return content
    kind = handler.types[handler.params.index(left[0])]
    takes = isinstance(content, dict) and len(left) == 1 and takes_maps(kind)
    return content if takes else None


def _without_files(handler: HandlerContract, form: Form) -> Form:
    """Drop the files that match no parameter or field. They remain available in the request."""
    records = (kind.base for kind in handler.types if isinstance(kind.base, RecordType))
    known = set(handler.params).union(*(record.by_wire_name for record in records))
    return type(form)(
        (name, values)
        for name, values in form.items()
        if outer_name(name) in known or not any(isinstance(value, dict) for value in values)
    )


def path_of(request: Request) -> str:
    """Return the path from any form of request target (RFC 9112 §3.2)."""
    path = request.path
    if not path.startswith("/"):
        scheme, separator, rest = path.partition("://")
        if not separator or scheme.lower() not in ("http", "https"):
            raise RequestRejected(400, "invalid request target")
        path = f"/{rest.partition('/')[2]}"
    if "#" in request.target:
        raise RequestRejected(400, "request target with a fragment")
    return path


def _static(path: str, method: str) -> Route:
    if method not in ("GET", "HEAD"):
        return method_not_allowed("GET, HEAD")
    return StaticFile(decode_percent(path.removeprefix("/static/")))


def _system_name(path: str) -> str | None:
    """Return the name of the runtime endpoint at `path`, or None."""
    if path != "/__soma" and not path.startswith("/__soma/"):
        return None
    name = path.removeprefix("/__soma/")
    if name.startswith(_ENTITY) and name != _ENTITY:
        return name
    name = path.removeprefix("/__soma").strip("/")
    return name if name in _SYSTEM_PAGES else None


def _system(name: str, request: Request) -> Route:
    allowed = ("POST",) if name in ("act", "command", "rows", "login") else ("GET", "HEAD")
    if request.method not in allowed:
        return method_not_allowed(", ".join(allowed))
    return SystemPage(name)


def method_not_allowed(allowed: str) -> Response:
    """Return a 405 response with an Allow header."""
    return Response(405, b"method not allowed", TEXT_TYPE, (("Allow", allowed),))
