"""Infers the HTTP responses of handlers, for their clients.

This covers the type of the return value and the responses that `response`, `html`, `redirect` and
`sse` create.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

from somart.core.model.program_spec import ANY_STATUS, FAILURE, MESSAGE_BODY, RESPONSE
from somart.core.values.media_types import is_json

from ...frontend import nodes as n
from ...frontend.declarations.identity_handlers import AUTHENTICATE, identity_handlers
from ...resolve.annotations.routes import ERROR_HANDLER
from ...resolve.code.alternatives import alternatives
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string
from ...typecheck import infer
from ..naming.routines import Routine, Routines
from .event_types import EventAnalysis
from .inferred_results import inferred_shape, inferred_type, shape_of, shapes_of

_STREAM = "200 text/event-stream"
_REJECTED = "409"

Bodies = list[tuple[str, object]]
"""The source and the shape of each body that a response may have."""


class ResponseAnalysis:
    """The possible responses of every handler in a program."""

    def __init__(self, routines: Routines) -> None:
        self._routines = routines
        graph = self._routines.graph
        self._direct = {id(body.root): list(self._direct_responses(body)) for body in graph.bodies}
        self._made = self._propagate()
        self._events = EventAnalysis(graph)
        authenticators = identity_handlers(self._routines.program, AUTHENTICATE)
        self._authenticators = {id(handler.body) for _, handler in authenticators}

    def value(self, routine: Routine) -> n.TypeRef | None:
        """Return a handler's declared or else inferred result type, or None if it is unknown."""
        return self._declared(routine) or inferred_type(self._routines.program, routine.source)

    def _declared(self, routine: Routine) -> n.TypeRef | None:
        return infer(self._routines.program).declarations.result_ref(routine.source)

    def is_inferred(self, routine: Routine) -> bool:
        """Return whether `value` gives a type that the program does not declare."""
        return self.value(routine) is not self._declared(routine)

    def shape(self, routine: Routine) -> object:
        """Return the `inferred_shape` of an undeclared result that a client may receive."""
        routines = self._routines
        if self._is_hidden(routine) or self._declared(routine) is not None:
            return None
        return inferred_shape(routines.program, routine.source)

    def of(self, routine: Routine) -> tuple[str, ...]:
        """Return the responses that a handler may send instead of its value.

        Each is a status, followed by a content type unless that is JSON: `404`, `200 text/html`. A
        computed status is `default`.
        """
        return tuple(sorted(self._made.get(id(routine.body), ())))

    def bodies(self, routine: Routine) -> dict[str, Bodies]:
        """Return the `HandlerInfo.bodies` of a handler whose responses reach clients."""
        bodies: dict[str, Bodies] = {}
        if routine.handler is not None and ERROR_HANDLER in routine.handler.annotations:
            bodies[""] = self._error_results(routine)
        elif self._is_hidden(routine) and id(routine.body) not in self._authenticators:
            return {}
        if self.of(routine):
            for body in self._routines.graph.reachable([routine.source]):
                for response, own in self._direct[id(body.root)]:
                    known = bodies.setdefault(response, [])
                    known += [sent for sent in own if sent not in known]
        return {key: own for key, own in sorted(bodies.items()) if _must_be_listed(key, own)}

    def events(self, routine: Routine) -> tuple[tuple[str, object], ...]:
        """Return the `HandlerInfo.events` of a handler."""
        return self._events.streamed_by(routine.source) if _STREAM in self.of(routine) else ()

    def _is_hidden(self, routine: Routine) -> bool:
        return id(routine.body) in self._routines.inner or routine.name.startswith("_")

    def _error_results(self, routine: Routine) -> Bodies:
        """Return the results of an error handler. With `()`, it keeps the default body."""
        program = self._routines.program
        result = infer(program).result(routine.source)
        bodies: Bodies = [MESSAGE_BODY] if result.absence or result.kind == "Unit" else []
        for option in result.options:
            if option.is_response:
                bodies += [(RESPONSE, shape_of(program, part)) for part in option.parts]
            elif option.kind != "Unit":
                bodies.append((RESPONSE, shape_of(program, option.present)))
        return bodies

    def _propagate(self) -> dict[int, set[str]]:
        """Return the responses that each body creates, directly or through its callees."""
        graph = self._routines.graph
        made = {root: {response for response, _ in own} for root, own in self._direct.items()}
        for response in set().union(*made.values()):
            for body in graph.reaching(b for b in graph.bodies if response in made[id(b.root)]):
                made[id(body.root)].add(response)
        return made

    def _direct_responses(self, body: Body) -> Iterator[tuple[str, Bodies]]:
        resolution = self._routines.resolution
        for node in resolution.nodes(body):
            if isinstance(node, n.Require) and node.refusal is not None:
                yield str(node.refusal.status), self._bodies_of(FAILURE, node.refusal.value)
            elif isinstance(node, (n.Require, n.Ensure)):
                yield _REJECTED, [MESSAGE_BODY]
        for node in calls(resolution.nodes(body)):
            if node.name == "transition" and resolution.builtin(body, node):
                yield _REJECTED, [MESSAGE_BODY]
            elif node.name in _MAKERS and resolution.builtin(body, node):
                yield from self._built_by(body, node)

    def _is_redirect_with_status(self, call: n.Call) -> bool:
        program = self._routines.program
        if call.name != "redirect" or len(call.args) < 2:
            return False
        return infer(program).of(call.args[-1]).kind == "Int"

    def _built_by(self, body: Body, call: n.Call) -> Iterator[tuple[str, Bodies]]:
        """Yield the responses of a builtin: two for `response(if new { 201 } else { 200 }, …)`."""
        make = _MAKERS[call.name]
        responses = [make(call.args)]
        if self._is_redirect_with_status(call):
            statuses = alternatives(self._routines.program, body, call.args[-1])
            responses = [_response([status]) for status in statuses]
        elif responses[0].startswith(ANY_STATUS):
            statuses = alternatives(self._routines.program, body, call.args[0])
            responses = [make([status, *call.args[1:]]) for status in statuses]
        for response in responses:
            media = response.partition(" ")[2]
            if call.name != "response" or (media and not is_json(media)):
                yield response, []
            elif len(call.args) < 2:
                yield response, [(RESPONSE, "Map")]
            else:
                yield response, self._bodies_of(RESPONSE, call.args[1])

    def _bodies_of(self, source: str, value: n.Node) -> Bodies:
        if isinstance(value, n.Str):  # the checker does not visit generated code
            return [(source, "String")]
        return [(source, shape) for shape in shapes_of(self._routines.program, value)]


