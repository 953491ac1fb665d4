"""Finds where the rows of a scan are first used, because only those that get there are read.

    let rows = notes.values                  a scan, which `rows` passes on
    rows |> filter(n => n.org == org)        it is narrowed
         |> map(n => n.title)                the remaining rows are read here

Any use that this module does not know counts as reading all rows that are left.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, per_program
from ...resolve.access.rights import client_handlers
from ...resolve.code.bodies import Body
from ...resolve.code.effects import combined, effects_of
from ...resolve.code.jobs import job_calls
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall

SCANS = ("values", "keys", "list")
PICKS = {"find": 2, "first": 1, "last": 1}
"""The builtins that use one row, with the number of their arguments."""
TESTS = {"any": 2, "count": 2}
"""The builtins that use the rows which pass a test."""
_STAGES = ("filter", "text_search", "sort", "sort_by", "reverse", "take", "drop")
_HARMLESS = Effect.READ_SLOT | Effect.READ_STATE | Effect.CLOCK | Effect.ENVIRONMENT


@per_program
def scans_of(program: Program) -> Scans:
    return Scans(program)


def guarded_code(loop: n.For) -> n.Node | None:
    """Return the code that a loop runs only for the items that pass its leading `if`."""
    match loop.body.statements:
        case (n.If(_, n.Block((n.Continue(),)), None), following, *_):
            return following
        case (n.If(_, then, None),):
            return then
    return None


class Scans:
    """The scans of one program."""

    def __init__(self, program: Program) -> None:
        self._effects = effects_of(program)
        self._resolution = self._effects.resolution
        self._passed: dict[int, set[int]] = {}
        self._lets: dict[int, dict[str, n.Let]] = {}
        self._sources: dict[int, n.Node | None] = {}
        started = (*client_handlers(program), *(call.callee for call in job_calls(program)))
        self._started = {id(body.root) for body in started if body}

    def source(self, body: Body, node: n.Node) -> n.Node | None:
        """Return the node from which a node has the rows of a scan. A scan is its own source."""
        if id(node) not in self._sources:
            self._sources[id(node)] = None  # for a recursive helper
            self._sources[id(node)] = self._source(body, node)
        return self._sources[id(node)]

    def _source(self, body: Body, node: n.Node) -> n.Node | None:
        match node:
            case n.Field() | n.Method() if use := self._effects.at(body, node):
                return node if use.name in SCANS else None
            case n.Name(name) if let := self._single_lets(body).get(name):
                return let.value if self.source(body, let.value) else None
            case n.Call(name, args):
                target = self._resolution.call(body, node)
                if isinstance(target, HandlerCall) and (result := self._result(target.body)):
                    return result if self.source(target.body, result) else None
                if name in _STAGES and self._narrows(body, node):
                    return args[0] if self.source(body, args[0]) else None
        return None

    def is_passed_on(self, body: Body, node: n.Node) -> bool:
        """Return whether the user of a node's value decides which of its rows are read."""
        if id(body.root) not in self._passed:
            self._passed[id(body.root)] = set(map(id, self._passed_nodes(body)))
        return id(node) in self._passed[id(body.root)]

    def _passed_nodes(self, body: Body) -> Iterator[n.Node]:
        yield from (let.value for let in self._single_lets(body).values())
        if result := self._result(body):
            yield result
        for node in self._resolution.nodes(body):
            if isinstance(node, n.Call) and self._narrows(body, node):
                yield node.args[0]
            elif isinstance(node, n.For) and guarded_code(node):
                guard = node.body.statements[0]
                if isinstance(guard, n.If) and self._is_harmless(body, guard.condition):
                    yield node.iterable

    def _narrows(self, body: Body, call: n.Call) -> bool:
        is_known = call.name in _STAGES or (PICKS | TESTS).get(call.name) == len(call.args)
        if not (is_known and call.args):
            return False
        is_builtin = isinstance(self._resolution.call(body, call), BuiltinCall)
        if not is_builtin or self._effects.at(body, call):  # which may call any lambda
            return False
        return all(self._is_harmless(body, arg) for arg in call.args[1:])

    def _is_harmless(self, body: Body, test: n.Node) -> bool:
        """Return whether a test can tell nobody about the rows that it rejects."""
        nodes = list(walk(test))
        if any(isinstance(node, n.Refusal | n.Assign | n.Return) for node in nodes):
            return False
        return not combined(self._effects.within(body, nodes)) & ~_HARMLESS

    def _single_lets(self, body: Body) -> dict[str, n.Let]:
        """Return the variables that keep their first value, and that no lambda captures."""
        if id(body.root) not in self._lets:
            nodes = self._resolution.nodes(body)
            bound = Counter([*body.params, *(x for node in nodes for x in bound_names(node))])
            scopes = self._resolution.scopes(body)
            self._lets[id(body.root)] = {
                node.name: node
                for node in nodes
                if isinstance(node, n.Let) and bound[node.name] == 1
                if (variable := scopes.var(node)) and not variable.captured
            }
        return self._lets[id(body.root)]

    def _result(self, body: Body) -> n.Node | None:
        """Return the only result of a helper that only direct calls run."""
        is_direct = all(edge.kind == "call" for edge in self._effects.graph.callers(body))
        if body.handler is None or id(body.root) in self._started or not is_direct:
            return None
        match body.block.statements:
            case (*_, n.ExprStmt(value) | n.Return(value) as last):
                exits = (x for x in self._resolution.nodes(body) if isinstance(x, _Exit))
                return value if all(node is last for node in exits) else None
        return None


_Exit = n.Return | n.Propagate | n.Each
