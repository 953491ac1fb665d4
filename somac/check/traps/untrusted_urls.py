"""Requests whose host, and files whose folder, a client can choose.

The URL or the path is followed backwards through variables, calls, jobs and slots. In
`hooks[id].url`, only what the program writes to the field `url` of that slot counts.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import written_fields
from ...resolve.code.effects import Operation
from ...resolve.code.jobs import job_calls
from ...resolve.web.served_handlers import is_served
from ..context import CheckContext, error
from .findings import trap
from .folder_flow import FolderFlow
from .host_flow import HostFlow

_URL_POSITIONS = {"http_request": 1, "http_get": 0, "http_post": 0}
_OPTION = "untrusted"
_NEVER_URLS = ("Int", "Float", "Decimal", "Bool", "Unit", "Lambda")
_ACCESSORS = ("key", "keys", "value", "values", "entries", "list")
_COMBINING = ("concat", "push", "append", "merge", "list", "zip")
"""The builtins whose result has parts of each argument. Others pass on only their first."""


class _Source(NamedTuple):
    """An expression that may be the URL, or else contain it at any depth as its `field`."""

    body: Body
    node: n.Node
    field: str | None = None


def check_untrusted_urls(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each request without the option `untrusted` whose host may come from a client."""
    flow = _UrlFlow(context)
    for request in context.effects.in_bodies(context.effects.graph.bodies):
        position = _URL_POSITIONS.get(request.name)
        if position is None or position >= len(request.args):
            continue
        entry = flow.client_entry(_Source(request.body, request.args[position]))
        if entry is None or flow.has_option(request):
            continue
        message = f"a client of '{entry.name}' can choose the host to which this sends a request"
        fix = (
            "call `http_request` with `untrusted: true`, which reaches only public addresses; if"
            " you have checked the host against a list of your own, write `untrusted: false`"
        )
        # No edit: it would break a request to an internal host that the program has checked.
        yield trap("A520", message, request.node, fix)