def _must_be_listed(response: str, bodies: Bodies) -> bool:
    """Return whether the runtime cannot assume the bodies of a response."""
    return bool(bodies) and (not response or bodies != [MESSAGE_BODY])


def _response(args: Sequence[n.Node]) -> str:
    status = "200" if not args else str(args[0].value) if isinstance(args[0], n.Int) else ANY_STATUS
    for name, value in zip(args[2::2], args[3::2], strict=False):
        header = literal_string(name)
        if header is None or header.lower() == "content-type":
            kind = None if header is None else literal_string(value)
            return f"{status} {'*/*' if kind is None else kind.partition(';')[0].strip()}"
    return status


def _html(args: Sequence[n.Node]) -> str:
    return f"{_response(args[:1] if len(args) > 1 else ())} text/html"


_MAKERS: Mapping[str, Callable[[Sequence[n.Node]], str]] = {
    "response": _response,
    "html": _html,
    "markup": lambda args: "200 text/html",
    "trusted_html": lambda args: "200 text/html",
    "redirect": lambda args: "302",
    "sse": lambda args: _STREAM,
    "sse_progress": lambda args: _STREAM,
    "send_file": lambda args: "200 application/octet-stream",
    "stream_csv": lambda args: "200 text/csv",
    "stream_xlsx": lambda args: (
        "200 application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
    ),
    "stream_jsonl": lambda args: "200 application/x-ndjson",
}
