"""The routes that a program declares, `[GET "/articles/{slug}"]`, matched by path. No I/O."""

import re
from collections import Counter
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from ...base.metrics import COUNTER, MetricFamily, MetricSample
from ...model.parameter_sources import FIELD
from ...model.path_template import VARIABLE, Segment, segments_of
from ...model.program_spec import HttpRoute
from ..messages.body_parsing import decode_percent
from ..messages.message import Request, RequestRejected, Response
from .route_parameters import RouteParameters

_LEAVES_FOLDER = re.compile(r"\A[/\\]|(?<![^/\\])\.\.(?![^/\\])")
"""Finds a leading slash or a `..` in a remainder, which programs append to folders and URLs."""


@dataclass(eq=False)
class Endpoint:
    """A route and its handler. Its parameters are examined on first use, to start quickly."""

    route: HttpRoute
    cell: str
    make_parameters: Callable[[], RouteParameters]

    @cached_property
    def parameters(self) -> RouteParameters:
        return self.make_parameters()

    @cached_property
    def takes_record(self) -> bool:
        """Whether the whole body is the value of one parameter."""
        if self.route.method == "GET" or self.parameters.body_source == FIELD:
            return False
        return self.parameters.contract.takes_one_record(VARIABLE.findall(self.route.path))


class RouteMatch(NamedTuple):
    """The endpoint of a request, and the values of its path variables."""

    endpoint: Endpoint
    variables: dict[str, str]
    takes_record: bool
    """Whether the body is a record, and the only argument that is not in the path."""


class _Node:
    """A node of the trie of path segments."""

    def __init__(self) -> None:
        self._literals: dict[str, _Node] = {}
        self._patterns: dict[Segment, _Node] = {}
        self.endpoints: dict[str, tuple[Endpoint, list[str]]] = {}
        """By method: an endpoint with the names of its variables."""

    def child(self, segment: Segment) -> _Node:
        """Return the node after a segment, adding it if it is new."""
        if len(segment.literals) == 1:
            return self._literals.setdefault(segment.literals[0], _Node())
        node = self._patterns.setdefault(segment, _Node())
        self._patterns = dict(sorted(self._patterns.items(), key=lambda item: item[0].precedence))
        return node

    def matches(self, segments: Sequence[str]) -> list[tuple[_Node, list[str]]]:
        """Return the nodes that match a path, the most specific first, with their variables."""
        if not segments:
            return [(self, [])]
        literal, rest = self._literals.get(segments[0]), segments[1:]
        matches = [] if literal is None else literal.matches(rest)
        for pattern, child in self._patterns.items():
            if pattern.is_remainder:
                remainder = "/".join(segments)
                matches += [] if _LEAVES_FOLDER.search(remainder) else [(child, [remainder])]
            elif (values := pattern.match(segments[0])) is not None:
                for node, later in child.matches(rest):
                    matches.append((node, values + later))
        return matches


class RouteTable:
    """Finds the route of a request, and counts the responses of each route."""

    def __init__(self, endpoints: Iterable[Endpoint], token_paths: Container[str] = ()) -> None:
        self._token_paths = token_paths
        self._root = _Node()
        self._responses: Counter[tuple[str, str, int]] = Counter()
        for endpoint in endpoints:
            node, route = self._root, endpoint.route
            for segment in segments_of(route.path):
                node = node.child(segment)
            node.endpoints[route.method] = endpoint, VARIABLE.findall(route.path)
            for status in (route.status, 500, 503):  # Prometheus sees no rise from a missing series
                self._responses[route.method, route.path, status] = 0

    def find(self, method: str, path: str) -> RouteMatch | None:
        """Return the most specific route for a method and path. HEAD is routed like GET."""
        for node, values in self._root.matches(_segments(path)):
            if found := node.endpoints.get("GET" if method == "HEAD" else method):
                endpoint, names = found
                return RouteMatch(
                    endpoint, dict(zip(names, values, strict=True)), endpoint.takes_record
                )
        return None

    def allowed(self, path: str) -> str:
        """Return the `Allow` header for a path, or "" if no route has that path."""
        found = {*node.endpoints for node, _ in self._root.matches(_segments(path))}
        if "GET" in found:
            found.add("HEAD")
        return ", ".join([*sorted(found), "OPTIONS"]) if found else ""

    def unmatched(self, request: Request, path: str) -> Response:
        """Redirect a request whose path only has a trailing slash too many or too few.

        Raises RequestRejected (404, 405) for any other request without a route.
        """
        if allowed := self.allowed(path):
            reason = f"method {request.method} is not allowed for '{path}'"
            raise RequestRejected(405, reason, closes=False, headers=(("Allow", allowed),))
        name = path.removesuffix("/").rpartition("/")[2]
        other, target = (path[:-1], f"../{name}") if path[-1] == "/" else (f"{path}/", f"./{name}/")
        if not self.allowed(other):
            raise RequestRejected(404, f"no route for '{path}'", closes=False)
        # The location is relative, so that it also holds behind a prefix that a proxy has removed.
        location = f"{target}?{request.query}" if request.query else target
        return Response(307, content_type="", headers=(("Location", location),))

    def finish(self, route: HttpRoute, response: Response) -> None:
        """Count a response, whether or not the handler has run, and keep tokens out of caches."""
        self._responses[route.method, route.path, response.status] += 1
        if route.path in self._token_paths and not any(
            name.lower() == "cache-control" for name, _ in response.headers
        ):
            response.headers += (("Cache-Control", "no-store"), ("Pragma", "no-cache"))

    def metrics(self) -> MetricFamily:
        """Return the number of responses by route and status."""
        samples = [
            MetricSample(count, {"method": method, "route": path, "status": str(code)}, "_total")
            for (method, path, code), count in self._responses.items()
        ]
        return MetricFamily("soma_http_requests", COUNTER, "Responses of each route.", samples)


def _segments(path: str) -> list[str]:
    """Split before decoding, so that a variable can contain `%2F`. Raises RequestRejected."""
    segments = path.split("/")[1:]
    return list(map(decode_percent, segments)) if "%" in path else segments