def check_untrusted_paths(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each use of a file whose path may begin with a client's value."""
    program, effects = context.program, context.effects
    flow = _UrlFlow(context, FolderFlow)
    for use in effects.in_bodies(effects.graph.bodies, Effect.READ_FILE | Effect.WRITE_FILE):
        entries = flow.client_entries(_Source(use.body, use.args[0])) if use.args else ()
        # Whoever runs a script from the command line may name any file.
        served = (body for body in entries if body.handler and is_served(program, body.handler))
        if entry := next(served, None):
            message = f"a client of '{entry.name}' can choose the folder that `{use.name}` uses"
            fix = (
                'begin the path with a folder of its own, as in `"uploads/{name}"`, even if you'
                ' have checked the value against a list; a default of `""` or `"."` is no folder'
            )
            yield error("E570", "untrusted_path", message, use.node, fix)


def is_stored_by_client(context: CheckContext, body: Body, url: n.Node) -> bool:
    """Return whether the host of a URL may come from what a client has written to a slot."""
    flow = _UrlFlow(context)
    return any(map(flow.client_entry, flow.slot_reads(_Source(body, url))))


class _UrlFlow:
    """Finds where values come from. It does not tell the callers of a handler apart."""

    def __init__(self, context: CheckContext, kind: type[HostFlow] = HostFlow) -> None:
        self._context = context
        self._hosts = kind(context)

    def client_entry(self, url: _Source) -> Body | None:
        """Return a handler through which a client may decide the host of `url`."""
        return next(self.client_entries(url), None)

    def client_entries(self, address: _Source) -> Iterator[Body]:
        """Yield the handlers through which a client may decide the beginning of an address."""
        for body, node, _ in self._origins([address]):
            if isinstance(node, n.Name) and self._hosts.is_client_input(body, node.name):
                yield body

    def slot_reads(self, url: _Source) -> Iterator[_Source]:
        """Yield the reads of slots from which a URL may come."""
        for source in self._origins([url]):
            operation = self._context.effects.at(source.body, source.node)
            if operation is not None and operation.slot is not None:
                yield source

    def has_option(self, request: Operation) -> bool:
        """Return whether the options of a request may state `untrusted`, with either value."""
        options = (_Source(request.body, arg, _OPTION) for arg in request.args[2:])
        return any(_OPTION in written_fields(origin.node) for origin in self._origins(options))

    def _origins(self, starts: Iterable[_Source]) -> Iterator[_Source]:
        pending = list(starts)
        seen: set[tuple[int, str | None]] = set()
        for source in pending:  # grows during iteration
            kind = self._context.types.of(source.node).kind
            is_unfit = kind in _NEVER_URLS or (kind == "String" and source.field is not None)
            if not is_unfit and (id(source.node), source.field) not in seen:
                seen.add((id(source.node), source.field))
                yield source
                pending += self._sources(*source)

    def _sources(self, body: Body, node: n.Node, field: str | None) -> list[_Source]:
        if operation := self._context.effects.at(body, node):
            if (position := _URL_POSITIONS.get(operation.name)) is not None:
                # Whoever chooses the host also chooses the response.
                return [_Source(body, url) for url in operation.args[position : position + 1]]
            return list(self._stored(operation, field))
        if isinstance(node, n.Name):
            return [_Source(*value, field) for value in self._values(body, node.name)]
        if edges := list(self._context.effects.graph.edges_at(body, node)):
            return [result for edge in edges for result in self._results(edge.callee, field)]
        written = written_fields(node)
        if field is not None and field in written:
            return [_Source(body, written[field])]
        if isinstance(node, n.Call) and node.name == "from_json":
            field = None
        elif isinstance(node, n.Field) and node.name not in _ACCESSORS:
            field = field or node.name
        return [_Source(body, operand, field) for operand in self._operands(body, node)]

    def _operands(self, body: Body, node: n.Node) -> Iterable[n.Node]:
        match node:
            case n.Call("map" | "flat_map", (_, n.Lambda(_, result))):
                return [result]
            case n.MapLit(args):
                return args[1::2]
            case n.Update(args):
                return args[::2]
            case n.Call(name, args) if not self._hosts.joined_parts(body, node):
                is_string = self._context.types.of(node).kind == "String"
                if name in _COMBINING and not is_string:
                    return args
                return self._hosts.builtin_operands(body, node)
        return self._hosts.leading_parts(body, node)

    def _stored(self, read: Operation, field: str | None) -> Iterator[_Source]:
        """Yield what the program writes to the slot of an operation, if it has one."""
        if read.slot is None:
            return
        for write in self._context.effects.on_slot(read.slot[1]):
            if write.effects & Effect.WRITE_SLOT and write.name != "delete":
                stored = write.args[:1] if read.name == "keys" else write.args[-1:]
                yield from (_Source(write.body, value, field) for value in stored)

    def _values(self, body: Body, name: str) -> Iterator[tuple[Body, n.Node]]:
        """Yield the values of a variable, including those from `each`, `emit` and `later`."""
        yield from self._hosts.assigned(body, name)
        for node in self._context.resolution.nodes(body):
            if isinstance(node, n.Each) and node.step.param == name:
                yield body, node.iterable
        if name not in body.params:
            return
        calls = [(edge.caller, edge.args) for edge in self._context.effects.graph.callers(body)]
        for job in job_calls(self._context.program):
            handlers = filter(None, (job.callee, job.done, job.failed))
            if not job.cancels and any(handler.root is body.root for handler in handlers):
                calls.append((job.caller, job.node.args))
        position = body.params.index(name)
        yield from ((caller, args[position]) for caller, args in calls if position < len(args))

    def _results(self, callee: Body, field: str | None) -> Iterator[_Source]:
        yield _Source(callee, callee.root, field)
        for node in self._context.resolution.nodes(callee):
            if isinstance(node, n.Return):
                yield _Source(callee, node.value, field)
