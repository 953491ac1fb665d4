"""Finds the writes whose key certainly contains an id that their transaction has just drawn.

Such a write means to insert, so it fails rather than replace a row. Unlike `id_flow.py`, this
analysis must never name a write that may be an update.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, per_program
from ..code.bodies import Body
from ..code.call_syntax import written_entries, written_fields
from ..code.callgraph import call_graph
from ..code.effects import effects_of

Fresh = frozenset[str]
"""The fields of a value that contain a new id. "" stands for the value itself."""
Scope = dict[str, Fresh]

_NO, _YES = Fresh(), Fresh([""])
_RELEVANT = Effect.NEXT_ID | Effect.WRITE_SLOT
_CONVERSIONS = ("to_string", "str")


@per_program
def _fresh_keys(program: Program) -> dict[int, dict[str, bool]]:
    return _FreshKeys(program).keys


def inserting_handlers(program: Program, key: n.Node) -> tuple[str, ...] | None:
    """Return the handlers in whose calls a write's key is new: () for all, and None for none."""
    by_handler = _fresh_keys(program).get(id(key), {})
    fresh = tuple(name for name, is_fresh in by_handler.items() if is_fresh)
    return None if not fresh else () if len(fresh) == len(by_handler) else fresh


class _FreshKeys:
    """Follows the calls from each body in turn, with what is known of their arguments."""

    def __init__(self, program: Program) -> None:
        self._graph, self._effects = call_graph(program), effects_of(program)
        self.keys: defaultdict[int, dict[str, bool]] = defaultdict(dict)
        if any("next_id" in source.text for source in program.sources):
            for body in self._graph.bodies:
                self._root = body.name
                self._results: dict[tuple[int, tuple[Fresh, ...]], Fresh] = {}
                self._call(body, ())

    def _call(self, body: Body, args: tuple[Fresh, ...]) -> Fresh:
        if not (any(args) or self._effects.summary(body) & _RELEVANT):
            return _NO
        call = id(body.root), args if any(args) else ()
        if call not in self._results:
            self._results[call] = _NO  # for a recursive call
            self._results[call] = self._visit(body, args)
        return self._results[call]

    def _visit(self, body: Body, args: Sequence[Fresh]) -> Fresh:
        nodes = self._graph.resolution.nodes(body)
        bound = Counter([*body.params, *(*bound_names(node) for node in nodes)])
        batches = [node.step for node in nodes if isinstance(node, n.Each)]
        given = zip(body.params, () if batches else args, strict=False)
        scope = {name: fresh for name, fresh in given if bound[name] == 1}
        # An id from before an `each` belongs to an earlier transaction.
        searched = [*walk(step) for step in batches] if batches else nodes
        if body.is_test:  # each statement and each call is a transaction of its own
            searched = []
        for node in searched:
            if isinstance(node, n.Let) and bound[node.name] == 1:
                scope[node.name] = self._value(body, scope, node.value)
        for edge in self._graph.steps(body):
            self._call(edge.callee, tuple(self._value(body, scope, arg) for arg in edge.args))
        for write in self._effects.own(body, Effect.WRITE_SLOT):
            for key in write.args[:1]:
                seen = self.keys[id(key)]
                seen[self._root] = seen.get(self._root, True) and self._any(body, scope, [key])
        return self._result(body, scope)

    def _result(self, body: Body, scope: Scope) -> Fresh:
        last = body.root.statements[-1:] if isinstance(body.root, n.Block) else ()
        if not (last and isinstance(last[0], n.ExprStmt | n.Return)):
            return _NO
        found = self._value(body, scope, last[0].value)
        for node in self._graph.resolution.nodes(body):
            if isinstance(node, (n.Return, n.Propagate)):
                found &= self._value(body, scope, node.value)
        return found

    def _any(self, body: Body, scope: Scope, parts: Iterable[n.Node | None]) -> bool:
        return any(part is not None and "" in self._value(body, scope, part) for part in parts)

    def _value(self, body: Body, scope: Scope, node: n.Node) -> Fresh:
        parts: Sequence[n.Node | None] = ()
        match node:
            case n.Name(name=name):
                return scope.get(name, _NO)
            case n.Field(target=target, name=name):
                return _YES if name in self._value(body, scope, target) else _NO
            case n.Record(fields=fields):
                return Fresh(name for name, value in fields if self._any(body, scope, [value]))
            case n.Call():
                return self._called(body, scope, node)
            case n.Str():
                parts = [part.expr for part in node.parts if isinstance(part, n.Hole)]
            case n.ListLit():
                parts = node.items
            case n.Binary(op="+", left=n.Str()) | n.Binary(op="+", right=n.Str()):
                parts = node.left, node.right
        return _YES if self._any(body, scope, parts) else _NO

    def _called(self, body: Body, scope: Scope, call: n.Call) -> Fresh:
        if (operation := self._effects.at(body, call)) and Effect.NEXT_ID in operation.effects:
            return _YES
        args = tuple(self._value(body, scope, arg) for arg in call.args)
        for edge in self._graph.edges_at(body, call):
            shares_transaction = edge.kind == "call" and not body.is_test
            return self._call(edge.callee, args) if shares_transaction else _NO
        if args and call.name in _CONVERSIONS:
            return args[0] & _YES
        if isinstance(call, n.Merge):  # a spread may replace the fields before it
            return args[-1] | (args[0] if self._lacks(body, call.args[1:], args[0]) else _NO)
        if not isinstance(call, n.RecordBuilder):
            return _NO
        found, values = (args[0], args[2::2]) if call.base else (_NO, args[1::2])
        for (name, _), value in zip(written_entries(call), values, strict=True):
            if not name:
                return _NO
            found = found | {name} if "" in value else found - {name}
        return found

    def _lacks(self, body: Body, spread: Sequence[n.Node], fields: Fresh) -> bool:
        """Return whether `spread` is a parameter whose record type has none of some fields."""
        source = spread[0] if len(spread) == 1 else None
        while isinstance(source, n.Update):
            source = None if fields & written_fields(source).keys() else source.base
        params = body.handler.params if body.handler else ()
        types = [one.type.name for one in params if n.Name(one.name) == source and one.type]
        records = filter(None, map(self._graph.program.records.get, types))
        return any(fields.isdisjoint(one.name for one in record.fields) for record in records)
